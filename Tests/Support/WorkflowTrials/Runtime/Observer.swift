import ApusBase
import ApusProtocol
import ApusRuntime
import Synchronization

/// Observes an actor as a client does, and resumes from its cursor after a crash or a partial delivery.
final class Observer: Sendable {
    private struct ObservedState {
        var actor = ActorMirror()
        var position: String?
        var events: [Payload] = []
        /// The number of the current subscription. Deliveries from earlier ones are dropped.
        var subscription = 0
        var hasEnded = true
        var incarnation = -1
    }

    private let node: HarnessNode<Lab>
    private let address: ActorAddress
    private let observedState = Mutex(ObservedState())

    init(_ node: HarnessNode<Lab>, _ key: String = "a") throws {
        self.node = node
        address = ActorAddress(kind: try ActorKind("lab"), key: try ActorKey([key]))
        try resubscribeIfNeeded()
    }

    var actor: ActorMirror { observedState.withLock { $0.actor } }
    var events: [Payload] { observedState.withLock { $0.events } }

    /// Resubscribes if the subscription has ended or the node has restarted.
    func resubscribeIfNeeded() throws {
        let incarnation = node.incarnationCount
        let start = observedState.withLock { seen -> (number: Int, after: String?)? in
            guard seen.hasEnded || seen.incarnation != incarnation else { return nil }
            seen.hasEnded = false
            seen.incarnation = incarnation
            seen.subscription += 1
            return (seen.subscription, seen.position)
        }
        guard let start else { return }
        _ = try node.host.subscribe(to: ClientWire.changesEvent, of: address, after: start.after) {
            [self] delivery in take(delivery, of: start.number)
        }
    }

    private func take(_ delivery: EventDelivery, of subscription: Int) {
        observedState.withLock { seen in
            guard seen.subscription == subscription else { return }
            seen.hasEnded = delivery.isPartial || delivery.ending != nil
            guard delivery.ending == nil else { return }
            do { try seen.actor.applyChange(delivery.payload) } catch { seen.actor = ActorMirror() }
            seen.position = delivery.position
            seen.events.append(delivery.payload)
        }
    }

    /// Whether the observed state matches the actor's current description and history.
    func matchesActor() async throws -> Bool {
        try resubscribeIfNeeded()
        var expected = ActorMirror()
        do {
            guard
                case .document(let actor) = try await node.perform(
                    "lab", address.key.parts[0], .describe),
                case .document(let history) = try await node.perform("lab", address.key.parts[0], .history),
                let entries = try JSONSlice.members(of: history.bytes.span)["entries"]
            else { return false }
            let text = entries.payload(in: history.bytes.span).text
            try expected.applyChange(Payload("{\"actor\":\(actor.text),\"entries\":\(text),\"retained\":[]}"))
        } catch let error as ActorError where error.code == "not_found" {}
        return actor == expected
    }

    func waitUntilConsistent(_ moment: String) async throws {
        for _ in 0..<20_000 {
            if try await matchesActor() { return }
            await Task.yield()
        }
        let known = "\(actor.document?.text ?? "nothing") \(actor.history.map(\.text))"
        throw Oops("no agreement \(moment): the observer knows \(known)")
    }
}
