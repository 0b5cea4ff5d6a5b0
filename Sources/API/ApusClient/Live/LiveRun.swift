import Apus
import ApusProtocol
import Observation

/// The observable status and result of an actor's run, which stay current across reconnections and failovers.
@MainActor @Observable
public final class LiveRun<Definition: DurableActor> where Definition.RunOutput: Sendable {
    private struct Update: Sendable {
        var summary: ActorSnapshot<Definition.State>.Run?
        var output: Definition.RunOutput?

        init(description: Payload) throws {
            guard let run = description["run"], run != .null else { return }
            summary = try PayloadCoding.decode(ActorSnapshot<Definition.State>.Run.self, from: run.bytes)
            guard summary?.runStatus == .completed else { return }
            // The output of a run without a result is `Void`, which is not `Decodable`.
            guard let type = Definition.RunOutput.self as? any Decodable.Type else { return }
            let json = run["output"] ?? .null
            let value: any Decodable = try ReceivedJSON.decode(type, from: json.bytes)
            output = value as? Definition.RunOutput
        }
    }

    /// The run's current wait, step and failure, or `nil` if they have not arrived or there is no run.
    public private(set) var summary: ActorSnapshot<Definition.State>.Run?
    /// The run's result, or `nil` unless the run has completed.
    public private(set) var output: Definition.RunOutput?
    /// The run's status, or `nil` if it has not arrived or there is no run.
    public var status: RunStatus? { summary?.runStatus }
    /// Whether the model has the latest values and receives their changes.
    public var isCurrent: Bool { subscription.isCurrent }
    /// The status of the client's connection, or `idle` while `follow` is not running.
    public var connectionStatus: ConnectionStatus { subscription.status }
    /// The error that keeps the model from being current. The next update clears it.
    public var error: (any Error)? { subscription.error }

    private let subscription: LiveSubscription = LiveSubscription()

    /// Creates an empty model.
    public init() {}

    /// Updates the model until the task is cancelled, without waking or creating the actor.
    ///
    /// The method also returns if you call it again or close the client, and after a permanent ``error``. It
    /// continues after the run ends, because an operator can recover or restart the run.
    public func follow(_ actor: ActorReference<Definition>) async {
        await subscription.run(on: actor) { [self] in
            apply(nil)
        } receive: { [self] in
            try await subscription.receiveChanges(of: actor, decode: Update.init, update: apply)
        }
    }

    private func apply(_ update: Update?) {
        summary = update?.summary
        output = update?.output
    }
}
