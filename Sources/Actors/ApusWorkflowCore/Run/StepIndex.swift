import ApusBase

/// The unfinished steps that a run's timer and status need, in order.
struct StepIndex: Sendable {
    /// The steps whose attempts are running in this process.
    private(set) var running: SortedSet<RunCore.Ticket> = SortedSet()
    private(set) var runningCount: Int = 0
    /// The timeouts of those attempts.
    private(set) var deadlines: SortedSet<TicketDeadline> = SortedSet()
    /// The steps that have waited or run again after an error.
    var failing: SortedSet<RunCore.Ticket> = SortedSet()

    mutating func beginAttempt(_ ticket: RunCore.Ticket) {
        running.insert(ticket)
        runningCount += 1
    }

    mutating func endAttempt(_ ticket: RunCore.Ticket, deadline: UInt64?) {
        running.remove(ticket)
        runningCount -= 1
        if let deadline { deadlines.remove(TicketDeadline(time: deadline, ticket: ticket)) }
    }

    mutating func moveDeadline(of ticket: RunCore.Ticket, from old: UInt64?, to new: UInt64) {
        if let old { deadlines.remove(TicketDeadline(time: old, ticket: ticket)) }
        deadlines.insert(TicketDeadline(time: new, ticket: ticket))
    }
}
