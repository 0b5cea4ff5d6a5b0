import ApusActorCore
import ApusBase
import ApusProtocol
import ApusWorkflowCore

/// The effect on a child run when its parent ends.
public enum EndOfParent: Sendable {
    /// The child continues.
    case isIgnored
    /// The child is compensated and cancelled.
    case cancels
}

/// Operations on child runs.
extension Workflow {
    /// Creates another actor and starts its run, exactly once.
    ///
    /// The call does nothing if that actor exists and `input` is omitted or equal to its input. If a rewind
    /// or a restart of this run repeats the operation that created the child, the child restarts with the
    /// given input.
    ///
    /// ```swift
    /// try await workflow.start("ship", \Shop.shipment, "order-1", input: address, endOfParent: .cancels)
    /// let receipt = try await workflow.awaitRun("shipped", \Shop.shipment, "order-1")
    /// ```
    ///
    /// With `rollback`, the child is part of this run's saga. Compensating this operation cancels the child
    /// and rolls it back, even if it has completed. If that fails or is no longer possible, this run owes the
    /// rollback. Such a start also restarts a child of this actor that has been rolled back.
    /// - Throws: `actor.duplicate_key` if the actor exists with another input, or with none.
    public mutating func start<R: Registry, Other: DurableActor>(
        _ name: String, _ kind: KeyPath<R, Other>, _ key: any ActorKeyConvertible...,
        input: Other.Input? = nil,
        endOfParent: EndOfParent = .isIgnored, rollback: Bool = false
    ) async throws {
        let call = try OutgoingCall(starting: ActorAddress.of(kind, key), input: input, rollsBack: rollback)
        try await driver.startChild(name, in: scope, call, endsWithParent: endOfParent == .cancels)
    }

    /// Waits for the run of another actor, and returns its result.
    /// - Throws: The `ActorError` `run_failed` or `run_cancelled`, which is recorded like a result.
    @discardableResult
    public mutating func awaitRun<R: Registry, Other: DurableActor>(
        _ name: String, _ kind: KeyPath<R, Other>, _ key: any ActorKeyConvertible...
    ) async throws -> Other.RunOutput where Other.RunOutput: Codable & Sendable {
        // The result is never nil, because the wait has no timeout.
        let output = try await RunEnd.wait(name, in: self, of: try ActorAddress.of(kind, key), within: nil)
        return try recordReader(for: name).read(Other.RunOutput.self, from: output ?? [])
    }

    /// Waits until the run of another actor completes. Use this overload if the run returns nothing.
    public mutating func awaitRun<R: Registry, Other: DurableActor>(
        _ name: String, _ kind: KeyPath<R, Other>, _ key: any ActorKeyConvertible...
    ) async throws where Other.RunOutput == Void {
        _ = try await RunEnd.wait(name, in: self, of: try ActorAddress.of(kind, key), within: nil)
    }

    /// Waits for the run of another actor, and returns its result. Returns `nil` if `timeout` elapses first.
    public mutating func awaitRun<R: Registry, Other: DurableActor>(
        _ name: String, _ kind: KeyPath<R, Other>, _ key: any ActorKeyConvertible..., within timeout: Duration
    ) async throws -> Other.RunOutput? where Other.RunOutput: Codable & Sendable {
        try await RunEnd.wait(name, in: self, of: try ActorAddress.of(kind, key), within: timeout)
            .map { try recordReader(for: name).read(Other.RunOutput.self, from: $0) }
    }

    /// Waits for the run of another actor, and returns whether it ended before the timeout.
    public mutating func awaitRun<R: Registry, Other: DurableActor>(
        _ name: String, _ kind: KeyPath<R, Other>, _ key: any ActorKeyConvertible..., within timeout: Duration
    ) async throws -> Bool where Other.RunOutput == Void {
        try await RunEnd.wait(name, in: self, of: try ActorAddress.of(kind, key), within: timeout) != nil
    }

    /// Cancels the run of another actor. With `rollback`, its steps are compensated first.
    public mutating func cancelRun<R: Registry, Other: DurableActor>(
        _ name: String, _ kind: KeyPath<R, Other>, _ key: any ActorKeyConvertible..., rollback: Bool = false
    ) async throws {
        let call = try OutgoingCall(cancelling: ActorAddress.of(kind, key), rollback, by: driver.address)
        _ = try await driver.call(name, in: scope, call, within: nil)
    }
}

/// The call with which a run waits for the end of another run.
private enum RunEnd {
    static func wait<Definition>(
        _ name: String, in workflow: borrowing Workflow<Definition>, of target: ActorAddress,
        within timeout: Duration?
    ) async throws -> [UInt8]? {
        // Pass the timeout, so that the target can discard the wait after it expires.
        let limit: UInt64? = timeout.map { UInt64(clamping: $0.wholeMicroseconds / 1_000 + 1_000) }
        let call = OutgoingCall(.awaitRun(timeoutMillis: limit), of: target)
        let output: [UInt8]?
        do {
            output = try await workflow.driver.call(name, in: workflow.scope, call, within: timeout)
        } catch let error as ActorError {
            // The target also enforces the timeout. Its error can arrive first if this run was paused.
            if timeout != nil, error == .deadlineExceeded { return nil }
            try await workflow.driver.releaseChild(target, hasFailed: RunFailure(error) != nil)
            throw error
        }
        if output != nil { try await workflow.driver.releaseChild(target, hasFailed: false) }
        return output
    }
}

extension OutgoingCall {
    fileprivate init<Input: Encodable>(starting child: ActorAddress, input: Input?, rollsBack: Bool) throws {
        let json: [UInt8] = try input.map { try PayloadCoding.encode($0) } ?? Payload.null.bytes
        self.init(.create(input: json), of: child)
        inputType = Input.self
        childStart = ChildStart(input: json, rollsBack: rollsBack)
    }

    fileprivate init(cancelling target: ActorAddress, _ rollback: Bool, by sender: ActorAddress) {
        // Stored histories have this call without the member `rollback`, unless it is true.
        let command = Steering.Command(.cancel(rollback: rollback ? true : nil))
        let steering = Steering(command, by: sender.description)
        self.init(.cancelRun(command: steering.document.bytes), of: target)
    }
}
