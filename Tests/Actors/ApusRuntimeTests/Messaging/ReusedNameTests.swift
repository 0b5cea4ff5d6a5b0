import Apus
import ApusBase
import ApusProtocol
import ApusTesting
import Testing

@testable import WorkflowTrials

private struct Parcel: DurableActor {
    typealias Input = Set<String>

    func run(_ workflow: inout Workflow<Self>) async throws -> Int { try workflow.requiredInput.count }
}

/// Starts the same parcel for each order, and watches feeds with unnamed schedules.
private struct Dispatcher: DurableActor {
    struct State: DurableState {
        var outcomes: [String] = []
        var polled: Set<String> = []
    }
    struct Queues: Declarations { let orders: Queue<[String]> = Queue() }
    struct Actions: Declarations {
        let poll: Action<String, NoOutput> = Action { turn, feed in turn.state.polled.insert(feed) }
        let watch: Action<String, NoOutput> = Action { turn, feed in
            turn.schedule(every: .minutes(1)) { $0.poll(feed) }
        }
        let switchTo: Action<String, NoOutput> = Action { turn, feed in
            turn.cancelSchedule("poll")
            turn.schedule(cron: "* * * * *") { $0.poll(feed) }
        }
    }

    func onWake(_ turn: inout Turn<Self>) {
        guard turn.key.parts[0] == "declaring" else { return }
        let feed: String = "feed \(turn.state.polled.count)"
        turn.schedule(every: .minutes(1)) { $0.poll(feed) }
    }

    func run(_ workflow: inout Workflow<Self>) async throws {
        try await workflow.consume("orders", from: \.orders) { scope, order in
            let outcome: String
            do {
                let items: Set<String>? = order.body.isEmpty ? nil : Set(order.body)
                try await scope.start("start", \Shipping.parcel, "p", input: items)
                outcome = "\(try await scope.awaitRun("end", \Shipping.parcel, "p"))"
            } catch let error as ActorError {
                try await scope.turn("reject") { $0.state.outcomes.append(error.code) }
                return
            }
            try await scope.turn("note") { $0.state.outcomes.append(outcome) }
        }
    }
}

private struct Shipping: Registry {
    let parcel: Parcel = Parcel()
    let dispatcher: Dispatcher = Dispatcher()
}

@Suite("Other work under an existing name")
struct ReusedNameTests {
    private static let path: String = "dispatcher/a"
    private let node: SteppedNode

    init() throws { node = try SteppedNode(Shipping()) }

    private func outcomes(of orders: String...) throws -> String? {
        for order in orders { try node.send(order, to: "orders", of: Self.path) }
        try node.run(for: .seconds(10))
        return try node.json("state", "outcomes", of: Self.path)
    }

    @Test("`start` throws for another input, and accepts an equal or omitted one")
    func startComparesInputs() throws {
        let found: String? = try outcomes(of: #"["a","b"]"#, #"["b","a"]"#, "[]", #"["c"]"#)
        #expect(found == #"["2","2","2","duplicate_key"]"#)
    }

    @Test("`start` compares the values of inputs, not their JSON")
    func startIgnoresEncoding() throws {
        try node.perform(.getOrCreate(input: Payload(#"["b", "a", "b"]"#)), on: "parcel/p")
        #expect(try outcomes(of: #"["a","b"]"#) == #"["2"]"#)
    }

    @Test("`start` with an input throws for an actor that has none")
    func startRejectsActorWithoutInput() throws {
        try node.perform(.getOrCreate(input: nil), on: "parcel/p")
        #expect(try outcomes(of: #"["a"]"#) == #"["duplicate_key"]"#)
    }

    @Test("An unnamed repeating schedule replaces none with another input, unless the turn cancels it")
    func unnamedScheduleKeepsOtherInput() throws {
        for _ in 0..<2 { try node.call("watch", #""news""#, on: Self.path) }
        let error = #expect(throws: ActorError.self) { try node.call("watch", #""sport""#, on: Self.path) }
        #expect(error?.is(.scheduleUnnamed) == true)
        try node.run(for: .minutes(3))
        #expect(try node.json("state", "polled", of: Self.path) == #"["news"]"#)
        try node.call("switchTo", #""sport""#, on: Self.path)
        try node.run(for: .minutes(3))
        #expect(try node.json("state", "polled", of: Self.path)?.contains("sport") == true)
    }

    @Test("`onWake` can change the input of an unnamed schedule")
    func wakeHookReplacesInput() throws {
        try node.perform(.getOrCreate(input: nil), on: "dispatcher/declaring")
        try node.run(for: .seconds(61))
        node.restart()
        try node.run(for: .minutes(3))
        #expect(try node.json("state", "polled", of: "dispatcher/declaring")?.contains("feed 1") == true)
    }
}
