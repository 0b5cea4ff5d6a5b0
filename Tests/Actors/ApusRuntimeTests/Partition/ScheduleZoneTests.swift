#if SYSTEM_TIER
import Apus
import ApusActorCore
import ApusBase
import ApusProtocol
import ApusStorage
import Foundation
import TestSupport
import TestTiers
import Testing

@testable import ApusExecutor
@testable import ApusRuntime
@testable import WorkflowTrials

private struct Alarm: DurableActor {
    struct State: DurableState { var hours: [UInt64] = [] }
    struct Actions: Declarations {
        let ring = Action<NoInput, NoOutput> { turn in
            turn.state.hours.append(turn.now.rawValue / 3_600_000_000 % 24)
        }
        let plan = Action<[String], NoOutput> { turn, rule in
            turn.schedule(cron: rule[0], timeZone: rule[1]) { $0.ring() }
        }
        let hours = Query<[UInt64]> { $0.state.hours }
    }
}

private struct Alarms: Registry { let alarm = Alarm() }

@Suite("Schedules and time zones in a host", .systemTier)
struct ScheduleZoneTests {
    /// The host's clock, which starts at 08:00 UTC.
    private let clock = ManualClock()

    private func start(_ store: any HostStore, idle: Duration = .seconds(1_000_000)) throws -> ActorHost {
        let host = ActorHost(
            kinds: try RegistryReader.kinds(of: Alarms()), store: store, clock: clock,
            settings: HostSettings(shards: 1, idleOverride: idle), logger: quietLogger()
        ) { _ in }
        clock.onAdvance { host.clockDidAdvance() }
        return host
    }

    @discardableResult
    private func call(
        _ host: ActorHost, _ action: String, _ input: [String]? = nil, key: Int = 0
    ) async throws -> ActorReply {
        let address = ActorAddress(kind: try ActorKind("alarm"), key: try ActorKey(["\(key)"]))
        return try await host.perform(
            ActorRequest(
                target: address, operation: .action(action, input: Payload(input?.description ?? "null"))))
    }

    /// The hours of the day, in UTC, at which the stored actors wake.
    private func wakeHours(_ store: MemoryStore) -> [UInt64] {
        (0..<4).flatMap { store.wakeTimes(in: PartitionID(rawValue: $0)) }.map {
            $0.wakeAt / 3_600_000_000 % 24
        }
    }

    enum Residence: CaseIterable { case inMemory, hibernated, nodeStopped }

    @Test("An update of a zone file moves the due times of all actors", arguments: Residence.allCases)
    func zoneUpdateMovesDueTimes(_ residence: Residence) async throws {
        let directory = URL.temporaryDirectory.appending(path: "apus-zones-\(UUID())")
        try FileManager.default.createDirectory(at: directory, withIntermediateDirectories: true)
        defer { try? FileManager.default.removeItem(at: directory) }
        let zone = "Zone-\(UUID())"
        func install(_ name: String) throws {
            try Data(contentsOf: URL(filePath: "/usr/share/zoneinfo/\(name)")).write(
                to: directory.appending(path: zone))
        }
        // `Etc/GMT` names have inverted signs: this zone is UTC-8, and its replacement is UTC-7.
        try install("Etc/GMT+8")
        ZoneDatabase.system.prepend(directory: directory.path)
        var store = MemoryStore()
        var host = try start(store, idle: residence == .hibernated ? .zero : .seconds(1_000_000))
        // Use enough actors that rechecking their due times takes several rounds.
        let count = 300
        for key in 0..<count { try await call(host, "plan", ["0 9 * * *", zone], key: key) }
        await host.settle()
        #expect(wakeHours(store) == [UInt64](repeating: 17, count: count))
        try install("Etc/GMT+7")
        if residence == .nodeStopped {
            try await host.stop()
            ZoneDatabase.system.reload()
            store = store.reopened()
            host = try start(store)
        } else {
            ScheduleReview.reloadZones(host.shards)
        }
        let corrected = [UInt64](repeating: 16, count: count)
        await eventually { wakeHours(store) == corrected }
        #expect(wakeHours(store) == corrected)
        for step in [Duration.hours(8), .hours(2)] {
            clock.advance(by: step)
            await host.settle()
            #expect(try await call(host, "hours") == .output(Payload("[16]")))
        }
        try await host.stop()
    }

    @Test("An abbreviation is rejected", arguments: ["BST", "PST", "IST", "CST", "AST", "CEST", "bst"])
    func abbreviationIsRejected(_ name: String) async throws {
        let host = try start(MemoryStore())
        let error = await #expect(throws: ActorError.self) {
            try await call(host, "plan", ["0 9 * * *", name])
        }
        #expect(error?.code == "invalid")
        #expect(error?.message.contains("use an IANA name") == true)
        try await host.stop()
    }

    @Test("A schedule that an earlier release stored with an abbreviation keeps firing and can be set again")
    func storedAbbreviationKeepsFiring() async throws {
        let store = MemoryStore()
        let earlier = try start(store)
        try await call(earlier, "plan", ["0 18 * * *", "Asia/Dhaka"])
        let rule = try ScheduleRule.cron("0 18 * * *", timeZone: "BST")
        let shard = earlier.shards[0]
        await shard.executor.run {
            for actor in shard.liveActors.values {
                guard var schedule = actor.parts.schedules.table["ring"] else { continue }
                schedule.rule = rule
                var effects = TurnEffects()
                var turn = RecordableTurn()
                effects.schedules = [.set(schedule)]
                // Store the schedule directly, because validation would reject its abbreviated time zone
                // name.
                actor.parts.schedules.apply(effects, to: &turn, actor)
                actor.record(turn) {}
            }
        }
        try await earlier.stop()
        let host = try start(store.reopened())
        try await call(host, "plan", ["0 18 * * *", "BST"])
        for step in [Duration.hours(4), .hours(24)] {
            clock.advance(by: step)
            await host.settle()
        }
        #expect(try await call(host, "hours") == .output(Payload("[12,12]")))
        try await host.stop()
    }
}
#endif
