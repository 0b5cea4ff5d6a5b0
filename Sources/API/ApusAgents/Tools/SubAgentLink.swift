import Apus
import ApusBase

/// A task that this actor has delegated to a chat in another actor. The link, its budget grant and the
/// sub-agent's prompt share one ID.
///
/// A link outlives its task, because `apus` reads `address` to erase or export the sub-agent.
struct SubAgentLink: Codable, Sendable {
    struct Row: Decodable, Sendable { var link: SubAgentLink }

    var address: String
    /// The `UsageLedger` scope to which the sub-agent's usage is charged.
    var scope: String
    /// The tool call that waits for the answer, if it is in the transcript.
    var call: CallKey?
    var sharesApprovals: Bool
    /// True once a request has stopped the task and charged its usage.
    var isStopped: Bool?

    static func query(_ id: String) -> SQL { "SELECT link FROM agent_links WHERE id = \(id)" }

    static func load(_ id: String, from db: Database) throws -> SubAgentLink? {
        try AgentSchema.links.exists(in: db) ? db.first(Row.self, query(id))?.link : nil
    }
}

/// A copy of a sub-agent's tool call that needs approval, stored in the parent chat's transcript.
///
/// It is encoded in the `output` column of an extra `agent_calls` row, and is never sent to the model.
struct RelayedCall: Codable, Sendable {
    var link: String
    /// The index of the parent tool call, which waits for the sub-agent, within its message.
    var parentPlace: Int
    var use: ToolUse
}

extension Turn {
    mutating func add(_ link: SubAgentLink, id: String) throws {
        try AgentSchema.links.create(in: db)
        try db.execute("INSERT OR REPLACE INTO agent_links VALUES (\(id), \(link))")
        if link.call != nil { scheduleRequest(.poll(id: id, stops: false)) }
    }

    /// Fetches the status of a finished task again if any of its calls is still unfinished in this
    /// transcript. A restore of this chat loses the notifications that followed the backup.
    mutating func refreshRelayedCalls(of id: String, beside call: CallKey) throws {
        guard let step = try Transcript(db: db).message(call.message) else { return }
        let isStale: Bool = step.relayedCalls.contains { $0.call.link == id && !$0.row.state.isFinished }
        if isStale { scheduleRequest(.poll(id: id, stops: false)) }
    }

    /// Releases the budget grant of a tool call that has ended. If the grant belongs to a sub-agent,
    /// schedules a request that stops the sub-agent and charges its usage.
    mutating func releaseGrant(_ id: String) throws {
        let ledger = UsageLedger(db: db)
        guard try ledger.grantBudget(id) != nil else { return }
        try ledger.release(grant: id)
        if try SubAgentLink.load(id, from: db) != nil { scheduleRequest(.poll(id: id, stops: true)) }
    }

    /// Releases the budget grants of `call`, or those of all answers if `call` is nil.
    mutating func releaseGrants(of call: CallKey? = nil) throws {
        for id in try UsageLedger(db: db).answerGrantIDs()
        where try call == nil || SubAgentLink.load(id, from: db)?.call == call {
            try releaseGrant(id)
        }
    }

    /// Stops the sub-agents of all answers with messages, which unlike schedules survive this actor's
    /// deletion.
    mutating func stopSubAgents() throws {
        for id in try UsageLedger(db: db).answerGrantIDs() { try stopSubAgent(id) }
    }

    /// Stops a task whose result the run will not use. A chat also fetches and charges the task's usage.
    mutating func abandonTask(_ id: String) throws {
        guard try UsageLedger(db: db).grantBudget(id) != nil else { return }
        try stopSubAgent(id)
        scheduleRequest(.poll(id: id, stops: true))
    }

    private mutating func stopSubAgent(_ id: String) throws {
        guard let link = try SubAgentLink.load(id, from: db), let target = ActorAddress(path: link.address)
        else { return }
        try call(SubAgentRequest.status(id: id, caller: "\(try address)", stops: true).call, at: target)
    }

    /// Notifies the step's stream readers that a tool call has changed. If this chat is a sub-agent and the
    /// step involves an approval, also notifies the parent chat.
    mutating func publishChange(of step: MessageKey) throws where Definition: ChatAgent {
        publish(.changed, in: step)
        try stopOvertakenAnswer()
        try reportAttention()
        guard try AgentSchema.links.exists(in: db) else { return }
        let query: SQL = """
            SELECT id FROM agent_exchanges JOIN agent_callers USING (id) WHERE number = \(step.exchange)
            AND EXISTS (SELECT 1 FROM agent_calls WHERE \(StoredMessage.condition(for: step))
                AND (state = 'awaitingApproval' OR approved IS NOT NULL))
            """
        if let id = try db.first(String.self, query) { scheduleRequest(.notify(id: id)) }
    }

    /// Schedules a request to run after this turn. A schedule is used because it is durable but adds nothing
    /// to the run's history.
    mutating func scheduleRequest(
        _ request: SubAgentRequest, after delay: Duration = .zero, named name: String? = nil
    ) {
        guard
            DeclarationTable<Definition.Actions>.shared.members.contains(where: {
                $0.name == SubAgentRequest.actionName
            })
        else { return }
        schedule(after: delay, named: name) { _ in request.call }
    }
}
