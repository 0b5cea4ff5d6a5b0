import Apus
import ApusBase
import ApusClient
import ApusProtocol
import ApusTesting
import Foundation
import Testing

private struct Clerk: DurableActor {
    struct State: DurableState {
        var notes: [String] = []
        var polls = 0
        var isOpen = true
    }

    struct Actions: Declarations {
        let remind = Action<String, NoOutput> { turn, text in
            turn.state.notes.append("\(text) at \(Clerk.timeOfDay(turn.scheduledAt))")
        }
        let plan = Action<NoInput, [String]> { turn in
            [
                turn.schedule(after: .hours(2)) { $0.remind("tea") },
                turn.schedule(after: .hours(2)) { $0.remind("tea") },
                turn.schedule(at: turn.now + .hours(1), named: "call") { $0.remind("Ada") },
                turn.schedule(after: .hours(3), named: "call") { $0.remind("Grace") },
            ]
        }
        let cancel = Action<String, NoOutput> { turn, name in turn.cancelSchedule(name) }
        let report = Action<NoInput, NoOutput> { turn in
            turn.state.notes.append("report of \(Clerk.timeOfDay(turn.scheduledAt))")
            // An action may cancel or replace the schedule that triggered it.
            if turn.state.notes.count == 3 { turn.cancelSchedule("report") }
        }
        let everyNight = Action<String, NoOutput> { turn, zone in
            turn.schedule(cron: "30 2 * * *", timeZone: zone) { $0.report() }
        }
        let poll = AsyncAction<NoInput, Int> { context in
            try await context.turn { turn in
                turn.state.polls += 1
                return turn.state.polls
            }
        }
        let clear = AsyncAction<NoInput, NoOutput>(idempotent: true) { context in
            let polls = try await context.state.polls
            try await context.turn { $0.state.polls -= polls }
        }
        let watch = Action<NoInput, NoOutput> { turn in
            turn.schedule(every: .minutes(10)) { $0.poll() }
        }
        let fail = Action<NoInput, NoOutput> { _ in throw ActorError("broken", "out of ink") }
        let failSoon = Action<NoInput, NoOutput> { turn in turn.schedule(after: .seconds(5)) { $0.fail() } }
        let wrong = Action<String, NoOutput> { turn, text in
            turn.state.isOpen = false
            switch text {
            case "cron": turn.schedule(cron: "60 * * * *") { $0.report() }
            case "zone": turn.schedule(cron: "0 * * * *", timeZone: "Berlin") { $0.report() }
            case "often": turn.schedule(every: .milliseconds(10)) { $0.report() }
            case "twins":
                turn.schedule(every: .hours(1)) { $0.remind("a") }
                turn.schedule(every: .hours(1)) { $0.remind("b") }
            default:
                for number in 0...1_000 {
                    turn.schedule(after: .hours(1), named: "\(number)") { $0.report() }
                }
            }
        }
        let notes = Query<[String]> { $0.state.notes }
        let polls = Query<Int> { $0.state.polls }
        let isOpen = Query<Bool> { $0.state.isOpen }
    }

    /// Formats `time` in UTC without its year and seconds, such as "03-26T14:00".
    static func timeOfDay(_ time: Timestamp?) -> String {
        time.map { String(Date($0).formatted(.iso8601).dropFirst(5).prefix(11)) } ?? "no time"
    }
}

private struct Office: Registry { let clerk = Clerk() }

@Suite("Scheduled actions")
struct ScheduleTests {
    private func node(at time: String = "2027-03-26T12:00:00Z") async throws -> TestNode<Office> {
        try await TestNode(Office(), startingAt: try Date(time, strategy: .iso8601))
    }

    @Test("A50: each schedule fires once and on time despite crashes", .crashingAfterEachRecord)
    func firesExactlyOnce() async throws {
        let node = try await node()
        let clerk = node.client.clerk("a")
        let names = try await clerk.plan()
        #expect(Set(names).count == 3 && names[2...] == ["call", "call"])
        try await node.advance(by: .hours(1))
        // The second "call" schedule replaced the first.
        #expect(try await clerk.notes() == [])
        try await node.advance(by: .hours(1))
        #expect(try await clerk.notes() == ["tea at 03-26T14:00", "tea at 03-26T14:00"])
        try await clerk.cancel("call")
        try await node.advance(by: .days(1))
        #expect(try await clerk.notes().count == 2)
        await node.stop()
    }

    @Test("A50: a 02:30 schedule fires once a day across a DST change", .crashingAfterEachRecord)
    func nightlyScheduleFiresOnceAcrossDST() async throws {
        let node = try await node()
        let clerk = node.client.clerk("a")
        try await clerk.everyNight("Europe/Berlin")
        try await node.advance(by: .days(5))
        #expect(
            try await clerk.notes() == [
                "report of 03-27T01:30", "report of 03-28T01:00", "report of 03-29T00:30",
            ])
        await node.stop()
    }

    @Test("A50: an asynchronous action also commits once per firing", .crashingAfterEachRecord)
    func asyncActionCommitsOncePerFiring() async throws {
        let node = try await node()
        let clerk = node.client.clerk("a")
        try await clerk.watch()
        // Setting the same schedule again has no effect.
        try await node.advance(by: .minutes(5))
        try await clerk.watch()
        try await node.advance(by: .minutes(26))
        #expect(try await clerk.polls() == 3)
        try await clerk.clear()
        #expect(try await clerk.polls() == 0)
        await node.stop()
    }

    @Test("Firings are listed with their outcomes, and an operator can cancel a schedule")
    func firingsAreListedWithOutcomes() async throws {
        let node = try await node()
        let clerk = node.client.clerk("a")
        try await clerk.failSoon()
        try await clerk.watch()
        try await node.advance(by: .minutes(10))
        let reported = try await clerk.firings()
        #expect(reported.map(\.action) == ["poll", "fail"])
        #expect(reported.map(\.status) == ["completed", "failed"])
        #expect(reported.last?.reason?.contains("out of ink") == true)
        let schedules = try await clerk.schedules()
        #expect(schedules.map(\.name) == ["poll"])
        #expect(schedules.first?.expression == "every 600.0 seconds")
        let outcome = try await clerk.steer(.unschedule(name: "poll"), by: "ada")
        #expect(outcome.changed)
        #expect(try await !clerk.steer(.unschedule(name: "poll")).changed)
        try await node.advance(by: .hours(1))
        #expect(try await clerk.polls() == 1)
        #expect(try await clerk.schedules().isEmpty)
        await node.stop()
    }

    @Test(
        "An invalid schedule fails its turn without any changes",
        arguments: [
            ("cron", "\"60\" must be from 0 to 59"), ("zone", "unknown time zone \"Berlin\""),
            ("often", "at least one second"), ("twins", "give each schedule a name"),
            ("many", "at most 1000 schedules"),
        ])
    func invalidScheduleFailsItsTurn(_ mistake: String, _ reason: String) async throws {
        let node = try await node()
        let clerk = node.client.clerk("a")
        _ = try await clerk.notes()
        let error = await #expect(throws: ActorError.self) { try await clerk.wrong(mistake) }
        #expect(error?.group == "schedule")
        #expect(error?.message.contains(reason) == true, "\(error?.message ?? "")")
        #expect(try await clerk.isOpen())
        #expect(try await clerk.schedules().isEmpty)
        await node.stop()
    }
}
