import ApusBase
import ApusProtocol

/// Pauses the runs that a command is about to delete, and resumes those that survive.
///
/// Parking would also stop a run, but the deletion of a parked actor skips `onDestroy`.
struct DeletionPause {
    private enum Outcome: Sendable {
        case changed
        /// The run has ended, or cannot execute anyway.
        case unnecessary
        case rejected(ActorError)
    }

    /// The stored reason of the pause, by which a repeated command recognizes the runs of an interrupted one.
    fileprivate static let reason: String = "the actor is being deleted"

    private let node: NodeConnection
    /// The runs that this command or an interrupted one has paused, and that are not deleted yet.
    private(set) var paused: Set<ActorAddress> = []
    private var hasPrintedNotice: Bool = false

    init(at node: NodeConnection) {
        var node: NodeConnection = node
        node.waitsForUpgrade = false
        self.node = node
    }

    /// Pauses runs, and returns the errors of those that keep executing.
    mutating func pause(_ addresses: [ActorAddress]) async throws -> [ActorAddress: ActorError] {
        if !addresses.isEmpty, !exchange(&hasPrintedNotice, with: true) {
            // Print this first, because a killed command cannot report anything.
            Console.printError(
                """
                pausing the unfinished runs before their deletion; if this command is interrupted, they stay \
                paused with the reason "\(Self.reason)" until you repeat it
                """)
        }
        var rejections: [ActorAddress: ActorError] = [:]
        try await ActorBatches.forEach(of: addresses) { [node] address in
            try await Self.send(.pause(reason: Self.reason), to: address, at: node)
        } receive: { address, outcome in
            switch outcome {
            case .changed: paused.insert(address)
            case .unnecessary: break
            case .rejected(let error):
                let runsNoCode: Bool = error.is(.actorParked) || error.is(.actorQuarantined)
                if !runsNoCode { rejections[address] = error }
            }
        }
        return rejections
    }

    /// Takes over the runs that an interrupted command has paused.
    mutating func adopt(_ addresses: some Sequence<ActorAddress>) { paused.formUnion(addresses) }

    mutating func forget(deleted addresses: [ActorAddress]) { paused.subtract(addresses) }

    /// Resumes the runs that still exist, and throws if one stays paused.
    mutating func resumeSurvivors() async throws {
        var resumed: [ActorAddress] = []
        var rejection: ActorError?
        try await ActorBatches.forEach(of: paused.sorted()) { [node] address in
            try await Self.send(.resume, to: address, at: node)
        } receive: { address, outcome in
            switch outcome {
            case .changed:
                resumed.append(address)
                paused.remove(address)
            case .unnecessary: paused.remove(address)
            case .rejected(let error): rejection = error
            }
        }
        if !resumed.isEmpty {
            Console.printError("resumed the runs that were not deleted: \(resumed.abridgedNames)")
        }
        if let rejection { throw OperatorFailure.refused(rejection) }
    }

    /// Names the runs that a failed command leaves paused. Resumed, they would react to its deletions.
    func reportInterruption() {
        guard !paused.isEmpty else { return }
        Console.printError(
            "these runs stay paused; repeat the command to finish its work: \(paused.sorted().abridgedNames)")
    }

    private static func send(
        _ command: ActorCommand, to address: ActorAddress, at node: NodeConnection
    ) async throws -> Outcome {
        var steering = Steering(performing: command)
        steering.by = ManagementArguments.operatorName(nil)
        do throws(OperatorFailure) {
            let outcome: SteeringOutcome = try node.decode(from: await node.sendCommand(address, steering))
            return outcome.changed ? .changed : .unnecessary
        } catch {
            guard case .refused(let cause) = error, !cause.isOutage else { throw error }
            return cause.is(.actorNotFound) ? .unnecessary : .rejected(cause)
        }
    }
}

extension RunDocument {
    var isPausedForDeletion: Bool {
        status == .paused && reason?.hasSuffix(": " + DeletionPause.reason) == true
    }
}

extension ActorError {
    /// Whether the nodes could not serve a request, so that its actor has neither accepted nor rejected it.
    var isOutage: Bool { isTransient && typedCode != .upgradePending }
}
