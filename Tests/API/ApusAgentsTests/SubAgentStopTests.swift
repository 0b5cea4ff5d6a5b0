#if SYSTEM_TIER
import ApusAgents
import ApusClient
import ApusTesting
import TestTiers
import Testing

/// A model that calls the tool whose name is the first word of its prompt, with the rest as the task.
private func relayModel() -> ScriptedModel {
    ScriptedModel { request in
        guard let last = request.messages.last, last.role == .user else { return .text("Done.") }
        let words: [Substring] = last.text.split(separator: " ")
        let task: String = words.dropFirst().joined(separator: " ")
        if words[0] == "hello" { return .text("Hello.") }
        return .call(String(words[0]), ["task": .string(task)])
    }
}

private struct Job: Codable { var task: String }

private struct Agency: Registry {
    enum Leading {}
    enum Helping {}

    struct Chat<Role>: ChatAgent {
        var model: any ChatModel = ScriptedModel()
        var effects = Effects()
        var isBroken: Bool = false

        func onWake(_ turn: inout Turn<Self>) throws {
            if isBroken { throw ToolError("cannot wake") }
        }

        func run(_ workflow: inout Workflow<Self>) async throws {
            let tools: [Tool<Self>] = [
                .agent("local", "", model: model, tools: Agency.remoteTools()),
                .workflow("generate", "") { (scope, job: Job) -> String in
                    try await scope.delegate(job.task, model)
                },
                .workflow("child", "") { (scope, job: Job) -> String in
                    try await scope.start("start", \Agency.plain, "child", input: job.task, rollback: true)
                    return try await scope.awaitRun("wait", \Agency.plain, "child")
                },
                .workflow("book", "") { (scope, _: Job) -> Void in
                    try await scope.sleep("wait", for: .minutes(10))
                    try await scope.step("pay") { effects.perform("pay") }
                },
                .step("guarded", "", needsApproval: true) { (_: Job) -> Void in },
            ]
            try await workflow.chat(model: model, tools: tools + Agency.remoteTools())
        }
    }

    /// Calls `generate` in the form that its key names.
    struct Plain: DurableActor {
        typealias Input = String
        var model: any ChatModel = ScriptedModel()

        func run(_ workflow: inout Workflow<Self>) async throws -> String {
            let task: String = try workflow.requiredInput
            switch workflow.key.parts[0] {
            case "deadline":
                let answer: String? = try? await workflow.withDeadline("limit", in: .minutes(1)) {
                    try await $0.delegate(task, model)
                }
                return answer ?? "late"
            case "waits":
                let answer: String = try await workflow.delegate(task, model)
                try await workflow.sleep("wait", for: .days(1))
                return answer
            default: return try await workflow.delegate(task, model)
            }
        }
    }

    static func remoteTools<Kind: DurableActor>() -> [Tool<Kind>] {
        ["ann", "bob"].map { .agent($0, "", kind: \Agency.helper, key: $0) }
            + [.agent("new", "", kind: \Agency.helper)]
    }

    var chat = Chat<Leading>()
    var helper = Chat<Helping>()
    var plain = Plain()
}

extension Agency.Chat: SubAgent, _SubAgentKind where Role == Agency.Helping {}

extension Workflow {
    fileprivate mutating func delegate(_ task: String, _ model: any ChatModel) async throws -> String {
        try await generate("plan", model: model, messages: [.user(task)], tools: Agency.remoteTools()).output
    }
}

@Suite("The end of a delegated task", .systemTier, .timeLimit(.minutes(3)))
struct SubAgentStopTests {
    private let model: ScriptedModel = relayModel()
    private let effects = Effects()

    private func node() async throws -> TestNode<Agency> {
        let agency = Agency(
            chat: .init(model: model, effects: effects), helper: .init(model: model, effects: effects),
            plain: .init(model: model))
        return try await TestNode(agency, timeout: .seconds(60))
    }

    private func statuses(of key: String, in node: TestNode<Agency>) async throws -> [AnswerStatus] {
        try await node.client.helper(key).transcript(nil).map(\.answer.status)
    }

    @Test(
        "A stop reaches a sub-agent through every form of call",
        arguments: ["ann", "local ann", "generate ann", "child ann", "bob local ann"], [false, true])
    func stopReachesSubAgent(route: String, isPaused: Bool) async throws {
        let node = try await node()
        let chat = node.client.chat("lead")
        _ = try await chat.prompt(Prompt("\(route) book"))
        try await node.settle()
        node.crash()
        if isPaused { try await chat.steer(.pause(reason: "")) }
        _ = try await chat.stop(nil)
        // Only the chat's run can roll back its child.
        if isPaused, route == "child ann" { try await chat.steer(.resume) }
        try await node.advance(by: .minutes(20))
        #expect(try await statuses(of: "ann", in: node) == [.stopped])
        #expect(effects.count("pay") == 0)
        try await chat.steer(.resume)
        try await node.advance(by: .minutes(2))
        if ["ann", "local ann", "generate ann"].contains(route) {
            #expect(try await chat.usage().attempts == model.requests.count)
        }
        #expect(try await chat.request("hello", to: \.prompts).text == "Hello.")
    }

