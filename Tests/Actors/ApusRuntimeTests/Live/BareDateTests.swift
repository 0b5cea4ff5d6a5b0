import Apus
import ApusBase
import ApusProtocol
import ApusRuntime
import Foundation
import Synchronization
import TestSupport
import Testing

@testable import WorkflowTrials

/// With `Double`, it writes the unmarked dates of earlier releases.
private struct DatedDiary<Day: Codable & Sendable>: DurableActor {
    struct State: DurableState { var days: [Day] = [] }
    struct Queues: Declarations {
        let days = Queue<Day>(deadLetter: "failed")
        let failed = Queue<Day>()
    }
    struct Actions: Declarations {
        let add = Action<Day, NoOutput> { turn, day in turn.state.days.append(day) }
        let addSlowly = AsyncAction<Day, NoOutput> { context, day in
            try await context.turn { $0.state.days.append(day) }
        }
        let echo = QueryWithInput<Day, Day> { _, day in day }
        let count = Query<Int> { $0.state.days.count }
        let plan = Action<Day, NoOutput> { turn, day in
            turn.schedule(after: .seconds(10)) { $0.add(day) }
            turn.schedule(after: .seconds(10)) { $0.addSlowly(day) }
        }
    }

    func onCreate(_ turn: inout Turn<Self>, input: Day?) {}
    func onConnect(_ turn: inout Turn<Self>, _ connection: inout ActorConnection<Self>, parameters: Day) {}

    func run(_ workflow: inout Workflow<Self>) async throws {
        try await workflow.sleep("pause", for: .seconds(10))
        let message = try await workflow.next("day", from: \.days)
        try await workflow.turn("add") { $0.state.days.append(message.body) }
    }
}

private struct DiaryShelf<Day: Codable & Sendable>: Registry { let diary = DatedDiary<Day>() }

/// Its view of the diary's types sends bare numbers to a diary of dates.
private struct Clerk: DurableActor {
    struct Actions: Declarations {
        let forward = Action<Double, NoOutput> { turn, day in
            turn.call(\DiaryShelf<Double>.diary, "called") { $0.add(day) }
            turn.call(\DiaryShelf<Double>.diary, "called") { $0.addSlowly(day) }
            turn.send(day, to: \.days, of: \DiaryShelf<Double>.diary, "sent")
        }
    }
}

private struct Office: Registry {
    let diary = DatedDiary<Date>()
    let clerk = Clerk()
}

@Suite("Dates that are bare numbers")
struct BareDateTests {
    private static let bare: Payload = Payload("1798761600")

    private static func operations(with date: Payload) -> [ActorRequest.Operation] {
        [
            .action("add", input: date), .action("addSlowly", input: date), .action("echo", input: date),
            .send(queue: "days", body: date),
        ]
    }

    private func expectRejection(of operation: ActorRequest.Operation, on node: SteppedNode) {
        let error = #expect(throws: ActorError.self) { try node.perform(operation, on: "diary/a") }
        #expect(error?.message.contains("a bare number is ambiguous") == true, "\(operation)")
    }

    private func count(of path: String, on node: SteppedNode) throws -> Int? {
        guard case .output(let count) = try node.perform(.action("count", input: .null), on: path) else {
            return nil
        }
        return Int(count.text)
    }

    @Test("A request with such a date creates no actor")
    func requestCreatesNoActor() throws {
        let node = try SteppedNode(DiaryShelf<Date>())
        let creations: [ActorRequest.Operation] = [.create(input: Self.bare), .getOrCreate(input: Self.bare)]
        for operation in Self.operations(with: Self.bare) + creations {
            expectRejection(of: operation, on: node)
        }
        #expect(throws: ActorError.self) { try node.describe("diary/a") }
    }

    @Test("An actor rejects such a date in requests and commands, and accepts text and the marker")
    func actorRejectsBareNumber() throws {
        let node = try SteppedNode(DiaryShelf<Date>())
        for date in [#""2027-01-01T00:00:00Z""#, "804589200E+000"] {
            for operation in Self.operations(with: Payload(date)) {
                try node.perform(operation, on: "diary/a")
            }
        }
        let restart = ActorRequest.Operation.steer(Steering(.restart(input: Self.bare), by: "ada"))
        let redelivery = ActorRequest.Operation.steer(
            .redeliver(queue: "failed", message: 1, json: Self.bare))
        for operation in Self.operations(with: Self.bare) + [restart, redelivery] {
            expectRejection(of: operation, on: node)
        }
        #expect(try count(of: "diary/a", on: node) == 4)
    }

    @Test("Such a date is rejected in the parameters of a connection", arguments: [false, true])
    func connectionIsRejected(exists: Bool) throws {
        let node = try SteppedNode(DiaryShelf<Date>())
        if exists { try node.perform(.create(input: nil), on: "diary/a") }
        let input = Payload(#"{"number":0,"parameters":\#(Self.bare.text)}"#)
        var request = ActorRequest(
            target: try #require(ActorAddress(path: "diary/a")),
            operation: .connection(ConnectionRequest(.connect, input)))
        request.context = RequestContext(connection: ConnectionID(rawValue: 1))
        request.stream = ReplyChannel(StreamStart(credit: 1 << 30, position: nil)) { _ in }
        let errors = Mutex<[String]>([])
        node.host.submit(request) { result in
            if case .failure(let error) = result { errors.withLock { $0.append(error.message) } }
        }
        try node.run()
        #expect(errors.withLock { $0.joined() }.contains("a bare number is ambiguous"))
    }

    @Test("Such a date is rejected in the values of a worker, and in an operator's result of a step")
    func resultsAreRejected() async throws {
        _ = try await runLive { workflow, _ in
            try await workflow.step(
                "date", on: RemoteTask<String, Date>("render"), input: "a",
                progress: DurableStream<Date>("progress"), retry: .never)
        } _: { node in
            try await node.create()
            let (_, job, _) = try await node.take(as: "w")
            let progress = try await node.send("beat", job, #""values":[5],"offset":0"#)
            #expect(progress.text == "actor.validation_error")
            let code = try await node.errorCode("lab", "a", .steer(.completeStep("date", json: Self.bare)))
            #expect(code == "actor.validation_error")
            try await node.send("finish", job, #""output":5"#)
            try await node.expect("a", "failed")
            #expect(try await node.history("lab", "a").contains("a bare number is ambiguous"))
            return true
        }
    }

    @Test("Stored state, messages and inputs of schedules still decode")
    func storedValuesDecode() throws {
        let node = try SteppedNode(DiaryShelf<Double>())
        try node.perform(.create(input: Self.bare), on: "diary/a")
        for action in ["add", "plan"] { try node.perform(.action(action, input: Self.bare), on: "diary/a") }
        try node.send(Self.bare.text, to: "days", of: "diary/a")
        try node.deploy(DiaryShelf<Date>())
        try node.run(for: .seconds(20))
        #expect(try count(of: "diary/a", on: node) == 4)
    }

    @Test("Calls and messages from an actor still decode")
    func valuesOfActorsDecode() throws {
        let node = try SteppedNode(Office())
        try node.perform(.action("forward", input: Self.bare), on: "clerk/a")
        try node.run(for: .seconds(20))
        #expect(try count(of: "diary/called", on: node) == 2)
        #expect(try count(of: "diary/sent", on: node) == 1)
    }
}
