import ApusBase
import Testing

@testable import FaultProxy

@Suite("The relay state machine")
struct RelayCoreTests {
    /// Runs a relay in virtual time and records its effects.
    private struct RelayHarness {
        var core: RelayCore
        var random: SplitMix64
        var now: Duration = .zero
        var effects: [RelayEffect] = []

        init(_ forward: LinkFault = .none, _ back: LinkFault = .none, seed: UInt64 = 1) {
            random = SplitMix64(seed: seed)
            core = RelayCore(forward: forward, back: back, now: .zero)
            effects = core.begin(now: .zero, random: &random)
        }

        mutating func handle(_ event: RelayEvent) {
            effects += core.handle(event, now: now, random: &random)
        }

        /// Returns a relay that is connected to its target.
        static func open(
            _ forward: LinkFault = .none, _ back: LinkFault = .none, seed: UInt64 = 1
        ) -> RelayHarness {
            var harness = RelayHarness(seed: seed)
            harness.handle(.connected)
            harness.handle(.faults(forward: forward, back: back))
            harness.effects = []
            return harness
        }

        /// Advances time from deadline to deadline. Writes complete immediately.
        mutating func run(until end: Duration) -> [(time: Duration, effect: RelayEffect)] {
            var seen: [(Duration, RelayEffect)] = []
            while true {
                while !effects.isEmpty {
                    let effect = effects.removeFirst()
                    seen.append((now, effect))
                    if case .write(let way, _) = effect { handle(.wrote(way)) }
                }
                guard let deadline = core.nextDeadline, deadline <= end else {
                    now = end
                    return seen
                }
                now = max(now, deadline)
                handle(.tick)
            }
        }
    }

    private static func fault(_ text: String) throws -> LinkFault {
        try LinkFault(words: text.split(separator: " "))
    }

    private static func bytes(
        _ seen: [(time: Duration, effect: RelayEffect)], _ way: RelayDirection
    ) -> [UInt8] {
        seen.flatMap { if case .write(way, let bytes) = $0.effect { bytes } else { [UInt8]() } }
    }

    private static func times(_ seen: [(time: Duration, effect: RelayEffect)]) -> [Duration] {
        seen.compactMap { if case .write = $0.effect { $0.time } else { nil } }
    }

    @Test("Without faults, the connect, data and close pass immediately")
    func relaysImmediatelyWithoutFaults() {
        var harness = RelayHarness()
        #expect(harness.effects == [.dial, .read(.forward, true)])
        harness.handle(.received(.forward, [1]))
        #expect(harness.core.heldBytes(.forward) == 1)
        harness.effects = []
        harness.handle(.connected)
        #expect(harness.effects == [.write(.forward, [1]), .read(.back, true)])
        harness.handle(.wrote(.forward))
        harness.effects = []
        harness.handle(.received(.back, [2]))
        harness.handle(.wrote(.back))
        harness.handle(.ended(.forward))
        harness.handle(.received(.back, [3]))
        harness.handle(.ended(.back))
        #expect(harness.effects == [.write(.back, [2]), .shutDown(.forward), .write(.back, [3])])
        harness.handle(.wrote(.back))
        #expect(harness.effects.last == .close(resets: []) && harness.core.isClosed)
    }

    @Test("Jitter stays within its bounds, and reorders data only across connections")
    func jitterStaysWithinBounds() throws {
        let fault = try Self.fault("delay=50ms jitter=20ms")
        var arrivals: [[Duration]] = []
        for seed in 1...20 {
            var harness = RelayHarness.open(fault, seed: UInt64(seed))
            for byte in 0..<5 {
                harness.now = .milliseconds(byte)
                harness.handle(.received(.forward, [UInt8(byte)]))
            }
            let seen = harness.run(until: .seconds(1))
            #expect(Self.bytes(seen, .forward) == [0, 1, 2, 3, 4])
            let times = Self.times(seen)
            #expect(times == times.sorted() && times[0] >= .milliseconds(50))
            #expect(try #require(times.last) <= .milliseconds(74))
            arrivals.append(times)
        }
        // Data on one connection overtakes earlier data on another.
        #expect(arrivals.contains { late in arrivals.contains { $0[0] > late[1] } })
    }

