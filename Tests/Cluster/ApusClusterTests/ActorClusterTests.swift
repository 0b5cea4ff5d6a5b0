#if SYSTEM_TIER
import ApusBase
import ApusClusterCore
import ApusMesh
import ApusProtocol
import Synchronization
import TestSupport
import TestTiers
import Testing

@testable import ApusCluster

@Suite("Actors in a cluster", .systemTier, .serialized)
struct ActorClusterTests {
    private typealias Cluster = ActorCluster

    @Test("A request to any node reaches the actor's owner in at most one hop")
    func requestsReachOwnerInOneHop() async throws {
        let running = try Cluster()
        let map = try await running.startAll()
        var sequence: UInt64 = 0
        for key in Cluster.keys {
            for number in 1...3 {
                sequence += 1
                #expect(try await Cluster.add(try running.service(number), key, 1, sequence) == number)
            }
        }
        #expect(Set(map.partitions.compactMap(\.owner?.node)).count == 3)
        // Every node returns the full paginated list. New actors appear once their records are applied.
        for number in 1...3 {
            let service = try running.service(number)
            try await withTimeout("the whole list") {
                while try await Cluster.list(service) != Cluster.keys.sorted() { await Task.yield() }
            }
        }
        // A node rejects a forwarded request for an actor that it does not own, without forwarding it again.
        let target = try Cluster.address("counter", "k0")
        let owner = try #require(map[map.constants.ring.partition(of: target)]?.owner?.node)
        let nodes = (1...3).map { ClusterLab.node($0) }.filter { $0 != owner }
        let exchange = try running.service(Int(nodes[0].rawValue)).exchange
        let refused = try await withTimeout("a refusal") {
            await withCheckedContinuation { continuation in
                exchange.loop.post {
                    exchange.assumeIsolated { exchange in
                        let request = ActorRequest(target: target, operation: .describe)
                        _ = exchange.call(.request(request), at: nodes[1]) {
                            continuation.resume(returning: $0)
                        }
                    }
                }
            }
        }
        guard case .answered(.failure(let error)) = refused else {
            Issue.record("\(refused)")
            return
        }
        #expect(error == .notOwner)
        await running.stop()
    }

