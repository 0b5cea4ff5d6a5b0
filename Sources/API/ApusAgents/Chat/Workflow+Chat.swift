import Apus
import ApusModels
import ApusProtocol

/// The settings of a chat.
public struct ChatOptions: Sendable {
    /// The budget of each answer.
    public var budget: Budget
    /// The budget of all model calls of the actor.
    public var totalBudget: Budget
    /// The policy for long conversations, or `nil` to always send the whole conversation.
    public var compaction: Compaction?
    /// The options for each model call.
    public var model: ModelOptions
    /// The total time that an answer may take once it has begun, including retries, tools and approvals, or
    /// `nil` for no limit. An answer that exceeds it fails, and its running tools are stopped.
    public var timeout: Duration?

    /// Creates options. Each parameter sets the property of the same name.
    public init(
        budget: Budget = .default, totalBudget: Budget = .unlimited, compaction: Compaction? = Compaction(),
        model: ModelOptions = ModelOptions(), timeout: Duration? = nil
    ) {
        self.budget = budget
        self.totalBudget = totalBudget
        self.compaction = compaction
        self.model = model
        self.timeout = timeout
    }
}

extension Workflow where Definition: ChatAgent {
    /// Answers the actor's prompts one after another, indefinitely.
    ///
    /// A failure ends only the current answer. The transcript is stored in the actor's database.
    /// - Parameters:
    ///   - model: The model that answers.
    ///   - system: The system prompt.
    ///   - tools: The tools that the model can call.
    ///   - options: Budgets, compaction and retries.
    ///   - context: Reads text from the database that is added to the instructions of each model call.
    ///   - onAnswer: A turn that runs once after each answer that began, whatever its status. If it throws,
    ///     the run fails.
    public mutating func chat(
        model: any ChatModel, system: String? = nil, tools: [Tool<Definition>] = [],
        options: ChatOptions = ChatOptions(), context: (@Sendable (Database) throws -> String)? = nil,
        onAnswer: (@Sendable (inout Turn<Definition>, Answer) throws -> Void)? = nil
    ) async throws -> Never {
        let chat = ChatLoop(
            planner: StepPlanner(systemPrompt: system, context: context, options: options), model: model,
            tools: tools, onAnswer: onAnswer)
        try await turn("chat-start") { turn in
            try AgentSchema.chat.create(in: turn.db)
            try turn.resumeAnswers()
        }
        try await loop("chat", rollback: true) { loop in try await chat.handleMessage(&loop) }
    }
}

/// Receives messages from a chat's queues and starts answers.
///
/// Submitting a prompt adds a signal to the queue. The loop responds to any signal by starting the oldest
/// waiting answer, so it also drains the signals that earlier answers left unconsumed.
private struct ChatLoop<Definition: ChatAgent>: Sendable {
    let planner: StepPlanner
    let model: any ChatModel
    let tools: [Tool<Definition>]
    let onAnswer: (@Sendable (inout Turn<Definition>, Answer) throws -> Void)?

    func handleMessage(_ workflow: inout Workflow<Definition>) async throws {
        switch try await workflow.next("wait", from: \.chat.prompts, \.chat.signals) {
        case .first(let message):
            var prompt = message.body
            prompt.id = prompt.id(inMessage: message.number)
            try await message.complete(try await answer(prompt, from: message.sender, &workflow))
        case .second: try await answerOldest(&workflow)
        }
    }

    /// Answers a prompt from the `prompts` queue, and any prompts that are queued before it.
    private func answer(
        _ prompt: Prompt, from sender: RequestContext?, _ workflow: inout Workflow<Definition>
    ) async throws -> Answer {
        let id: String
        do {
            id = try await workflow.turn("submit") {
                // The message can be older than the kind's declaration as a sub-agent.
                try Definition.checkPrompt(from: sender)
                return try $0.submit(prompt, origin: PromptOrigin(caller: sender, metadata: prompt.metadata))
            }
        } catch let failure as StepFailure {
            let error =
                failure.error(as: ActorError.self)?.publicForm.message ?? workflow.publicMessage(of: failure)
            return Answer(id: prompt.id ?? "", status: .failed, text: "", error: error, usage: Usage())
        }
        return try await workflow.loop("until-answered", rollback: true) { loop in
            try await answerOldest(&loop)
            let answer: Answer? = try await loop.turn("read") { turn in
                let transcript = Transcript(db: turn.db)
                return try transcript.exchange(id: id).map(transcript.answer)
            }
            guard let answer else {
                return .done(Answer(id: id, status: .failed, text: "", error: "deleted", usage: Usage()))
            }
            return answer.status.isFinished ? .done(answer) : .again
        }
    }

    private func answerOldest(_ workflow: inout Workflow<Definition>) async throws {
        let options = planner.options
        let number: Int? = try await workflow.turn("begin") { turn in
            guard let number = try Transcript(db: turn.db).unfinishedExchanges().first?.number else {
                return nil
            }
            try turn.db.executeSecurely(
                "UPDATE agent_exchanges SET status = 'running' WHERE number = \(number)")
            // Release any leftover budget grants. No tool is running, so none is in use.
            try turn.releaseGrants()
            let ledger = UsageLedger(db: turn.db)
            let root = UsageLedger.rootScope
            try ledger.open(root, parent: nil, budget: options.totalBudget)
            let scope = UsageLedger.scope(ofExchange: number)
            let requested = try ledger.budget(of: scope) ?? .unlimited
            try ledger.open(scope, parent: root, budget: options.budget.limited(by: requested))
            if let timeout = options.timeout { try turn.setDeadline(of: number, after: timeout) }
            return number
        }
        guard let number else { return }
        try await AnswerRun(exchange: number, planner: planner, model: model).run(with: tools, in: &workflow)
        guard let onAnswer else { return }
        try await workflow.turn("on-answer") { turn in
            let transcript = Transcript(db: turn.db)
            if let row = try transcript.exchange(number) { try onAnswer(&turn, transcript.answer(of: row)) }
        }
    }
}

extension Prompt {
    /// Returns the prompt's ID, or derives one from its sequence number in the `prompts` queue. The ID must
    /// be stable, so that a restarted run recognizes the prompt.
    func id(inMessage number: some BinaryInteger) -> String { id ?? "message-\(number)" }
}
