import Apus
import ApusBase

/// The input of the action through which a chat and its sub-agents coordinate. Clients cannot call it.
enum SubAgentRequest: Sendable, InternalMessage, CreationDecidingInput {
    /// Scheduled by a chat for itself, to fail an answer that exceeds its timeout.
    case deadline(exchange: Int)
    /// Sent to the parent chat, which fetches and stores the status of the delegated task `id`. If `stops` is
    /// true, the task is also stopped. `failures` counts earlier failed attempts.
    case poll(id: String, stops: Bool, failures: Int = 0)
    /// Sent by a sub-agent to itself, so that it sends `poll` to its parent chat.
    case notify(id: String, failures: Int = 0)
    /// Sent to the sub-agent, which stores the parent's address `caller` and returns the task's status. If
    /// `stops` is true, it stops the task first.
    case status(id: String, caller: String, stops: Bool, asker: Asker? = nil)
    /// Sent to the sub-agent to approve or deny one of its tool calls. `user` is the encoded
    /// `RequestContext`.
    case decide(approval: Approval, user: [UInt8]?, asker: Asker?)

    struct Status: Codable, Sendable {
        /// The calls that await approval, or have received a decision.
        var uses: [ToolUse] = []
        var usage: Usage = .init()
        /// True if `usage` still lacks the usage of the task's own sub-agents.
        var isUsageIncomplete: Bool?
    }

    static let actionName: String = "chat-sub-agent"
    /// The maximum number of retries of a request. The delay doubles each time, so they span about three
    /// days.
    fileprivate static let failuresMax: Int = 18
    /// The number of retries, about one minute, after which a stopped task's incomplete usage is charged.
    fileprivate static let incompleteUsageRetriesMax: Int = 6

    var call: ActionCall<Status> { ActionCall(Self.actionName, self) }

    /// Only `status` can precede the prompt that creates a chat. Any other request that finds no chat has
    /// outlived it (A78).
    var createsActor: Bool {
        guard case .status = self else { return false }
        return true
    }
}

extension SubAgentRequest: Codable {
    /// The released encoding. It represents a deadline as a `poll`, because release 0.4 ignores a `poll` of
    /// an unknown task, but reports the run as stalled if it cannot decode a request.
    private enum Stored: Codable {
        case poll(id: String, stops: Bool, failures: Int = 0)
        case notify(id: String, failures: Int = 0)
        case status(id: String, caller: String, stops: Bool, delegatedBy: Asker?)
        case decide(approval: Approval, user: [UInt8]?, delegatedBy: Asker?)
    }

    /// The start of the `poll` ID of a deadline. The number of the exchange follows.
    private static let deadlinePrefix: String = "deadline-"

    init(from decoder: any Decoder) throws {
        switch try Stored(from: decoder) {
        case .poll(let id, let stops, let failures):
            if id.hasPrefix(Self.deadlinePrefix), let exchange = Int(id.dropFirst(Self.deadlinePrefix.count))
            {
                self = .deadline(exchange: exchange)
            } else {
                self = .poll(id: id, stops: stops, failures: failures)
            }
        case .notify(let id, let failures): self = .notify(id: id, failures: failures)
        case .status(let id, let caller, let stops, let asker):
            self = .status(id: id, caller: caller, stops: stops, asker: asker)
        case .decide(let approval, let user, let asker):
            self = .decide(approval: approval, user: user, asker: asker)
        }
    }

    func encode(to encoder: any Encoder) throws {
        let stored: Stored =
            switch self {
            case .deadline(let exchange): .poll(id: "\(Self.deadlinePrefix)\(exchange)", stops: true)
            case .poll(let id, let stops, let failures): .poll(id: id, stops: stops, failures: failures)
            case .notify(let id, let failures): .notify(id: id, failures: failures)
            case .status(let id, let caller, let stops, let asker):
                .status(id: id, caller: caller, stops: stops, delegatedBy: asker)
            case .decide(let approval, let user, let asker):
                .decide(approval: approval, user: user, delegatedBy: asker)
            }
        try stored.encode(to: encoder)
    }
}

