import ApusBase
import ApusProtocol
import ApusTransport
import Synchronization

/// Routes the messages of an actor connection to a separate async sequence for each event and signal name,
/// and tracks presence.
final class ConnectionInbox: Sendable {
    enum Topic: Hashable {
        case event(String)
        case signal(String)
        case gap
        /// The connection is accepted, and the first presence snapshot has arrived.
        case opened
    }

    struct Item: Sendable {
        var payload = Payload.null
        var sender: (id: ConnectionID, user: String)?
    }

    typealias Values = AsyncThrowingStream<Item, any Error>
    typealias PresenceUpdates = AsyncThrowingStream<[ExactString: Payload], any Error>

    private struct State {
        var identity = (id: ConnectionID(rawValue: 0), user: "")
        var readers: [Topic: [EventBuffer<Item>]] = [:]
        /// Values that arrived before their `Topic` had a reader. The first reader of that topic receives
        /// them.
        var unclaimedValues: [Topic: Values] = [:]
        var presenceReaders: [PresenceUpdates.Continuation] = []
        var presence: [ExactString: Payload] = [:]
        /// The incomplete presence table while a multipart update is arriving.
        var partialPresence: [ExactString: Payload]?
        var termination: (any Error)??
    }

    private let state = Mutex(State())
    private let bufferedValuesMax: Int
    private let followsPresence: Bool

    init(bufferedMax: Int, followsPresence: Bool) {
        self.bufferedValuesMax = bufferedMax
        self.followsPresence = followsPresence
    }

    var identity: (id: ConnectionID, user: String) { state.withLock { $0.identity } }
    var presence: [ExactString: Payload] { state.withLock { $0.presence } }

    // MARK: Reading

    func values(of topic: Topic) -> Values {
        state.withLock { $0.unclaimedValues.removeValue(forKey: topic) ?? addReader(of: topic, &$0) }
    }

    private func addReader(of topic: Topic, _ state: inout State) -> Values {
        let policy: Values.Continuation.BufferingPolicy =
            switch topic {
            case .event: EventBuffer<Item>.policy
            case .signal: .bufferingNewest(bufferedValuesMax)
            case .gap, .opened: .bufferingNewest(1)
            }
        let (values, reader) = Values.makeStream(bufferingPolicy: policy)
        if let end = state.termination { reader.finish(throwing: end) }
        // The other topics drop their oldest values instead of ending.
        let limit: Int = if case .event = topic { bufferedValuesMax } else { .max }
        state.readers[topic, default: []].append(EventBuffer(reader, limit: limit))
        return values
    }

    func presenceUpdates() -> PresenceUpdates {
        let (updates, reader) = PresenceUpdates.makeStream(bufferingPolicy: .bufferingNewest(1))
        state.withLock { state in
            reader.yield(state.presence)
            if let end = state.termination { reader.finish(throwing: end) }
            state.presenceReaders.append(reader)
        }
        return updates
    }

    // MARK: Receiving

    /// Parses a value and delivers it to its readers. `isNewConnection` is true for the first value after the
    /// previous connection timed out.
    func receive(_ value: Payload, isNewConnection: Bool) {
        guard let members = value.members else { return }
        func text(_ name: String) -> String? { members[name]?.string }
        func payload(_ name: String) -> Payload { members[name] ?? .null }
        let sender = text("id").flatMap(ConnectionID.init(_:)).map { (id: $0, user: text("user") ?? "") }
        state.withLock { state in
            if isNewConnection { publish(Item(), to: .gap, &state) }
            switch text("type") {
            case "connected":
                state.identity = sender ?? state.identity
                if !followsPresence { publish(Item(), to: .opened, &state) }
            case "event": publish(Item(payload: payload("payload")), to: .event(text("name") ?? ""), &state)
            case "signal":
                let item = Item(payload: payload("payload"), sender: sender)
                publish(item, to: .signal(text("name") ?? ""), &state)
            case "gap": publish(Item(), to: .gap, &state)
            case "presence":
                var users = members["reset"] == nil ? state.partialPresence.take() ?? state.presence : [:]
                let changed = payload("users").bytes
                for (user, value) in JSONSlice.orderedMembers(of: changed.span) {
                    users[user] = value.payload(in: changed.span)
                }
                for user in members["left"]?.strings ?? [] { users[user] = nil }
                if members["more"] == nil {
                    publish(presence: users, &state)
                } else {
                    state.partialPresence = users
                }
            default: break
            }
        }
    }

    private func publish(_ item: Item, to topic: Topic, _ state: inout State) {
        if state.readers[topic]?.isEmpty ?? true, state.unclaimedValues[topic] == nil {
            let values = addReader(of: topic, &state)
            state.unclaimedValues[topic] = values
        }
        state.readers[topic]?.removeAll { !$0.add(item, payloadBytes: item.payload.bytes.count) }
    }

    private func publish(presence: [ExactString: Payload], _ state: inout State) {
        state.presence = presence
        state.partialPresence = nil
        state.presenceReaders.removeAll {
            let result = $0.yield(presence)
            guard case .terminated = result else { return false }
            return true
        }
        publish(Item(), to: .opened, &state)
    }

    /// Ends all sequences. Readers still receive the values that are already buffered.
    func finish(throwing error: (any Error)?) {
        state.withLock { state in
            state.termination = .some(error)
            for reader in state.readers.values.joined() { reader.continuation.finish(throwing: error) }
            for reader in state.presenceReaders { reader.finish(throwing: error) }
        }
    }
}
