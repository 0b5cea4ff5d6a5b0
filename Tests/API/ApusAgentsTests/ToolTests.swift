import Apus
import ApusAgents
import ApusClient
import ApusHTTP
import ApusTesting
import Synchronization
import Testing

@Suite("Tools", .timeLimit(.minutes(2)))
struct ToolTests {
    @Test("Each kind of failure becomes an error result, and leaves no effect")
    func toolFailuresBecomeErrorResults() async throws {
        var calls =
            ScriptedModel.Reply.call("weather", ["city": "Atlantis"]) + .call("weather", ["town": "Rome"])
        calls = calls + .call("note", ["value": "bad"]) + .call("refund", ["value": 13]) + .call("fly")
        let model = ScriptedModel(calls, .text("Sorry."))
        let effects = Effects()
        let node = try await TestNode(model: model) { $0.effects = effects }
        let exchange = try await node.ask("Go")
        let expected = [
            "no such city", "Invalid arguments: \"city\" is missing.", "bad note", "unlucky amount",
            "There is no tool named \"fly\". The available tools are: weather, note, refund.",
        ]
        #expect(exchange.toolUses.map(\.output) == expected)
        #expect(model.requests.last?.messages.last?.toolResults.allSatisfy(\.isError) == true)
        #expect(exchange.answer.status == .completed)
        #expect(try await node.chat.column("SELECT text FROM notes").isEmpty)
        #expect(effects.count("unpay") == 1)
    }

    @Test("A230: only the model reads a tool's unexpected error, and a service's response is withheld")
    func toolErrorsFollowTheRule() async throws {
        struct Outage: Error { var url: String = "postgres://secret" }
        struct Response: SummarizedError {
            var body: String = "private"
            var summary: String { "status 404" }
            var rejectionReason: String? { nil }
        }
        let errors: [any Error] = [
            Outage(), Response(), ActorError(.actorParked, "private"), ActorError("sold_out", "no seat"),
            ToolError("ask again"),
        ]
        let routes = ["step", "turn", "code", "branch"]
        let calls = routes.flatMap { route in
            errors.indices.map {
                ScriptedModel.Reply.call(route, ["value": RawJSON(parsing: "\($0)") ?? [:]])
            }
        }
        let model = ScriptedModel(calls.dropFirst().reduce(calls[0], +), .text("Sorry."))
        let node = try await TestNode(model: model) {
            $0.extraTools = [
                .step("step", "Fail") { (index: Int) -> Int in throw errors[index] },
                .turn("turn", "Fail") { (_, index: Int) -> Int in throw errors[index] },
                .workflow("code", "Fail") { (_, index: Int) -> Int in throw errors[index] },
                .workflow("branch", "Fail") { (scope, index: Int) -> Void in
                    try await scope.forEach("each", over: [index]) { branch, index in
                        try await branch.step("fail", retry: .never) { () -> Void in throw errors[index] }
                    }
                },
            ]
        }
        let visible = [
            "The tool failed.", "status 404", "parked: see the node's log for details", "sold_out: no seat",
            "ask again",
        ]
        #expect(try await node.ask("Go").toolUses.map(\.output) == routes.flatMap { _ in visible })
        let results = model.requests.last?.messages.last?.toolResults.map(\.content) ?? []
        #expect(results.count { $0.contains("postgres://secret") } == routes.count)
        #expect(!results.contains { $0.contains("private") })
    }

    @Test("Only the model reads the body of a 400 response, and never the URL")
    func modelReceivesRejectionReason() async throws {
        // A node rejects an input of the wrong type with status 400, and an unknown kind with 404.
        let service = try await TestNode(Shop())
        let send: @Sendable (String) async throws -> Void = { [url = service.url] kind in
            _ = try await HTTP.post("\(url)/v2/actors/\(kind)/a/actions/execute", json: 1)
        }
        let calls: ScriptedModel.Reply =
            .call("step", ["value": "support"]) + .call("flow", ["value": "support"])
            + .call("step", ["value": "unknown"])
        let model = ScriptedModel(calls, .text("Sorry."))
        var support = Support(model: model)
        support.extraTools = [
            .step("step", "Send") { (kind: String) -> Void in try await send(kind) },
            .workflow("flow", "Send") { (scope, kind: String) -> Void in
                try await scope.step("send") { try await send(kind) }
            },
        ]
        let node = try await TestNode(Shop(support: support), timeout: .seconds(60))
        let shown: [String?] = try await node.ask("Go").toolUses.map(\.output)
        let results: [String] = model.requests.last?.messages.last?.toolResults.map(\.content) ?? []
        #expect(results.map { $0.contains("validation_error") } == [true, true, false])
        #expect(results.allSatisfy { $0.hasPrefix("an HTTP request returned 40") })
        #expect(!results.contains { $0.contains(service.url) })
        #expect(!shown.contains { $0?.contains("validation_error") == true })
        await service.stop()
    }