extension ActionContext where Definition: ChatAgent {
    func perform(_ request: SubAgentRequest) async throws -> SubAgentRequest.Status {
        guard caller == nil else {
            throw ActorError(.forbidden, "only agents may call \(SubAgentRequest.actionName)")
        }
        switch request {
        case .deadline(let exchange):
            try await turn { try $0.expireAnswer(exchange) }
        case .poll(let id, let stops, let failures):
            do {
                try await poll(id, stops: stops, failures: failures)
            } catch is ActorError {
                try await retry(.poll(id: id, stops: stops, failures: failures + 1), after: failures)
            }
        case .notify(let id, let failures):
            guard
                let caller = try await db.first(
                    String.self, "SELECT address FROM agent_callers WHERE id = \(id)")
            else { break }
            do {
                try await send(.poll(id: id, stops: false), to: caller)
            } catch let error as ActorError {
                if error.is(.actorNotFound) { break }
                try await retry(.notify(id: id, failures: failures + 1), after: failures)
            }
        case .status(let id, let caller, let stops, let asker):
            return try await turn { turn in
                try asker?.store(forPrompt: id, in: turn.db)
                return try turn.status(of: id, for: caller, stops: stops)
            }
        case .decide(let approval, let user, let asker):
            // An earlier release may have sent the `status` requests, without an asker.
            if let asker { try await turn("asker") { try $0.store(asker, ofCall: approval.id) } }
            try await decide([approval], as: try user.map(RequestContext.decode))
        }
        return SubAgentRequest.Status()
    }

    /// Forwards approvals and denials of sub-agents' tool calls to those sub-agents. Throws if a sub-agent
    /// rejects a decision.
    func forward(_ approvals: [Approval], as user: RequestContext?) async throws {
        for approval in approvals {
            guard let key = CallKey(publicID: approval.id),
                let stored = try await AnswerReader(context: self).messages(
                    where: StoredMessage.condition(for: key.message)
                ).first,
                stored.visibleParts.toolUses.contains(where: {
                    $0.id == approval.id && $0.state == .awaitingApproval
                }),
                let relayed = stored.relayedCalls.first(where: { $0.row.key == key })?.call,
                let link = try await link(relayed.link)
            else { continue }
            guard link.sharesApprovals || user?.name == nil else {
                throw ActorError(
                    .forbidden,
                    "decide on this call in \(link.address), or declare the tool with sharesApprovals: true")
            }
            let decision = Approval(id: relayed.use.id, approved: approval.approved, reason: approval.reason)
            let asker = try await asker(of: link)
            try await send(.decide(approval: decision, user: user?.encoded(), asker: asker), to: link.address)
        }
    }

    /// Returns the link of a task, unless a request has stopped that task.
    private func link(_ id: String) async throws -> SubAgentLink? {
        guard try await !db.rows(AgentSchema.links.existenceQuery).isEmpty else { return nil }
        let link = try await db.first(SubAgentLink.Row.self, SubAgentLink.query(id))?.link
        return link?.isStopped == true ? nil : link
    }

    private func asker(of link: SubAgentLink) async throws -> Asker? {
        guard let call = link.call else { return nil }
        return try await Asker(ofExchange: call.message.exchange, in: self)
    }

    private func poll(_ id: String, stops: Bool, failures: Int) async throws {
        guard let link = try await link(id) else { return }
        let asker = try await asker(of: link)
        let status = try await send(
            .status(id: id, caller: "\(try address)", stops: stops, asker: asker), to: link.address)
        let awaitsUsage: Bool =
            stops && status.isUsageIncomplete == true && failures < SubAgentRequest.incompleteUsageRetriesMax
        do {
            try await turn("store") { turn in
                if let call = link.call { try turn.relay(status.uses, of: id, beside: call) }
                if stops, !awaitsUsage { try turn.endTask(id, charging: status.usage) }
            }
        } catch let failure as AnnouncementFailure {
            try await turn("fail") { try $0.failAnswer(after: failure) }
            // The node logs the error of an action.
            throw failure
        }
        if awaitsUsage {
            try await retry(.poll(id: id, stops: true, failures: failures + 1), after: failures)
        }
    }

    private func retry(_ request: SubAgentRequest, after failures: Int) async throws {
        guard failures < SubAgentRequest.failuresMax else { return }
        try await turn("retry") { $0.scheduleRequest(request, after: .seconds(1 << failures)) }
    }

    @discardableResult
    private func send(_ request: SubAgentRequest, to path: String) async throws -> SubAgentRequest.Status {
        guard let target = ActorAddress(path: path) else {
            throw ActorError.badRequest("\(path) is not an actor's address")
        }
        // A call waits for an unavailable actor. Give up before this action times out, so that it can
        // schedule a retry.
        let timeout: Duration = definition.options.actionTimeout / 2
        guard let status = try await call(request.call, at: target, within: timeout) else {
            throw ActorError.actionTimedOut(SubAgentRequest.actionName, after: "\(timeout)")
        }
        return status
    }
}

