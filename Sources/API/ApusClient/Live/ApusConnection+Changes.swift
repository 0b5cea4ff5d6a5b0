import ApusBase
import ApusProtocol
import ApusTransport

extension ApusConnection {
    enum ChangeUpdate: Sendable {
        case changes(Payload)
        /// The last changes may be outdated until the next ones arrive.
        case interrupted(ActorError?)
    }

    /// Subscribes to an actor's changes. Each is complete, so a slow reader gets only the latest.
    func latestChanges(of actor: ActorAddress) -> AsyncThrowingStream<ChangeUpdate, any Error> {
        connect()
        return AsyncThrowingStream(bufferingPolicy: .bufferingNewest(1)) { continuation in
            let id = updateCore { core, now, effects -> UInt64? in
                guard core.status != .closed else { return nil }
                let id = core.subscribe(
                    to: ClientWire.changesEvent, of: actor, after: nil, now: now, &effects,
                    receive: { payload, _ in continuation.yield(.changes(payload)) },
                    reply: { if case .failure(let error) = $0 { continuation.finish(throwing: error) } })
                core.observe(id) { flow in
                    if case .interrupted(let error) = flow { continuation.yield(.interrupted(error)) }
                }
                return id
            }
            if let id {
                continuation.onTermination = { [weak self] _ in self?.cancel(id) }
            } else {
                continuation.finish()
            }
        }
    }
}