    @Test("A stop leaves a shared sub-agent's task for another caller", arguments: ["first", "second"])
    func stopSparesOtherCaller(stopped: String) async throws {
        let node = try await node()
        for key in ["first", "second"] {
            _ = try await node.client.chat(key).prompt("local ann book")
            try await node.settle()
        }
        _ = try await node.client.chat(stopped).stop(nil)
        try await node.advance(by: .minutes(30))
        #expect(effects.count("pay") == 1)
        let other = node.client.chat(stopped == "first" ? "second" : "first")
        #expect(try await other.transcript(nil).map(\.answer.status) == [.completed])
    }

    @Test("The rollback of a run stops the sub-agent of `generate`", arguments: [false, true])
    func rollbackStopsSubAgent(restarts: Bool) async throws {
        let node = try await node()
        let run = node.client.plain("run")
        try await run.create("new book")
        try await node.settle()
        node.crash()
        if restarts {
            try await run.steer(.restart(input: nil), options: .rollback, repeating: ["model", "ask"])
        } else {
            try await run.steer(.cancel(rollback: true))
        }
        try await node.advance(by: .minutes(20))
        #expect(effects.count("pay") == (restarts ? 1 : 0))
    }

    @Test("A command without a rollback names the running task", arguments: [false, true])
    func commandNamesRunningTask(restarts: Bool) async throws {
        let node = try await node()
        let run = node.client.plain("run")
        try await run.create("ann book")
        try await node.settle()
        let command: Steering.Command = restarts ? .restart(input: nil) : .cancel(rollback: false)
        let detail: String = try await run.steer(command, repeating: restarts ? ["model", "ask"] : []).detail
        let fate: String = restarts ? "rolled back first" : "become owed"
        #expect(detail.contains(#"\#(fate): "plan-calls-0/0/call/tool/ann/reserve""#))
    }

    @Test("A deadline stops the sub-agent, and does not wait for it", arguments: [false, true])
    func deadlineStopsSubAgent(isParked: Bool) async throws {
        let node = try await node()
        try await node.client.plain("deadline").create("ann book")
        try await node.settle()
        if isParked { try node.deploy(Agency(helper: .init(isBroken: true), plain: .init(model: model))) }
        try await node.advance(by: .minutes(20))
        #expect(try await node.client.plain("deadline").awaitRun() == "late")
        #expect(effects.count("pay") == 0)
    }

    @Test("An answered task leaves no pending rollback")
    func answeredTaskLeavesNoRollback() async throws {
        let node = try await node()
        let run = node.client.plain("waits")
        try await run.create("ann hello")
        try await node.settle()
        node.crash()
        #expect(try await node.history(of: run).contains("ann/settle"))
        #expect(try await !run.steer(.cancel(rollback: false)).detail.contains("not rolled back"))
    }

    @Test("A restart charges the usage of nested sub-agents", arguments: ["bob ann", "bob local ann"])
    func restartChargesNestedUsage(route: String) async throws {
        let node = try await node()
        let chat = node.client.chat("lead")
        _ = try await chat.prompt(Prompt("\(route) book"))
        try await node.settle()
        try await chat.steer(.restart(input: nil))
        try await node.advance(by: .minutes(5))
        #expect(try await chat.usage().attempts == model.requests.count)
    }

    @Test("The result of a failed sub-agent warns of effects", arguments: ["remote", "local"])
    func failureWarnsOfEffects(tool: String) async throws {
        let lead = ScriptedModel { request in
            guard request.messages.first == .user("Go") else {
                throw ModelError(.unauthorized, "no", status: 401)
            }
            let call: ScriptedModel.Reply = .call(tool == "remote" ? "ann" : tool, ["task": "book"])
            return request.messages.count == 1 ? call : .text("Sorry.")
        }
        let node = try await TestNode(
            Agency(chat: .init(model: lead), helper: .init(model: lead)), timeout: .seconds(60))
        _ = try await node.client.chat("lead").request("Go", to: \.prompts)
        let result = try #require(lead.requests.last?.messages.last?.toolResults.first)
        #expect(result.content.hasSuffix(". The call may have had an effect."))
    }

    @Test("Malformed arguments are not blamed on the output limit alone")
    func malformedArgumentsAreNamed() throws {
        let call = ToolCall(id: "a", name: "guarded", arguments: "{x", isTruncated: true)
        let error = #expect(throws: SchemaMismatch.self) { try TypedSchema(Job.self).decode(call) }
        #expect(error?.description.contains("malformed") == true)
    }

    @Test("The restart of a chat does not announce that its finished tools will be repeated")
    func restartDoesNotAnnounceRepetition() async throws {
        let model = ScriptedModel(.call("book", ["task": ""]), .call("guarded", ["task": ""]))
        let node = try await TestNode(Agency(chat: .init(model: model, effects: effects)))
        let chat = node.client.chat("lead")
        _ = try await chat.prompt("Go")
        try await node.advance(by: .minutes(20))
        let detail: String = try await chat.steer(.restart(input: nil), options: .rollback).detail
        try await node.advance(by: .minutes(20))
        #expect(effects.count("pay") == 1)
        #expect(!detail.contains("will be repeated"))
        #expect(!detail.contains("confirm a duplicate") && !detail.contains("may run again"), "\(detail)")
    }
}
#endif
