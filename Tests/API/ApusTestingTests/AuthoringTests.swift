import Apus
import ApusClient
import ApusProtocol
import ApusTesting
import ApusTransport
import Foundation
import Testing

/// A kind that uses dates throughout, written as a new user would write it.
private struct Appointment: DurableActor {
    struct Input: Codable, Sendable {
        var at: Date
        var guests = 1
    }
    struct State: DurableState {
        var at: Date?
        var confirmed: Timestamp?
        var guests = 0
        var hasEnded = false
    }
    struct Move: Codable, Sendable {
        var at: Date
        var by: UInt8
        var reasons: [Int]
    }
    struct Actions: Declarations {
        let at = Query<Date?> { $0.state.at }
        let confirm = Action<NoInput, Date> { turn in
            turn.state.confirmed = turn.now
            return Date(turn.now)
        }
        let forget = Action<NoInput, NoOutput> { $0.state.guests = 0 }
        let move = Action<Move, Date> { turn, move in
            turn.state.at = move.at
            return move.at
        }
        var computed: Query<Int> { Query { $0.state.guests } }
    }

    func onCreate(_ turn: inout Turn<Self>, input: Input?) throws {
        turn.state.at = input?.at
        turn.state.guests = input?.guests ?? 0
    }
    func run(_ workflow: inout Workflow<Self>) async throws {
        guard let at = workflow.latestState.at else { return }
        try await workflow.sleep("until", until: at)
        try await workflow.turn("end") { $0.state.hasEnded = true }
    }
}

private struct Practice: Registry { let appointment = Appointment() }

/// Kinds with misnamed or mistyped declarations, which prevent a start. They are not private, because
/// the check finds their methods by symbol lookup.
enum IgnoredDeclarations {
    struct Misnamed: DurableActor {
        struct Input: Codable, Sendable { var count = 0 }
        struct State: DurableState { var count = 0 }
        struct Query: Declarations { let count = ActorQuery<Misnamed, Int> { $0.state.count } }
        struct Queues: Declarations { var jobs: Queue<Int> { Queue() } }

        func onCreate(_ turn: inout Turn<Self>, input: Input) throws { turn.state.count = input.count }
        func run(workflow: inout Workflow<Self>) async throws {}
    }
    struct Right: DurableActor {
        func onCreate(_ turn: inout Turn<Self>, input: Int?) throws { try onCreate(&turn, input: input ?? 0) }
        func onCreate(_ turn: inout Turn<Self>, input: Int) throws {}
        func run(_ workflow: inout Workflow<Self>) async throws { try await run(workflow: &workflow) }
        func run(workflow: inout Workflow<Self>) async throws {}
    }
    struct Kinds: Registry {
        let misnamed = Misnamed()
        let right = Right()
    }
}

@Suite("Actor authoring")
struct AuthoringTests {
    private static let start = Date(timeIntervalSince1970: 1_800_000_000)

    @Test("Dates keep their full precision in inputs, state, results and events")
    func datesKeepFullPrecision() async throws {
        let node = try await TestNode(Practice(), startingAt: Self.start)
        let at = Self.start + 86_400.123_456_7
        let appointment = node.client.appointment("a")
        try await appointment.create(.init(at: at, guests: 3))
        #expect(try await appointment.at() == at)
        #expect(try await appointment.confirm() == Self.start)
        #expect(try await appointment.snapshot().state.confirmed == Timestamp(Self.start))
        try await node.advance(by: .days(1))
        #expect(try await appointment.snapshot().state.hasEnded == false)
        try await node.advance(by: .seconds(1))
        #expect(try await appointment.snapshot().state.hasEnded)
        #expect(try await appointment.snapshot().state.guests == 3)
        try await appointment.forget()
        #expect(try await appointment.snapshot().state.guests == 0)
        await node.stop()
    }

