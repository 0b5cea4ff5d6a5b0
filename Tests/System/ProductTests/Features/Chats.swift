import Apus
import ApusAgents
import ApusCLI
import Foundation
import NIOHTTP1

/// A chat agent whose prompts are numbers. It passes each number to a tool, which requires approval if the
/// number is odd.
struct Helpdesk: ChatAgent {
    struct State: DurableState {
        /// The arguments of the tool calls that have run.
        var notes: [Int] = []
        /// The ID of each prompt for which `onAnswer` was called, in order.
        var answered: [Int] = []
        /// The arguments of each call for which `onApprovalRequest` was called, in order.
        var announced: [String] = []
    }

    /// A way in which the fake model misbehaves. A prompt whose text is the case's name triggers it.
    enum Fault: String, Codable, CaseIterable { case rejects, refuses, truncates, invents, poisons }

    private struct Note: Codable, Sendable { var value: Int }

    private struct Model: ChatModel {
        func respond(to request: ModelRequest, onDelta: ModelDeltaHandler) async throws -> ModelResponse {
            if request.messages.contains(where: { $0.text.hasPrefix(Fault.rejects.rawValue) }) {
                throw ModelError(.invalidRequest, "filtered", status: 400)
            }
            if request.messages.last?.text == Fault.poisons.rawValue {
                return ModelResponse(message: .assistant(Fault.rejects.rawValue), finishReason: .stop)
            }
            if let fault = Fault(rawValue: request.messages.last?.text ?? "") {
                let call = ToolCall(
                    id: "1", name: fault == .invents ? "fly" : "note", arguments: #"{"value":0}"#)
                return ModelResponse(
                    message: ChatMessage(role: .assistant, parts: [.toolCall(call)]),
                    finishReason: fault == .refuses
                        ? .contentFilter : fault == .truncates ? .length : .toolCalls)
            }
            guard let number = Int(request.messages.last?.text ?? "") else {
                return ModelResponse(message: .assistant("done"), finishReason: .stop)
            }
            let call = ToolCall(id: "1", name: "note", arguments: #"{"value":\#(number)}"#)
            return ModelResponse(
                message: ChatMessage(role: .assistant, parts: [.toolCall(call)]), finishReason: .toolCalls)
        }
    }

    func onApprovalRequest(_ turn: inout Turn<Self>, _ use: ToolUse) {
        turn.state.announced.append(use.arguments)
    }

    func mayDecide(on use: ToolUse, caller: RequestContext?) -> Bool {
        use.askedBy == "operator" && use.chatKey == ["h"]
    }

    func run(_ workflow: inout Workflow<Self>) async throws {
        let note = Tool<Self>.turn("note", "", needsApproval: .when { !$0.value.isMultiple(of: 2) }) {
            (turn: inout Turn<Self>, note: Note, origin: PromptOrigin) -> Void in
            guard origin.caller?.name == "operator" else { throw ToolError("the caller is unknown") }
            turn.state.notes.append(note.value)
        }
        try await workflow.chat(
            model: Model(), tools: [note],
            onAnswer: { turn, answer in turn.state.answered.append(Int(answer.id) ?? -1) })
    }
}

/// Tests a chat agent: sending prompts, approving tool calls, stopping answers, and restarting or destroying
/// the chat.
struct Chats: Feature {
    enum Operation: Codable {
        case prompt(Int)
        /// Sends a prompt with the given number, which interrupts all unfinished answers.
        case interrupt(Int)
        case faultyPrompt(Int, Helpdesk.Fault)
        /// Verifies that a stop followed by a new prompt gets an answer.
        case stopAndAsk
        case repeatLastPrompt, deleteFirst, approve, deny, stop, restart, destroy, readTranscript
    }

    private static let path = "/actors/helpdesk/h"

    private var prompts: [(number: Int, status: AnswerStatus)] = []
    private var faults: [Int: Helpdesk.Fault] = [:]
    private var expectedState = Helpdesk.State()

    /// The index of the answer that waits for approval.
    private var waitingIndex: Int? { prompts.firstIndex { $0.status == .running } }

    static var targets: [String] { [ActorKeys.deployment] }
    static var closingOperations: [Operation] { [.approve, .stopAndAsk, .readTranscript] }

    static func randomOperation(_ dice: inout Dice) -> Operation {
        let id = dice.nextID()
        let fault = dice.pick(Helpdesk.Fault.allCases)
        if dice.oneIn(20) { return .destroy }
        return dice.pick([
            .prompt(2 * id), .prompt(2 * id + 1), .prompt(2 * id + 1), .interrupt(2 * id), .repeatLastPrompt,
            .approve, .approve, .deny, .stop, .restart, .readTranscript, .deleteFirst, .stopAndAsk,
            .faultyPrompt(2 * id, fault), .faultyPrompt(2 * id, fault),
        ])
    }

