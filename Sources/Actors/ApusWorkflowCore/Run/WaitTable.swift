import ApusBase

/// The time at which a step or a wait times out. Equal times are ordered by ticket.
struct TicketDeadline: Comparable, Sendable {
    let time: UInt64
    let ticket: RunCore.Ticket

    static func < (left: Self, right: Self) -> Bool { (left.time, left.ticket) < (right.time, right.ticket) }
}

/// The pending waits of a run, indexed so that no event has to examine all of them.
package struct WaitTable: Sendable {
    package typealias Ticket = RunCore.Ticket

    private(set) var all: [Ticket: RunCore.Wait] = [:]
    private(set) var deadlines: SortedSet<TicketDeadline> = SortedSet()
    /// The waits for a retry delay, and all other waits.
    private(set) var retries: SortedSet<Ticket> = SortedSet()
    private(set) var others: SortedSet<Ticket> = SortedSet()
    /// The waits for a response from another run.
    private(set) var awaitingRuns: SortedSet<Ticket> = SortedSet()
    /// The waits of operations in doubt.
    private(set) var doubts: SortedSet<Ticket> = SortedSet()
    /// The number of waits that share their ticket with a step.
    private(set) var stepCount: Int = 0
    /// The queues that have at least one wait.
    package private(set) var queues: [String] = []
    private var receivers: [String: SortedSet<Ticket>] = [:]

    package var count: Int { all.count }
    package var isEmpty: Bool { all.isEmpty }

    package internal(set) subscript(ticket: Ticket) -> RunCore.Wait? {
        get { all[ticket] }
        set {
            remove(ticket)
            if let newValue { insert(newValue, as: ticket) }
        }
    }

    /// Returns the oldest wait for a message in `queue` that began after the wait `ticket`.
    package func receiver(on queue: String, after ticket: Ticket = 0) -> Ticket? {
        receivers[queue]?.first(after: ticket)
    }

    private mutating func insert(_ wait: RunCore.Wait, as ticket: Ticket) {
        all[ticket] = wait
        if let time = wait.deadline { deadlines.insert(TicketDeadline(time: time, ticket: ticket)) }
        if wait.belongsToStep { stepCount += 1 }
        if case .retry = wait.goal {
            retries.insert(ticket)
        } else {
            others.insert(ticket)
        }
        if case .answer(_, needsRun: true) = wait.goal { awaitingRuns.insert(ticket) }
        if case .doubt = wait.goal { doubts.insert(ticket) }
        guard case .message(let names, _) = wait.goal else { return }
        for name in names {
            if !queues.contains(name) { queues.append(name) }
            receivers[name, default: SortedSet()].insert(ticket)
        }
    }

    @discardableResult
    mutating func remove(_ ticket: Ticket) -> RunCore.Wait? {
        guard let wait = all.removeValue(forKey: ticket) else { return nil }
        if let time = wait.deadline { deadlines.remove(TicketDeadline(time: time, ticket: ticket)) }
        if wait.belongsToStep { stepCount -= 1 }
        retries.remove(ticket)
        others.remove(ticket)
        awaitingRuns.remove(ticket)
        doubts.remove(ticket)
        guard case .message(let names, _) = wait.goal else { return wait }
        for name in names {
            receivers[name]?.remove(ticket)
            if receivers[name]?.isEmpty == true { queues.removeAll { $0 == name } }
        }
        return wait
    }
}