    @Test(
        "A timestamp round-trips through Date and JSON",
        arguments: [
            0, 1, 999_999, 1_800_000_000_123_456, 4_102_444_800_000_001, 9_007_199_254_740_993,
            9_500_000_000_000_003,
            .max,
        ] as [UInt64])
    func timestampRoundTrips(micros: UInt64) throws {
        let time = Timestamp(rawValue: micros)
        if micros < 9_007_199_254_740_992 { #expect(Timestamp(Date(time)) == time) }
        #expect(try JSONDecoder().decode([Timestamp].self, from: try JSONEncoder().encode([time])) == [time])
    }

    @Test("Out-of-range conversions between Date and Timestamp do not trap")
    func outOfRangeTimesDoNotTrap() {
        #expect(Timestamp(.distantPast).rawValue == 0)
        #expect(Timestamp(Date(timeIntervalSince1970: .infinity)) == .distantFuture)
        #expect(Timestamp(Date(timeIntervalSince1970: .nan)).rawValue == 0)
        #expect(Date(Timestamp.distantFuture) > .distantFuture)
    }

    @Test(
        "A validation error names the field, the expected type and the actual value",
        arguments: [
            (#"{"at":"2026-07-01T09:00:00+02:00","by":1,"reasons":[]}"#, nil),
            (
                #"{"at":"tomorrow","by":1,"reasons":[]}"#,
                #"the field "at" cannot be decoded: "tomorrow" is not a valid date"#
            ),
            (#"{"at":0,"by":1.5,"reasons":[]}"#, #"the field "by" must be an integer, not 1.5"#),
            (
                #"{"at":0,"by":300,"reasons":[]}"#,
                #"the field "by" must be an integer from 0 to 255, not 300"#
            ),
            (#"{"at":0,"by":null,"reasons":[]}"#, #"the field "by" must be an integer, not null"#),
            (
                #"{"at":0,"by":1,"reasons":[1,"two"]}"#,
                #"the field "reasons.[1]" must be an integer, not "two""#
            ),
            (#"{"at":0,"by":1,"reasons":{}}"#, #"the field "reasons" must be an array, not {}"#),
            (#"{"at":0,"By":1,"reasons":[]}"#, #"the field "by" is missing; is "By" a misspelling?"#),
            (#"[]"#, "the value must be an object, not []"),
        ] as [(String, String?)])
    func validationErrorNamesField(input: String, sentence: String?) async throws {
        let node = try await TestNode(Practice())
        let appointment = node.client.appointment("a")
        var said: String?
        do throws(ClientError) {
            _ = try await node.client.connection.call(
                appointment.address, "move", Payload(Array(input.utf8)))
        } catch {
            if case .actor(let refusal) = error { said = refusal.message }
        }
        #expect(sentence.map { said?.hasPrefix($0) == true } ?? (said == nil), "\(said ?? "")")
        await node.stop()
    }

    @Test("Ignored declarations produce messages that show the fix")
    func ignoredDeclarationsProduceWarnings() throws {
        #expect(try RegistryReader.kinds(of: Practice()).flatMap(\.nearMisses).map(\.message) == [])
        let diagnostics = try RegistryReader.kinds(of: IgnoredDeclarations.Kinds()).flatMap(\.nearMisses).map(
            \.message)
        #expect(
            diagnostics == [
                "misnamed: `struct Query: Declarations` would be ignored; "
                    + "rename it to `struct Actions: Declarations`",
                "misnamed: `onCreate` has the wrong signature and would never be called; write "
                    + "`func onCreate(_ turn: inout Turn<Self>, input: Input?) throws`",
                "misnamed: `run` has the wrong signature and would never be called; write "
                    + "`func run(_ workflow: inout Workflow<Self>) async throws`",
                "misnamed: Queues has no declarations; declare each as a stored property: `let name = …`",
            ])
    }

    @Test("An invalid key or a computed declaration fails the call instead of trapping")
    func invalidCallsDoNotTrap() async throws {
        let node = try await TestNode(Practice())
        let long = node.client.appointment(String(repeating: "x", count: 200))
        let error = await #expect(throws: ActorError.self) { try await long.create() }
        #expect(error?.message == "part 0 of the key is 200 bytes long, but the limit is 128")
        await #expect(throws: ActorError.self) { try await long.confirm() }
        let computed = await #expect(throws: ActorError.self) {
            try await node.client.appointment("a").computed()
        }
        #expect(computed?.message.contains("computed property: write `let name = …`") == true)
        await node.stop()
    }
}