    mutating func perform(_ operation: Operation, on actor: TestActor) async throws {
        let world = actor.world
        switch operation {
        case .prompt(let number):
            try await post("actions/prompt", #"{"content":"\#(text(number))","id":"\#(number)"}"#, world)
            prompts.append((number, .queued))
        case .interrupt(let number):
            try await post(
                "actions/prompt", #"{"content":"\#(number)","id":"\#(number)","whenBusy":"interrupt"}"#, world
            )
            stopAnswers()
            prompts.append((number, .queued))
        case .faultyPrompt(let number, let fault):
            faults[number] = fault
            try await perform(.prompt(number), on: actor)
        case _ where prompts.isEmpty: return
        case .stopAndAsk:
            try await perform(.stop, on: actor)
            try await perform(.prompt(-2 * (expectedState.answered.count + 1)), on: actor)
        case .deleteFirst:
            try await post("actions/deleteExchange", #""\#(prompts[0].number)""#, world)
            if waitingIndex == 0 { expectedState.answered.append(prompts[0].number) }
            prompts.removeFirst()
        case .repeatLastPrompt:
            let number = prompts[prompts.count - 1].number
            try await post("actions/prompt", #"{"content":"\#(text(number))","id":"\#(number)"}"#, world)
        case .approve: try await decide(isApproved: true, world)
        case .deny: try await decide(isApproved: false, world)
        case .stop:
            try await post("actions/stop", "{}", world)
            stopAnswers()
        case .restart: try await post("restart", "{}", world)
        case .destroy:
            let response = try await world.send(.DELETE, Self.path)
            try verify(response.isSuccess, "a chat can be destroyed", "\(response)")
            self = Self()
        case .readTranscript:
            let exchanges = try await transcript(world)
            for rejected in exchanges
            where rejected.prompt == Helpdesk.Fault.rejects.rawValue && rejected.answer.status == .failed {
                let later = exchanges.filter { $0.number > rejected.number && $0.answer.status == .completed }
                let isListed = later.allSatisfy { exchange in
                    (exchange.answer.omissions ?? []).contains {
                        $0.firstExchange...$0.lastExchange ~= rejected.number
                    }
                }
                try verify(isListed, "an answer lists the prompts that its model did not receive", "\(later)")
            }
            let found = exchanges.map { "\($0.prompt) \($0.answer.status)" }
            try verify(
                found == prompts.map { "\(text($0.number)) \($0.status)" },
                "a transcript has each acknowledged prompt once", "\(found), expected \(prompts)")
        }
        answerQueuedPrompts()
    }

    func check(_ actor: TestActor) async throws {
        guard !prompts.isEmpty else { return }
        let state = try await actor.world.get(Self.path).body["state"]
        let list = { (name: String) in state?[name]?.array?.compactMap(\.integer) }
        try verify(
            list("notes") == expectedState.notes, "a tool runs once, and only after its approval",
            "\(state ?? .null), expected \(expectedState)")
        try verify(
            list("answered") == expectedState.answered, "each answer ends once, in the order of the prompts",
            "\(state ?? .null), expected \(expectedState)")
        try verify(
            state?["announced"]?.array?.compactMap(\.string) == expectedState.announced,
            "each call that waits for approval is announced once",
            "\(state ?? .null), expected \(expectedState)")
        let hasFailed = prompts.last { [.completed, .failed].contains($0.status) }?.status == .failed
        for (reason, applies) in [("approval", waitingIndex != nil), ("failedAnswer", hasFailed)] {
            let found = try await actor.world.get("/actors/count?kind=helpdesk&attention=\(reason)")
            try verify(
                found.body["count"]?.integer == (applies ? 1 : 0),
                "a search finds the chats that need attention", "\(reason): \(found)")
        }
    }

    // MARK: Model

    private func text(_ number: Int) -> String { faults[number]?.rawValue ?? "\(number)" }

    private mutating func answerQueuedPrompts() {
        while waitingIndex == nil, let index = prompts.firstIndex(where: { $0.status == .queued }) {
            prompts[index].status = .running
            let fault = faults[prompts[index].number]
            if prompts[index].number.isMultiple(of: 2) {
                finish(index, runsTool: fault == nil)
            } else {
                expectedState.announced.append(#"{"value":\#(prompts[index].number)}"#)
            }
            if fault == .rejects || fault == .refuses { prompts[index].status = .failed }
        }
    }

    private mutating func finish(_ index: Int, runsTool: Bool) {
        prompts[index].status = .completed
        if runsTool { expectedState.notes.append(prompts[index].number) }
        expectedState.answered.append(prompts[index].number)
    }

    private mutating func stopAnswers() {
        if let waitingIndex { expectedState.answered.append(prompts[waitingIndex].number) }
        for index in prompts.indices where !prompts[index].status.isFinished {
            prompts[index].status = .stopped
        }
    }

    // MARK: Requests

    private mutating func decide(isApproved: Bool, _ world: World) async throws {
        guard let waitingIndex else { return }
        let uses = try await transcript(world).flatMap(\.toolUses).filter { $0.state == .awaitingApproval }
        try verify(uses.count == 1, "the running answer has one call that awaits approval", "\(uses)")
        let mayCrash = world.crashDelay != nil
        try await post("actions/approve", try jsonText(Approval(id: uses[0].id, approved: isApproved)), world)
        let decision = "\(isApproved ? "approve" : "deny") tool \(uses[0].name) \(uses[0].id)"
        var entries: [JSONValue] = []
        for _ in world.deployment.ports {
            entries += try await world.get("/audit").body["entries"]?.array ?? []
        }
        let isAudited = entries.contains { $0["command"]?.string == decision && $0["by"] == "operator" }
        try verify(isAudited || mayCrash, "the audit log has the decision and its caller", decision)
        let decided = try await transcript(world).flatMap(\.toolUses).first { $0.id == uses[0].id }
        try verify(decided?.decidedBy == "operator", "the transcript names the approver", decision)
        finish(waitingIndex, runsTool: isApproved)
    }

    private func transcript(_ world: World) async throws -> [Exchange] {
        let output = try await post("actions/transcript", #"{"limit":100}"#, world).body["output"] ?? .null
        return try JSONDecoder().decode([Exchange].self, from: Data(output.description.utf8))
    }

    @discardableResult
    private func post(_ route: String, _ body: String, _ world: World) async throws -> Response {
        let response = try await world.send(.POST, "\(Self.path)/\(route)", body)
        try verify(response.isSuccess, "a chat accepts a command", "\(route): \(response)")
        return response
    }
}
