import ApusBase
import ApusProtocol
import Testing

@testable import ApusTransport

@Suite("A client on a changing network") struct RoutingNetworkTests {
    /// Nodes that respond immediately, except on silent links. The core ticks only when it asks to.
    private struct Network {
        var harness: RoutingHarness
        var silentLinks: Set<ClientLinkID> = []
        /// The requests and subscriptions that have reached a node.
        var delivered: Set<UInt64> = []
        private let nodeCount: UInt64
        private let reachableCount: UInt64

        init(nodeCount: UInt64, reachableCount: UInt64, seed: UInt64 = 1) {
            self.nodeCount = nodeCount
            self.reachableCount = reachableCount
            harness = RoutingHarness(["n1:1"], session: seed)
            harness.connect()
            respond()
            for address in harness.core.addresses.prefix(Int(reachableCount)).dropFirst() {
                harness.withCore { core, now, effects in core.open(address, now, &effects) }
            }
            respond()
        }

        mutating func silence() { silentLinks.formUnion(harness.core.links.keys) }

        mutating func run(for time: Duration) {
            let end = harness.now + time
            respond()
            while let next = harness.core.nextTick(after: harness.now), next <= end {
                harness.now = next
                harness.withCore { core, now, effects in core.tick(now, &effects) }
                respond()
            }
            harness.now = end
        }

        private mutating func respond() {
            for (id, link) in harness.core.links.sorted(by: { $0.key < $1.key })
            where !silentLinks.contains(id) {
                guard let node = UInt64(link.address.host.dropFirst()), node <= reachableCount else {
                    continue
                }
                if link.phase == .connecting { harness.welcome(id) }
                while let frames = harness.sentFrames.removeValue(forKey: id) {
                    for frame in frames { respond(to: frame, on: id, as: node) }
                }
            }
        }

        private mutating func respond(
            to frame: RoutingHarness.SentFrame, on link: ClientLinkID, as node: UInt64
        ) {
            switch frame {
            case .ping: harness.receive(.pong(id: 0), from: link)
            case .map(let id, _, waits: false):
                let map = RoutingHarness.map([1, nodeCount], reported: node, nodes: nodeCount)
                harness.receive(.reply(id: id, .document(map.encoded())), from: link)
            case .request(let id, _, _), .subscribe(let id): delivered.insert(id)
            default: break
            }
        }
    }

    @Test("A63: silent links are replaced within ten seconds of a request or a subscription")
    func silentLinksAreReplaced() {
        for seed: UInt64 in 1...100 {
            var random = SplitMix64(seed: seed)
            let nodeCount: UInt64 = seed.isMultiple(of: 3) ? 1 : .random(in: 2...20, using: &random)
            let isBehindProxy = Bool.random(using: &random)
            var network = Network(
                nodeCount: nodeCount, reachableCount: isBehindProxy ? 1 : nodeCount, seed: seed)
            network.run(for: .milliseconds(Int.random(in: 0...2_000, using: &random)))
            network.silence()
            if Bool.random(using: &random) {
                network.run(for: .seconds(Int.random(in: 0...50, using: &random)))
            }
            let actor = counter("\(seed)")
            let id =
                Bool.random(using: &random)
                ? network.harness.request(actor) : network.harness.subscribe(actor)
            network.run(for: .seconds(10))
            #expect(network.delivered.contains(id), "seed \(seed)")
        }
    }

    @Test("A63: a link that receives bytes is never dropped, even if no frame is complete")
    func progressKeepsLink() throws {
        for seed: UInt64 in 1...12 {
            var random = SplitMix64(seed: seed)
            var network = Network(nodeCount: 1 + seed % 3, reachableCount: 1 + seed % 3, seed: seed)
            let id = network.harness.request(counter("\(seed)"))
            let link = try #require(network.harness.core.ledger.pending[id]?.link)
            network.silence()
            for _ in 0..<40 {
                network.run(for: .milliseconds(Int.random(in: 1..<2_000, using: &random)))
                network.harness.withCore { core, now, _ in core.recordProgress(on: link, now: now) }
            }
            #expect(!network.harness.closingLinks.contains(link), "seed \(seed)")
        }
    }

    @Test("Refreshing keeps a working link, replaces a silent one and ends the reconnection delay")
    func refreshChecksLinks() throws {
        var network = Network(nodeCount: 1, reachableCount: 1)
        for isSilent in [false, true] {
            if isSilent { network.silence() }
            network.harness.withCore { core, now, effects in core.refresh(now: now, &effects) }
            network.run(for: .seconds(7))
            #expect(Set(network.harness.closingLinks) == network.silentLinks)
        }
        network.harness.disconnect(try #require(network.harness.core.links.keys.first))
        #expect(network.harness.core.status == .disconnected)
        network.harness.withCore { core, now, effects in core.refresh(now: now, &effects) }
        #expect(network.harness.core.status == .connecting)
    }

    @Test("A suspended client has no links, and resumes its requests any number of times")
    func suspensionKeepsRequests() {
        var network = Network(nodeCount: 3, reachableCount: 3)
        let ids: Set = [network.harness.request(counter("a")), network.harness.subscribe(counter("a"))]
        for _ in 0..<10 {
            network.harness.withCore { core, now, effects in
                core.suspend(now: now, &effects)
                core.refresh(now: now, &effects)
            }
            network.run(for: .seconds(5))
            #expect(network.harness.core.links.isEmpty && network.harness.core.status == .disconnected)
            network.delivered = []
            network.harness.withCore { core, now, effects in core.resume(now: now, &effects) }
            network.run(for: .zero)
            #expect(network.delivered == ids)
        }
    }
}