    @Test(
        "A13 W2 W60: requests, messages and steps take effect once when a node crashes",
        arguments: ["an operator says so", "the cluster finds out"])
    func workAppliesOnceAcrossFailover(who: String) async throws {
        let running = try Cluster(detects: who == "the cluster finds out")
        let map = try await running.startAll()
        let client = try running.service(1)
        // Choose a node to crash. Exclude node 1, which receives the client's requests.
        let victim = try #require(map.partitions.compactMap(\.owner?.node).first { $0 != ClusterLab.node(1) })
        for (number, key) in Cluster.keys.enumerated() {
            #expect(try await Cluster.add(client, key, 5, UInt64(number + 1)) == 5)
            _ = try await Cluster.send(client, "traveller", key, .getOrCreate(input: nil))
            // Each traveller increments the counter for the next key, which is usually on another node.
            let next = Cluster.keys[(number + 1) % Cluster.keys.count]
            _ = try await Cluster.send(
                client, "traveller", key, .send(queue: "tickets", body: Payload("\"t\(next)\"")),
                as: .session(SessionID(high: 2, low: 2), sequence: UInt64(number + 1), acknowledged: 0))
        }
        let busy = Self.startBackgroundRequests(at: client)
        try await running.failNode(Int(victim.rawValue))
        try await busy.value
        for (number, key) in Cluster.keys.enumerated() {
            // The retry returns the stored response, although the count has since increased.
            #expect(try await Cluster.add(client, key, 5, UInt64(number + 1)) == 5)
            #expect(try await Cluster.count(client, key) == 25)
        }
        for (number, key) in Cluster.keys.enumerated() {
            let next = Cluster.keys[(number + 1) % Cluster.keys.count]
            try await withTimeout("the end of a journey") {
                while try await Cluster.places(client, key) != "[\"home\",\"t\(next)\"]" {
                    await Task.yield()
                }
            }
            #expect(try await Cluster.count(client, "t\(next)") == 10)
        }
        try await running.start(Int(victim.rawValue))
        _ = try await running.waitUntilSettled(3)
        let again = try running.service(Int(victim.rawValue))
        for key in Cluster.keys { #expect(try await Cluster.count(again, key) == 25) }
        await running.stop()
    }

    @Test("A graceful stop hands over all partitions without failed requests or failure detection")
    func gracefulStopHandsOverPartitions() async throws {
        let running = try Cluster()
        let map = try await running.startAll()
        let client = try running.service(1)
        let victim = try #require(map.partitions.compactMap(\.owner?.node).first { $0 != ClusterLab.node(1) })
        for (number, key) in Cluster.keys.enumerated() {
            #expect(try await Cluster.add(client, key, 5, UInt64(number + 1)) == 5)
        }
        let busy = Self.startBackgroundRequests(at: client)
        let removed = running.members.removeValue(forKey: Int(victim.rawValue))
        let member = try #require(removed)
        #expect(await member.handOff(within: .seconds(30)) == 0)
        #expect(member.control.maps.map?.partitions.contains { $0.owner?.node == victim } == false)
        // The node owns no partitions now, but still forwards requests.
        for key in Cluster.keys { #expect(try await Cluster.count(member.service, key) >= 5) }
        await member.stop()
        try await busy.value
        let last = try await withTimeout("a map without it") {
            await client.maps.first { $0[victim]?.isUp == false }
        }
        #expect(last.partitions.allSatisfy { $0.owner != nil && $0.owner?.node != victim })
        await running.stop()
    }

    /// Starts background requests to all counters, to run during a change of ownership.
    private static func startBackgroundRequests(at client: ClusterService) -> Task<Void, any Error> {
        Task {
            try await withThrowingTaskGroup(of: Void.self) { group in
                for (number, key) in Cluster.keys.enumerated() {
                    group.addTask {
                        for round in 0..<20 {
                            let sequence = UInt64(1_000 + round * 100 + number)
                            let count = try await Cluster.add(client, key, 1, sequence)
                            #expect(count == 6 + round)
                        }
                    }
                }
                try await group.waitForAll()
            }
        }
    }

    @Test("A40: a subscription follows its actor to the next owner")
    func subscriptionFollowsActor() async throws {
        let running = try Cluster()
        let map = try await running.startAll()
        let key = try #require(
            try Cluster.keys.first { key in
                let partition = map.constants.ring.partition(of: try Cluster.address("counter", key))
                return map[partition]?.owner?.node != ClusterLab.node(1)
            })
        let address = try Cluster.address("counter", key)
        let owner = try #require(map[map.constants.ring.partition(of: address)]?.owner?.node)
        let client = try running.service(1)
        let receivedEvents = Mutex<Int>(0)
        let subscription = try client.subscribe(to: "changed", of: address) { delivery in
            receivedEvents.withLock { $0 = max($0, Int(delivery.payload.text) ?? -1) }
        }
        // Events sent before the subscription attaches are not delivered, so keep producing events.
        for hasMoved in [false, true] {
            if hasMoved { try await running.failNode(Int(owner.rawValue)) }
            let before = receivedEvents.withLock { $0 }
            try await withTimeout("an event") {
                var sequence: UInt64 = hasMoved ? 1_000_000 : 0
                while receivedEvents.withLock({ $0 }) == before {
                    sequence += 1
                    _ = try await Cluster.add(client, key, 1, sequence)
                }
            }
        }
        client.abandon(subscription)
        await running.stop()
    }

    /// Returns the key and owner of an actor that node 1 does not own.
    private static func findRemoteActor(
        _ kind: String, _ map: ClusterMap
    ) throws -> (key: String, owner: NodeID) {
        for key in Cluster.keys {
            let partition = map.constants.ring.partition(of: try Cluster.address(kind, key))
            if let owner = map[partition]?.owner?.node, owner != ClusterLab.node(1) { return (key, owner) }
        }
        throw ActorError.notOwner
    }

    @Test("A40: retained events are delivered exactly once across a failover")
    func retainedEventsSurviveFailover() async throws {
        let running = try Cluster()
        let (key, owner) = try Self.findRemoteActor("counter", try await running.startAll())
        let client = try running.service(1)
        let receivedEvents = Mutex<[Int]>([])
        _ = try client.subscribe(to: "kept", of: try Cluster.address("counter", key)) { delivery in
            receivedEvents.withLock { $0.append(Int(delivery.payload.text) ?? -1) }
        }
        for count in 1...10 as ClosedRange<UInt64> {
            _ = try await Cluster.add(client, key, 1, count)
            if count == 5 { try await running.failNode(Int(owner.rawValue)) }
        }
        try await withTimeout("all events") {
            while receivedEvents.withLock({ $0.count }) < 10 { await Task.yield() }
        }
        #expect(receivedEvents.withLock { $0 } == Array(1...10))
        await running.stop()
    }

    @Test(
        "A41: an observer of a remote actor receives each change exactly once across a failover"
    )
    func observerSurvivesFailover() async throws {
        let running = try Cluster()
        let (key, owner) = try Self.findRemoteActor("traveller", try await running.startAll())
        let client = try running.service(1)
        let seen = Mutex<(actor: ActorMirror, events: [String])>((ActorMirror(), []))
        _ = try client.subscribe(to: ClientWire.changesEvent, of: try Cluster.address("traveller", key)) {
            event in
            seen.withLock { seen in
                try? seen.actor.applyChange(event.payload)
                seen.events.append(event.payload.text)
            }
        }
        _ = try await Cluster.send(client, "traveller", key, .getOrCreate(input: nil))
        func until(_ text: String) async throws {
            try await waitUntil("the observer knows \(text)", every: nil) {
                seen.withLock { $0.actor.document?.text.contains(text) ?? false }
            }
        }
        try await until(#""status":"waiting""#)
        let before = seen.withLock { $0.events.count }
        try await running.failNode(Int(owner.rawValue))
        _ = try await Cluster.send(
            client, "traveller", key, .send(queue: "tickets", body: Payload(#""k0""#)),
            as: .session(SessionID(high: 2, low: 2), sequence: 1, acknowledged: 0))
        try await until(#""status":"completed""#)
        let history = try await Cluster.send(client, "traveller", key, .history)
        let (actor, events) = seen.withLock { $0 }
        guard case .document(let text) = history else { throw ActorError.internalError }
        let entries = try #require(try JSONSlice.members(of: text.bytes.span)["entries"])
        let known = "[\(actor.history.map(\.text).joined(separator: ","))]"
        #expect(known == entries.payload(in: text.bytes.span).text)
        #expect(!events.dropFirst(before).contains { $0.contains(#""path":"leave""#) }, "\(events)")
        await running.stop()
    }

    @Test("D14 R5: after all nodes crash, no data is lost and every partition gets a new epoch")
    func fullCrashLosesNoData() async throws {
        let running = try Cluster()
        let before = try await running.startAll()
        for (number, key) in Cluster.keys.enumerated() {
            let service = try running.service(number % 3 + 1)
            #expect(try await Cluster.add(service, key, 3, UInt64(number + 1)) == 3)
        }
        for number in 1...3 { await running.members.removeValue(forKey: number)?.abandon() }
        for number in 1...3 { try await running.start(number) }
        let mapCache = try #require(running.members[1]).control.maps
        _ = try await withTimeout("new grants of everything") {
            await mapCache.first { map in
                let epochs = zip(before.partitions, map.partitions)
                return ClusterLab.isSettled(map, nodes: 3) && epochs.allSatisfy { $0.epoch < $1.epoch }
            }
        }
        for number in 1...3 {
            let service = try running.service(number)
            for key in Cluster.keys { #expect(try await Cluster.count(service, key) == 3) }
        }
        for (number, key) in Cluster.keys.enumerated() {
            // The retry returns the stored response.
            #expect(try await Cluster.add(try running.service(1), key, 3, UInt64(number + 1)) == 3)
        }
        await running.stop()
    }
}
#endif
