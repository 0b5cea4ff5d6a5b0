import ApusBase

@testable import ApusClusterCore

/// Drives one failure detector with a manual clock and scripted messages.
struct SwimHarness {
    static let localNode = NodeID(rawValue: 1)
    var swim: Swim
    var now: Duration
    private(set) var effects: [Swim.Effect] = []

    /// Creates the detector of node 1 in a cluster of nodes 1 to `size`.
    init(_ size: Int, settings: SwimSettings = SwimSettings(), seed: UInt64 = 7) {
        now = .seconds(100)
        swim = Swim(Self.localNode, Incarnation(rawValue: 1), settings: settings, seed: seed, now: now)
        handle(.members(Self.listedNodes(1...UInt64(size))))
        effects = []
    }

    static func node(_ number: UInt64) -> NodeID { NodeID(rawValue: number) }

    static func listedNodes(_ numbers: ClosedRange<UInt64>) -> [Swim.ListedNode] {
        numbers.map { Swim.ListedNode(node($0), Incarnation(rawValue: 1), isUp: true) }
    }

    @discardableResult
    mutating func handle(_ event: Swim.Event) -> [Swim.Effect] {
        let new = swim.handle(event, now: now)
        effects += new
        return new
    }

    /// Ticks for the given duration and returns the resulting effects.
    @discardableResult
    mutating func tick(for time: Duration) -> [Swim.Effect] {
        let start = effects.count
        let end = now + time
        while now < end {
            now += .milliseconds(100)
            handle(.tick)
        }
        return Array(effects[start...])
    }

    /// Ticks and acknowledges every ping to `nodes`, refuting any suspicion of them.
    mutating func tick(for time: Duration, answering nodes: Set<UInt64>) {
        let end = now + time
        while now < end {
            now += .milliseconds(100)
            for (body, node, rumours) in Self.sentMessages(handle(.tick)) {
                guard case .ping(let sequence) = body, nodes.contains(node.rawValue) else { continue }
                let suspicion = rumours.first { $0.node == node }
                receive(node.rawValue, .ack(sequence), swim: suspicion.map { $0.swimIncarnation + 1 } ?? 0)
            }
        }
    }

    /// Delivers a message from node `number`.
    @discardableResult
    mutating func receive(
        _ number: UInt64, _ body: SwimMessage.Body, _ rumours: [GossipUpdate] = [], incarnation: UInt32 = 1,
        swim: UInt64 = 0, meta: NodeMeta = NodeMeta()
    ) -> [Swim.Effect] {
        let sender = Presence(
            node: Self.node(number), incarnation: Incarnation(rawValue: incarnation), swimIncarnation: swim,
            meta: meta)
        return handle(.message(SwimMessage(sender: sender, body: body, rumours: rumours)))
    }

    static func sentMessages(
        _ effects: [Swim.Effect]
    ) -> [(body: SwimMessage.Body, to: NodeID, rumours: [GossipUpdate])] {
        effects.compactMap { effect in
            if case .send(let message, let node) = effect {
                (message.body, node, message.updates)
            } else {
                nil
            }
        }
    }

    static func update(
        _ number: UInt64, _ content: GossipUpdate.Content, incarnation: UInt32 = 1, swim: UInt64 = 0
    ) -> GossipUpdate {
        GossipUpdate(
            node: node(number), incarnation: Incarnation(rawValue: incarnation), swimIncarnation: swim,
            content: content)
    }

    static func suspect(_ number: UInt64, by accuser: UInt64, swim: UInt64 = 0) -> GossipUpdate {
        update(number, .suspect(by: node(accuser)), swim: swim)
    }

    func state(_ number: UInt64) -> MemberState? { swim.members[Self.node(number)]?.state }

    enum Failure: Error { case never }

    /// Ticks until the node is pinged, and returns the sequence number. Acknowledges pings to other nodes.
    mutating func awaitPing(to number: UInt64) throws -> UInt64 {
        for _ in 0..<2_000 {
            for (body, node, _) in Self.sentMessages(tick(for: .milliseconds(100))) {
                guard case .ping(let sequence) = body else { continue }
                if node.rawValue == number { return sequence }
                receive(node.rawValue, .ack(sequence))
            }
        }
        throw Failure.never
    }

    /// Ticks until the member reaches `state`, and returns the elapsed time.
    mutating func awaitState(
        _ state: MemberState, of number: UInt64, limit: Duration
    ) throws -> Duration {
        let start = now
        while now - start <= limit {
            if self.state(number) == state { return now - start }
            tick(for: .milliseconds(100))
        }
        throw Failure.never
    }
}
