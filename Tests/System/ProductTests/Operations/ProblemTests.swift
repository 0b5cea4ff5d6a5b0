import Apus
import ApusBase
import ApusProtocol
import Foundation
import NIOHTTP1
import Testing

@testable import ApusRuntime

private struct Office: Registry {
    struct LedgerClosed: Error {}

    /// Its schedules fail until `repair` is called, and its run reads no mail.
    struct Job: DurableActor {
        struct State: DurableState {
            var isRepaired: Bool = false
            var bills: Int = 0
        }
        struct Queues: Declarations { let mail = Queue<Int>(capacity: 1) }
        struct Actions: Declarations {
            let repair = Action<NoInput, NoOutput> { turn in turn.state.isRepaired = true }
            let bill = AsyncAction<NoInput, NoOutput> { context in
                guard try await context.state.isRepaired else { throw LedgerClosed() }
                try await context.turn { $0.state.bills += 1 }
            }
        }

        func onCreate(_ turn: inout Turn<Self>, input: NoInput?) {
            turn.schedule(after: .seconds(30), named: "first") { $0.bill() }
        }

        func onWake(_ turn: inout Turn<Self>) {
            turn.cancelSchedule("bill")
            turn.schedule(every: .seconds(60), named: "bill") { $0.bill() }
        }

        func run(_ workflow: inout Workflow<Self>) async throws {
            try await workflow.sleep("idle", for: .days(9))
        }
    }

    struct Order: DurableActor {
        func run(_ workflow: inout Workflow<Self>) async throws {
            let retries: Int = workflow.key.description == "failed" ? 0 : 5
            let policy = RetryPolicy(retries: retries, initial: .days(1), cap: .days(1))
            try await workflow.step("charge", retry: policy) { throw LedgerClosed() }
        }
    }

    let job: Job = Job()
    let order: Order = Order()
}

@Suite("Problems in a cluster", .timeLimit(.minutes(5)))
struct ProblemTests {
    @Test("Problems and pauses outlast hibernation and failover, and the suggested commands resolve them")
    func problemsAreFoundAndResolved() async throws {
        let deployment = try Deployment(nodes: 3, idleTimeout: .seconds(1))
        deployment.registry = Office()
        do {
            try await deployment.bootstrap()
            try await deployment.settle()
            let world = World(deployment, isReference: false)
            try await causeProblems(world)
            try await checkAccess(world)
            try await resolveProblems(world)
            try await checkMistakes(world)
        } catch { Issue.record(error) }
        await deployment.remove()
    }

    private func problems(
        _ world: World, token: String = Deployment.operatorToken
    ) async throws -> [ProblemsDocument.Problem] {
        let response = try await world.get("/v2/problems", token: token)
        return try JSONDecoder().decode(ProblemsDocument.self, from: Data("\(response.body)".utf8)).problems
    }

