extension Raft {
    /// The effects that the driver must perform after an event.
    package struct Output: Hashable, Sendable {
        /// A write to persist in one transaction, in order of `number`. Report its completion with
        /// `persisted`.
        package var write: Write?
        /// Messages to send immediately. A message that depends on a write appears only after that write is
        /// durable.
        package var messages: [Message] = []
        /// Replaces the state machine's state, before anything in `committedEntries` is applied.
        package var snapshotToRestore: Snapshot?
        /// Entries to apply in order. They are committed, and durable on this replica.
        package var committedEntries: [Entry] = []
        /// The tokens of the reads that can be served after `committedEntries` is applied.
        package var reads: [UInt64] = []
        /// The log positions of accepted proposals and changes. A request has succeeded only if the entry
        /// that is eventually committed at its position's index has that position's term.
        package var acceptances: [Acceptance] = []
        package var rejections: [RejectedRequest] = []
        /// Whether the driver should send `compact` with the state after applying `committedEntries`.
        package var isCompactionDue = false
        /// If set, the replica has stopped permanently and the process must exit. The other fields are empty.
        package var fault: Fault?

        package init() {}
    }

    /// A proposal or change that is in the leader's log.
    package struct Acceptance: Hashable, Sendable {
        package var token: UInt64
        package var position: Position
    }

    /// A proposal, read, change or transfer that was rejected or abandoned.
    package struct RejectedRequest: Hashable, Sendable {
        package var token: UInt64
        package var reason: Rejection
    }

    /// Evidence that a replica violated the protocol or lost acknowledged state. This replica stops so that
    /// the damage does not spread.
    package enum Fault: Error, Hashable, Sendable {
        /// A leader sent an entry that conflicts with a committed entry.
        case committedEntryContradicted(Index)
        /// Another replica claims to lead this leader's term.
        case twoLeaders(Term)
    }
}