    @Test("A rate-limited link delivers small chunks at the configured rate")
    func rateLimitPacesChunks() throws {
        var harness = RelayHarness.open(try Self.fault("rate=1000"))
        harness.handle(.received(.forward, Array(repeating: 7, count: 500)))
        let seen = harness.run(until: .seconds(2))
        let times = Self.times(seen)
        #expect(times.count == 10 && Self.bytes(seen, .forward).count == 500)
        let last = try #require(times.last)
        #expect(abs(last / .milliseconds(1) - 500) < 1, "\(last)")
        #expect(abs(times[0] / .milliseconds(1) - 50) < 1)
    }

    @Test("A lost chunk is retransmitted and delays the data behind it")
    func lostChunkIsRetransmitted() throws {
        var harness = RelayHarness.open(try Self.fault("loss=0.5"), seed: 3)
        for byte in 0..<100 { harness.handle(.received(.forward, [UInt8(byte)])) }
        let seen = harness.run(until: .seconds(60))
        #expect(Self.bytes(seen, .forward) == (0..<100).map { UInt8($0) })
        let times = Self.times(seen)
        #expect(times == times.sorted())
        #expect(try #require(times.last) >= .milliseconds(600))
        var never = RelayHarness.open(try Self.fault("loss=1"))
        never.handle(.received(.forward, [1]))
        #expect(Self.times(never.run(until: .seconds(60))) == [.milliseconds(200 * 255)])
    }

    @Test("A one-way cut blocks only that direction, and loses no data")
    func cutBlocksOneDirection() throws {
        var harness = RelayHarness.open(try Self.fault("cut"))
        harness.handle(.received(.forward, [1, 2]))
        harness.handle(.received(.back, [9]))
        harness.handle(.received(.forward, [3]))
        harness.handle(.ended(.forward))
        let during = harness.run(until: .seconds(5))
        #expect(during.map(\.effect) == [.write(.back, [9])])
        #expect(harness.core.heldBytes(.forward) == 3)
        harness.handle(.faults(forward: .none, back: .none))
        let after = harness.run(until: .seconds(6)).map(\.effect)
        #expect(after == [.write(.forward, [1, 2]), .write(.forward, [3]), .shutDown(.forward)])
    }

    @Test("The target is not dialed until a cut heals")
    func targetIsNotDialedUntilCutHeals() throws {
        var harness = RelayHarness(try Self.fault("cut"))
        harness.handle(.received(.forward, [1]))
        #expect(harness.run(until: .seconds(30)).map(\.effect) == [.read(.forward, true)])
        harness.handle(.faults(forward: .none, back: .none))
        #expect(harness.effects == [.dial])
    }

    @Test("A half-open connection discards data, and is reset when the cut heals")
    func cutLeavesConnectionHalfOpen() throws {
        var harness = RelayHarness.open(.none, try Self.fault("cut"))
        harness.handle(.broken(.back))
        harness.handle(.received(.forward, [1]))
        #expect(harness.run(until: .seconds(60)).map(\.effect) == [])
        #expect(harness.core.heldBytes(.forward) == 0)
        harness.handle(.faults(forward: .none, back: .none))
        #expect(harness.effects == [.close(resets: [.back])])
    }

    @Test("The relay closes when both sides disconnect, even during a cut")
    func closesWhenBothSidesDisconnect() throws {
        var harness = RelayHarness.open(try Self.fault("cut"), try Self.fault("cut"))
        harness.handle(.broken(.forward))
        #expect(harness.effects == [] && !harness.core.isClosed)
        harness.handle(.broken(.back))
        #expect(harness.effects == [.close(resets: [])] && harness.core.isClosed)
    }

