import ApusBase
import ApusCLI
import ApusProtocol
import Foundation
import Testing

@Suite("Finding stuck runs")
struct StuckRunsTests {
    private static let now = Instant(seconds: 1_800_000_000)

    /// Returns the stuck runs among `runs`, whose ages are in seconds.
    private func stuckRuns(_ runs: [(status: String, age: Double, waitingFor: String)]) throws -> [String] {
        var stuck = StuckRuns(now: Self.now)
        for (number, run) in runs.enumerated() {
            let since = Date(timeIntervalSince1970: Self.now.seconds - run.age)
                .formatted(Date.ISO8601FormatStyle(includingFractionalSeconds: true))
            let json = """
                {"kind":"order","key":["\(number)"],"createdAt":"\(since)","awake":true,"queues":{},
                "run":{"status":"\(run.status)","since":"\(since)","startedAt":"\(since)",
                "waitingFor":"\(run.waitingFor)"}}
                """
            let actor = try JSONDecoder().decode(ActorDocument.self, from: Data(json.utf8))
            let address = try ActorAddress(kind: ActorKind(actor.kind), key: ActorKey(actor.key))
            stuck.add(address, actor.run)
        }
        return stuck.stuckRuns().map(\.actor.description)
    }

    @Test("Runs that wait unusually long for their kind are stuck")
    func runsThatWaitUnusuallyLongForTheirKindAreStuck() throws {
        #expect(
            try stuckRuns([
                ("waiting", 100, "approval"), ("waiting", 15_000, "approval"), ("waiting", 90, "approval"),
                ("waiting", 1_900, "approval"), ("retrying", 3_000, "charge"), ("retrying", 4_000, "refund"),
            ]) == ["order/1", "order/5"])
    }

    @Test("Runs that all retry one step during an outage are stuck")
    func runsThatAllRetryOneStepDuringOutageAreStuck() throws {
        #expect(
            try stuckRuns([
                ("retrying", 9_000, "charge"), ("retrying", 8_000, "charge"), ("retrying", 3_000, "charge"),
                ("waiting", 9_000, "approval"), ("waiting", 8_000, "approval"),
            ]) == ["order/0", "order/1"])
    }

    @Test("Runs that await each other are stuck at once")
    func runsThatAwaitEachOtherAreStuckAtOnce() throws {
        let awaits = ["a": ["b"], "b": ["d", "a"], "c": ["a"], "d": ["e"], "e": [], "f": ["gone"]]
        var stuck = StuckRuns(now: Self.now)
        for (key, others) in awaits {
            let json = """
                {"status":"waiting","since":"2027-01-15T07:59:59.000Z","startedAt":"2027-01-15T07:59:59.000Z",
                "awaits":\(others.map { "order/" + $0 })}
                """
            let run = try JSONDecoder().decode(RunDocument.self, from: Data(json.utf8))
            stuck.add(try #require(ActorAddress(path: "order/" + key)), run)
        }
        #expect(stuck.stuckRuns().map(\.actor.description).sorted() == ["order/a", "order/b", "order/c"])
        var table = ProblemTable(now: Self.now)
        stuck.addRows(to: &table)
        #expect(table.lines(.plain).contains { $0.hasSuffix("order/c -> order/a -> order/b -> order/a") })
    }

    @Test("Blocked runs are stuck")
    func blockedRunsAreStuck() throws {
        #expect(
            try stuckRuns([
                ("stalled", 5, ""), ("quarantined", 9, ""), ("paused", 90_000, ""), ("parked", 3, ""),
                ("sleeping", 9_000_000, "its time"), ("running", 30, "step"),
            ]) == ["order/1", "order/0", "order/3"])
    }
}
