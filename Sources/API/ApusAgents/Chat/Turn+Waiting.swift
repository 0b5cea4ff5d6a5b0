import Apus

/// The rules that end an answer without a command: its deadline, and a prompt that overtakes it.
extension Turn {
    /// The name of the schedule that ends the running answer. At most one answer runs at a time.
    static var deadlineSchedule: String { "chat-deadline" }
}

extension Turn where Definition: ChatAgent {
    /// Schedules the failure of an answer. An answer that continues after a restart keeps its deadline.
    mutating func setDeadline(of exchange: Int, after timeout: Duration) throws {
        let deadline = try Transcript(db: db).exchange(exchange)?.notes?.deadline ?? now + timeout
        try AnswerNotes.update(of: exchange, in: db) { $0.deadline = deadline }
        scheduleRequest(
            .deadline(exchange: exchange), after: deadline.since(now), named: Self.deadlineSchedule)
    }

    /// Fails an answer whose deadline has passed, unless it has already ended.
    mutating func expireAnswer(_ exchange: Int) throws {
        guard let row = try Transcript(db: db).exchange(exchange), row.status == .running else { return }
        let cause = row.wait.map { " while it waited to retry (\($0.message))" } ?? ""
        try abort(row, as: .failed, error: "the answer exceeded its timeout\(cause)")
    }

    /// Stops the running answer if it only waits for approval and a queued prompt overtakes it. `useChat` can
    /// approve calls only in its last message, so such an answer would block the prompt.
    mutating func stopOvertakenAnswer() throws {
        let rows = try Transcript(db: db).unfinishedExchanges()
        guard let running = rows.first, rows.dropFirst().contains(where: { $0.notes?.overtakes == true }),
            try Transcript(db: db).message(running.step)?.visibleParts.isPaused == true
        else { return }
        try abort(running, as: .stopped)
    }
}