    private func causeProblems(_ world: World) async throws {
        for actor in ["job/a", "order/failed", "order/retrying"] {
            _ = try await world.send(.PUT, "/actors/\(actor)")
        }
        _ = try await world.send(.POST, "/actors/job/a/queues/mail", #"{"body":1}"#)
        let preview = try await world.send(
            .POST, "/actors/job/a/unschedule", #"{"schedule":"bill","preview":true}"#)
        #expect("\(preview)".contains("schedules pause"))
        try await world.deployment.settle()
        try await world.deployment.advance(by: .seconds(70))
        let found = try await problems(world)
        try #require(found.map(\.reason) == ["failed", "failedSchedule", "fullQueue", "retrying"])
        #expect(found[1].message?.contains("LedgerClosed") == true)
        var metrics: [NodeMetric] = []
        for host in world.deployment.hosts { metrics += await host.metrics() }
        let measured = metrics.filter { $0.name == "apus_problems" }.compactMap(\.labels.last?.value)
        #expect(measured.sorted() == found.map(\.reason))
        for problem in found {
            let listed = try await world.get("/actors/count?" + #require(problem.filter))
            #expect(listed.body["count"]?.integer == 1)
        }
        try await checkSummaries(world)
    }

    /// Checks that lists, descriptions and the remedies of each actor agree with the list of problems.
    private func checkSummaries(_ world: World) async throws {
        let found = try await problems(world)
        let listed = try await world.get("/actors?sort=created&fields=problems").body["actors"]?.array ?? []
        #expect(listed.count == 3)
        for row in listed {
            let address = "\(row["kind"]?.string ?? "")/\(row["key"]?.array?.first?.string ?? "")"
            let own = found.filter { $0.example == address }
            #expect((row["problems"]?.array ?? []).map { $0["reason"]?.string } == own.map(\.reason))
            #expect(try await world.get("/actors/\(address)").body["problems"] == row["problems"])
            let response = try await world.get("/v2/problems/actor?address=\(address)")
            let advised = try JSONDecoder().decode(
                ActorProblem.List.self, from: Data("\(response.body)".utf8))
            #expect(advised.problems.map(\.remedies) == own.map(\.remedies))
            #expect(advised.problems.map(\.message) == own.map(\.message))
        }
    }

    private func checkAccess(_ world: World) async throws {
        let reader = try await world.createToken(#"{"may":["read"],"kinds":["order"],"keys":["failed"]}"#)
        #expect(try await problems(world, token: reader.secret).map(\.example) == ["order/failed"])
        for (address, status) in [
            ("order/failed", 200), ("order/retrying", 403), ("job/a", 403), ("job", 400),
        ] {
            let response = try await world.get("/v2/problems/actor?address=\(address)", token: reader.secret)
            #expect(response.status == status)
        }
        #expect(try await world.get("/v2/problems/actor?address=order/absent").status == 404)
        let user = try await world.createToken(#"{"may":["call","follow"]}"#)
        #expect(try await world.get("/v2/problems?kind=job", token: user.secret).status == 403)
        #expect(try await world.get("/actors/job/a", token: user.secret).body["problems"] == nil)
        let call = try await world.send(.POST, "/actors/job/a/actions/bill", token: user.secret)
        #expect(call.status == 500)
        #expect(!"\(call)".contains("LedgerClosed"))
    }

    /// Runs a command on a hibernated actor, and returns the number of bills afterwards.
    private func bills(after arguments: [String], _ world: World) async throws -> Int? {
        try await world.deployment.advance(by: .seconds(5))
        #expect(try await world.get("/actors/job/a").body["awake"]?.boolean == false)
        try await world.runCLI(arguments, port: world.deployment.ports.first)
        try await world.deployment.settle()
        try await world.deployment.advance(by: .seconds(60))
        return try await world.get("/actors/job/a").body["state"]?["bills"]?.integer
    }

    private func resolveProblems(_ world: World) async throws {
        let deployment: Deployment = world.deployment
        let found = try await problems(world)
        _ = try await world.send(.POST, "/actors/job/a/actions/repair")
        #expect(try await bills(after: found[1].remedies[1].arguments + ["--reason", "outage"], world) == 0)
        for node in deployment.nodes {
            try await deployment.awaitReplicas()
            await deployment.crash([node])
            try await deployment.settle()
            #expect(try await problems(world).map(\.example) == found.map(\.example))
            try await checkSummaries(world)
            try await deployment.start([node])
            try await deployment.settle()
        }
        #expect(try await bills(after: found[1].remedies[0].arguments, world) == 1)
        let job: JSONValue = try await world.get("/actors/job/a").body
        #expect(job["schedules"]?.array?.first?["paused"]?["reason"]?.string == "outage")
        #expect(job["failedSchedules"]?.array?.first?["schedule"]?.string == "first")
        #expect(try await bills(after: problems(world)[1].remedies[0].arguments, world) == 2)
        #expect(try await bills(after: ["schedules", "resume", "job/a", "--name", "bill"], world) == 3)
        try await world.runCLI(found[2].remedies[1].arguments + ["--yes"], port: deployment.ports.first)
        #expect(try await problems(world).map(\.reason) == ["failed", "retrying"])
        let closing: Remedy = try #require(found[0].remedies.last)
        try await world.runCLI(closing.arguments, port: deployment.ports.first)
        try await deployment.settle()
        #expect(try await problems(world).map(\.reason) == ["retrying"])
        for query in ["status=failed&error=LedgerClosed", "status=failed&failing=false"] {
            #expect(try await world.get("/actors/count?" + query).body["count"]?.integer == 1)
        }
    }

    private func checkMistakes(_ world: World) async throws {
        let misspelled = try await world.send(.POST, "/actors/job/a/pause-schedule", #"{"schedule":"bills"}"#)
        #expect(misspelled.body["error"]?["message"]?.string?.hasSuffix(#"did you mean "bill"?"#) == true)
        #expect(try await "\(world.send(.POST, "/actors/job/a/repair"))".contains("/actions/NAME"))
        for (key, warns) in [("a/state", true), ("a/", true), ("a/b", false)] {
            let created = try await world.send(.PUT, "/actors/job/\(key)")
            #expect(created.status == 201)
            #expect((created.body["warnings"] != nil) == warns)
        }
    }
}