    @Test("A230: a failed answer does not quote an unexpected error")
    func answerHidesUnexpectedError() async throws {
        struct Outage: Error { var url: String = "postgres://secret" }
        let node = try await TestNode(model: ScriptedModel(.text("Hello."))) {
            $0.extraTools = [.set("crm", list: { () -> Int in throw Outage() }, tools: { _ in [] })]
        }
        let id = try await node.chat.prompt("Go")
        try await node.advance(by: .minutes(1))
        let answer = try await node.exchange(id).answer
        #expect(answer.status == .failed && answer.error?.contains("secret") == false)
    }

    @Test("Calls run in parallel, and their results keep the order of the calls")
    func parallelResultsKeepOrder() async throws {
        let (arrivals, arrive) = AsyncStream<Void>.makeStream()
        let model = ScriptedModel(.call("meet", ["value": 1]) + .call("meet", ["value": 2]), .text("Met."))
        let node = try await TestNode(model: model) {
            $0.extraTools = [
                .step("meet", "") { (number: Int) -> Int in
                    if number == 1 { for await _ in arrivals { break } } else { arrive.yield() }
                    return number
                }
            ]
        }
        try await node.ask("Go")
        #expect(model.requests.last?.messages.last?.toolResults.map(\.content) == ["1", "2"])
    }

    @Test("A turn tool's SQL reaches the next system prompt")
    func toolSQLReachesSystemPrompt() async throws {
        let model = ScriptedModel(.call("note", ["value": "likes tea"]), .text("Noted."))
        try await TestNode(model: model).ask("Go")
        #expect(model.requests.map(\.system) == ["Help.", "Help.\n\nlikes tea"])
    }

    @Test("A workflow tool sleeps for days, and a stop compensates it", arguments: [false, true])
    func sleepingToolIsCompensatedOnStop(stops: Bool) async throws {
        let model = ScriptedModel(.call("refund", ["value": 7]), .text("Paid."))
        let effects = Effects()
        let node = try await TestNode(model: model) { $0.effects = effects }
        try await node.ask(Prompt("Go", id: "m"))
        try await node.advance(by: .days(2))
        if stops { #expect(try await node.chat.stop(nil) == ["m"]) }
        try await node.advance(by: .days(2))
        let exchange = try await node.exchange("m")
        #expect(exchange.answer.status == (stops ? .stopped : .completed))
        #expect([effects.count("pay"), effects.count("unpay")] == [1, stops ? 1 : 0])
    }

    @Test("Each call waits for its own decision, across hibernation")
    func eachCallAwaitsItsDecision() async throws {
        let calls = ScriptedModel.Reply.call("refund", ["value": 100]) + .call("refund", ["value": 200])
        let model = ScriptedModel(calls, .text("Done."))
        let effects = Effects()
        let node = try await TestNode(model: model) { $0.effects = effects }
        let ids = try await node.ask(Prompt("Go", id: "m")).toolUses.map(\.id)
        try await node.advance(by: .days(30))
        #expect(effects.count("pay") == 0)

        for _ in 0..<2 { try await node.chat.approve(Approval(id: ids[1], approved: true)) }
        #expect(try await node.exchange("m").toolUses.map(\.state) == [.awaitingApproval, .succeeded])
        try await node.chat.approve(Approval(id: ids[0], approved: false, reason: "too much"))
        let exchange = try await node.exchange("m")
        #expect(exchange.toolUses.first?.output?.hasSuffix("Reason: too much") == true)
        #expect(exchange.answer.status == .completed)
        #expect(effects.count("pay") == 1)

        for (id, code) in [
            (ids[0], "approval_closed"), ("call-9-9-9", "unknown_approval"), ("x", "unknown_approval"),
            // These IDs refer to an existing tool call, but their suffix is wrong or missing. IDs that were
            // issued before a restore look like this.
            (ids[0] + "0", "unknown_approval"), ("call-1-1-0", "unknown_approval"),
        ] {
            let error = await #expect(throws: ActorError.self) {
                try await node.chat.approve(Approval(id: id, approved: true))
            }
            #expect(error?.code == code)
        }
    }

