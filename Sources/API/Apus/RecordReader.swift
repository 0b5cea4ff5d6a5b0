import ApusWorkflowCore

/// Decodes an operation's recorded result as the type that the current code expects.
///
/// A mismatch stalls the run instead of failing it (W7). A failure would be permanent and trigger
/// compensation, although deploying compatible code can fix the problem.
struct RecordReader: Sendable {
    let driver: any RunDriver
    /// The scope that contains the operation.
    let scope: WorkflowCore.Node
    /// The path of `scope`.
    let path: HistoryPath
    let name: String

    func value<Value: Decodable & Sendable>(of result: OperationResult, as type: Value.Type) throws -> Value {
        switch result {
        // The cast is safe because the operation just returned a `Value`. `as?` would add a metadata lookup.
        case .fresh(let value): return value as! Value
        case .recorded(let bytes): return try read(type, from: bytes)
        }
    }

    /// Decodes a recorded value, which is the body of `message` if that is set.
    func read<Value: Decodable>(
        _ type: Value.Type, from bytes: [UInt8], message: TakenMessage? = nil
    ) throws -> Value {
        let value = try read(type, message: message) {
            try NumberText.accepting(for: type, in: bytes) {
                try PayloadCoding.decodeWithPaths(type, from: bytes)
            }
        }
        guard driver.reportFinding != nil, let type = type as? any Codable.Type else { return value }
        // Users cannot remove the properties of the agents' own types.
        check(bytes, as: type, isResult: message == nil && !String(reflecting: type).hasPrefix("ApusAgents."))
        return value
    }

    /// Reports the findings of a recorded value, if a deploy check is replaying the run.
    func check<Value: Codable>(
        _ bytes: [UInt8], as type: Value.Type, isLoopState: Bool = false, isResult: Bool = false
    ) {
        guard let report = driver.reportFinding else { return }
        let subject = "\(isLoopState ? "the state of the loop" : "the recorded value of") \"\(name)\""
        let coding: StateCoding? = isLoopState ? .shared(for: type) : nil
        DeployFinding.findings(in: bytes, as: type, subject: subject, state: coding, isResult: isResult)
            .map(\.inPendingWork).forEach(report)
    }

    /// Returns the result of `decode`. If decoding fails, stalls the run and throws.
    func read<Value, Result>(
        _ type: Value.Type, message: TakenMessage? = nil, _ decode: () throws -> Result
    ) throws -> Result {
        do { return try decode() } catch {
            let place = HistoryPath(path.components + [.name(name)])
            // Omit the number in a deploy check, which groups equal problems.
            let origin = message.flatMap {
                driver.reportFinding == nil ? ", message \($0.number) of queue \"\($0.queue)\"," : nil
            }
            throw driver.stall(
                "the recorded value of \"\(place)\"\(origin ?? "")", expectedType: type, error, in: scope)
        }
    }

    /// Stalls the run because its history is incompatible with the code. Returns the error to throw.
    func stallOnMismatch(_ what: String) -> any Error {
        driver.stall("at \"\(HistoryPath(path.components + [.name(name)]))\" \(what)", in: scope)
        return RunClosed()
    }
}

extension Workflow {
    /// Reports to the deploy check that is replaying this run. It is nil in normal execution.
    package var reportFinding: (@Sendable (DeployFinding) -> Void)? { driver.reportFinding }
}

extension RunDriver {
    /// Stalls the run because a recorded value cannot be decoded. Returns the error to throw.
    func stall<Value>(
        _ what: String, expectedType type: Value.Type, _ error: any Error, in scope: WorkflowCore.Node
    ) -> any Error {
        stall("\(what) cannot be decoded as \(type): \(PayloadCoding.explain(error))", in: scope)
        return RunClosed()
    }
}