    @Test("The swallow fault discards data and the end of the stream, and healing resets the connection")
    func swallowFaultDiscardsData() throws {
        var harness = RelayHarness.open(try Self.fault("swallow"))
        harness.handle(.received(.forward, [1, 2, 3]))
        harness.handle(.received(.back, [4]))
        harness.handle(.ended(.forward))
        #expect(harness.run(until: .seconds(5)).map(\.effect) == [.write(.back, [4])])
        #expect(harness.core.heldBytes(.forward) == 0)
        harness.handle(.faults(forward: .none, back: .none))
        #expect(harness.effects == [.close(resets: [.forward, .back])] && harness.core.isClosed)
        // If the fault discarded no data, healing leaves the connection open.
        var quiet = RelayHarness.open(try Self.fault("swallow"))
        quiet.handle(.faults(forward: .none, back: .none))
        #expect(quiet.effects == [] && !quiet.core.isClosed)
    }

    @Test("Buffers are bounded and apply backpressure", arguments: ["cut", "cut rate=40000"])
    func buffersApplyBackpressure(fault: String) throws {
        var harness = RelayHarness.open(try Self.fault(fault))
        var sent = 0
        while harness.core.freeBytes(.forward) > 0 {
            let piece = min(1_000, harness.core.freeBytes(.forward))
            harness.handle(.received(.forward, Array(repeating: 1, count: piece)))
            sent += piece
        }
        #expect(sent == (fault == "cut" ? RelayCore.heldBytesMax : 10_000))
        #expect(harness.effects == [.read(.forward, false)])
        harness.effects = []
        harness.handle(.faults(forward: .none, back: .none))
        let seen = harness.run(until: .seconds(60))
        #expect(Self.bytes(seen, .forward).count == sent)
        #expect(seen.contains { $0.effect == .read(.forward, true) })
        // The number of chunks is also bounded.
        var small = RelayHarness.open(try Self.fault("cut"))
        for _ in 0..<RelayCore.heldChunksMax { small.handle(.received(.forward, [1])) }
        #expect(small.effects == [.read(.forward, false)])
    }

    @Test("A write starts only after the previous write completes")
    func writeWaitsForPreviousWrite() {
        var harness = RelayHarness.open()
        for byte in 0..<3 { harness.handle(.received(.forward, [UInt8(byte)])) }
        #expect(harness.effects == [.write(.forward, [0])])
        harness.handle(.wrote(.forward))
        #expect(harness.effects.last == .write(.forward, [1]))
    }

    @Test("Connection attempts and idle connections time out")
    func idleConnectionsTimeOut() {
        var harness = RelayHarness()
        _ = harness.run(until: .seconds(4))
        #expect(!harness.core.isClosed)
        #expect(harness.run(until: .seconds(5)).map(\.effect) == [.close(resets: [.back])])
        var idle = RelayHarness.open()
        #expect(idle.run(until: .seconds(899)).isEmpty && !idle.core.isClosed)
        #expect(idle.run(until: .seconds(900)).map(\.effect) == [.close(resets: [.forward, .back])])
    }

    @Test("The seed determines which chunk triggers a reset")
    func seedDeterminesResets() throws {
        let fault = try Self.fault("reset=0.1")
        let chunkCounts = [1, 1, 2, 3].map { seed in
            var harness = RelayHarness.open(fault, seed: UInt64(seed))
            var pieces = 0
            while !harness.core.isClosed, pieces < 1_000 {
                harness.handle(.received(.forward, [1]))
                harness.handle(.wrote(.forward))
                pieces += 1
            }
            return pieces
        }
        #expect(
            chunkCounts[0] == chunkCounts[1] && Set(chunkCounts).count > 1
                && chunkCounts.allSatisfy { $0 < 1_000 })
    }
}