    @Test("A rollback of the run does not compensate a call whose result is stored")
    func rollbackSkipsFinishedCall() async throws {
        let calls = ScriptedModel.Reply.call("refund", ["value": 1]) + .call("refund", ["value": 200])
        let effects = Effects()
        let node = try await TestNode(model: ScriptedModel(calls)) { $0.effects = effects }
        #expect(try await node.ask("Go").toolUses.map(\.state) == [.succeeded, .awaitingApproval])
        try await node.chat.steer(.cancel(rollback: true))
        try await node.settle()
        #expect([effects.count("pay"), effects.count("unpay")] == [1, 0])
    }

    @Test("Tool calls at the same position in a run share an idempotency key only if they are identical")
    func onlyIdenticalCallsShareKeys() async throws {
        let effects = Effects()
        for cents in [1, 2, 1] {
            let refund = ScriptedModel.Reply.call("refund", ["value": RawJSON(integerLiteral: cents)])
            let model = ScriptedModel(refund, .call("weather", ["city": "Rome"]), .text("Paid."))
            try await TestNode(model: model) { $0.effects = effects }.ask(Prompt("Go", id: "m"))
        }
        #expect([effects.count("pay"), effects.count("weather")] == [2, 1])
    }

    @Test("The idempotency key of a step tool does not depend on the number of model attempts")
    func modelAttemptsKeepKeys() async throws {
        let effects = Effects()
        for failures in 0..<3 {
            let attempts = Atomic<Int>(0)
            let model = ScriptedModel { request in
                if attempts.add(1, ordering: .relaxed).oldValue < failures {
                    throw ModelError(.unavailable, "overloaded")
                }
                return request.messages.count == 1 ? .call("weather", ["city": "Rome"]) : .text("Sunny.")
            }
            let node = try await TestNode(model: model) { $0.effects = effects }
            #expect(try await node.ask(Prompt("Go", id: "m")).toolUses.map(\.state) == [.succeeded])
        }
        #expect(effects.count("weather") == 1)
    }

    @Test("mayDecide rejects a caller's approval")
    func mayDecideRejectsApproval() async throws {
        let node = try await TestNode(model: ScriptedModel(.call("forbidden"))) {
            $0.extraTools = [.turn("forbidden", "", needsApproval: true) { (_, _: NoInput) in "ran" }]
        }
        let id = try #require(try await node.ask(Prompt("Go", id: "m")).toolUses.first?.id)
        let error = await #expect(throws: ActorError.self) {
            try await node.chat.approve(Approval(id: id, approved: true))
        }
        #expect(error?.code == "forbidden")
        #expect(try await node.exchange("m").toolUses.map(\.state) == [.awaitingApproval])
    }

    @Test("A tool set is listed once for each answer, and a duplicate name fails the answer")
    func toolSetIsListedOncePerAnswer() async throws {
        let names = Mutex(["extra", "weather"])
        let model = ScriptedModel(.call("extra", ["a": 1]), .text("Done."))
        let set = Tool<Support>.set("remote") {
            names.withLock { $0.removeFirst() }
        } tools: { name in
            [
                .step(ToolDefinition(name: name, description: "", inputSchema: ["type": "object"])) {
                    $0.arguments
                }
            ]
        }
        let node = try await TestNode(model: model) { $0.extraTools = [set] }
        #expect(try await node.ask("Go").toolUses.map(\.output) == [#"{"a":1}"#])
        #expect(try await node.ask("Again").answer.error == "two tools are named \"weather\"; rename one")
    }

    @Test("A huge result is truncated between characters")
    func hugeResultIsTruncated() async throws {
        let node = try await TestNode(model: ScriptedModel(.call("dump"), .text("Read."))) {
            $0.extraTools = [.step("dump", "") { (_: NoInput) in String(repeating: "€", count: 100_000) }]
        }
        let output = try await node.ask("Go").toolUses.first?.output
        #expect(output?.hasSuffix("€\n[truncated: 37857 more bytes]") == true)
    }
}