/// The error that `onApprovalRequest` has thrown for a sub-agent's call.
private struct AnnouncementFailure: Error, CustomStringConvertible {
    let exchange: Int
    let cause: any Error

    var description: String { "onApprovalRequest failed: \(cause)" }
}

extension Turn where Definition: ChatAgent {
    fileprivate func store(_ asker: Asker, ofCall id: String) throws {
        guard let row = try Transcript(db: db).exchange(toolUse(id).key.message.exchange) else { return }
        try asker.store(forPrompt: row.id, in: db)
    }

    /// Marks a task as stopped and replaces its grant with its usage, unless another request has done so.
    fileprivate func endTask(_ id: String, charging usage: Usage) throws {
        guard var link = try SubAgentLink.load(id, from: db), link.isStopped != true else { return }
        link.isStopped = true
        try db.execute("UPDATE agent_links SET link = \(link) WHERE id = \(id)")
        let ledger = UsageLedger(db: db)
        try ledger.charge(usage, to: link.scope)
        try ledger.release(grant: id)
    }

    fileprivate mutating func failAnswer(after failure: AnnouncementFailure) throws {
        guard let row = try Transcript(db: db).exchange(failure.exchange), row.status == .running else {
            return
        }
        let visible = ChatFailure(failure.cause)
        try abort(row, as: .failed, error: visible.isPublic ? visible.text : ActorError.internalError.message)
    }

    private mutating func announceRelayedCall(_ key: CallKey) throws {
        guard let row = try Transcript(db: db).call(key) else { return }
        do {
            try announceApproval(of: key.publicID(tag: row.tag))
        } catch {
            throw AnnouncementFailure(exchange: key.message.exchange, cause: error)
        }
    }

    fileprivate mutating func status(
        of id: String, for caller: String, stops: Bool
    ) throws -> SubAgentRequest.Status {
        for schema in [AgentSchema.chat, .links] { try schema.create(in: db) }
        try db.execute("INSERT OR IGNORE INTO agent_callers VALUES (\(id), \(caller))")
        if stops {
            // Mark the prompt as stopped in advance, in case it has not arrived yet.
            try withdraw(id)
            try stopAnswers(id: id)
        }
        let transcript = Transcript(db: db)
        guard let row = try transcript.exchange(id: id) else { return SubAgentRequest.Status() }
        var uses = try transcript.messages(where: "exchange = \(row.number)").flatMap(\.visibleParts.toolUses)
            .filter { $0.state == .awaitingApproval || $0.isApproved != nil }
        // Remove the tool results, which the parent chat's users are not allowed to see.
        for index in uses.indices {
            uses[index].output = nil
            uses[index].files = nil
        }
        let grants: [String] = try UsageLedger(db: db).answerGrantIDs(ofExchange: row.number)
        let hasOpenTasks: Bool = try grants.contains { try SubAgentLink.load($0, from: db) != nil }
        return SubAgentRequest.Status(
            uses: uses, usage: try transcript.answer(of: row).usage, isUsageIncomplete: hasOpenTasks)
    }

    fileprivate mutating func relay(_ uses: [ToolUse], of link: String, beside call: CallKey) throws {
        let transcript = Transcript(db: db)
        let step = call.message
        guard !uses.isEmpty, let stored = try transcript.message(step) else { return }
        var place = stored.calls.count + stored.relayedCalls.count
        for use in uses {
            let details = CallDetails(decidedBy: use.decidedBy, decidedAt: use.decidedAt)
            if let known = stored.relayedCalls.first(where: {
                $0.call.link == link && $0.call.use.id == use.id
            })?
            .row {
                // Ignore a status that would move the call to an earlier state, because statuses can arrive
                // out of order.
                guard !known.state.isFinished, use.state != .awaitingApproval else { continue }
                try details.store(for: known.key, in: db)
                try db.executeSecurely(
                    """
                    UPDATE agent_calls SET state = \(use.state), approved = \(use.isApproved)
                    WHERE \(known.key.condition)
                    """)
            } else {
                try db.executeSecurely(
                    """
                    INSERT INTO agent_calls VALUES (\(step.exchange), \(step.position), \(place),
                        \(use.state), \(use.isApproved),
                        \(RelayedCall(link: link, parentPlace: call.place, use: use)),
                        lower(hex(randomblob(4))))
                    """)
                let key = CallKey(message: step, place: place)
                try details.store(for: key, in: db)
                try announceRelayedCall(key)
                place += 1
            }
        }
        if try transcript.isInProgress(step) { try publishChange(of: step) }
    }
}
