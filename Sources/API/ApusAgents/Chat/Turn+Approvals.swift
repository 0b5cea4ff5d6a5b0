import Apus

/// The start of a tool call's wait for approval.
extension Turn where Definition: ChatAgent {
    /// Makes a call wait that was planned without an approval. Does nothing if the call already waits, or
    /// has a decision or a result.
    mutating func requireApproval(of key: CallKey) throws {
        guard let row = try Transcript(db: db).call(key), row.state == .running, row.approved == nil else {
            return
        }
        try db.executeSecurely("UPDATE agent_calls SET state = 'awaitingApproval' WHERE \(key.condition)")
        count(.approvalRequested)
        try announceApproval(of: key.publicID(tag: row.tag))
        try publishChange(of: key.message)
    }

    /// Runs `onApprovalRequest`. Call it only in the turn in which the call begins to wait.
    mutating func announceApproval(of id: String) throws {
        let use = try toolUseWithAsker(id)
        // A sub-agent's call does not wait if the call that delegated to the sub-agent has ended.
        guard use.state == .awaitingApproval else { return }
        var definition = definition
        try definition.onApprovalRequest(&self, use)
    }

    /// Returns a call as `mayDecide` and `onApprovalRequest` receive it.
    func toolUseWithAsker(_ id: String) throws -> ToolUse {
        let found = try toolUse(id)
        let asker = try Asker(ofExchange: found.key.message.exchange, in: db, key: key)
        var use = found.use
        use.askedBy = asker.name
        use.chatKey = asker.chatKey.parts
        return use
    }
}
