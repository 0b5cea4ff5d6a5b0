extension Raft {
    package struct Output: Hashable, Sendable {
        /// The changes to persist in one transaction. The driver must perform writes in `number` order and
        /// report each with `Event.persisted`.
        package var write: Write?
        /// Messages to send immediately. A message that depends on a write appears only after that write is
        /// durable.
        package var messages: [Message] = []
        /// A snapshot from which the driver must restore the state machine before it applies
        /// `committedEntries`.
        package var snapshotToRestore: Snapshot?
        /// Entries to apply in order. They are committed, and durable on this replica.
        package var committedEntries: [Entry] = []
        /// The log positions assigned to accepted proposals and membership changes. A request succeeds only
        /// if an entry with the same index and term is later committed.
        package var acceptances: [Acceptance] = []
        package var rejections: [RejectedRequest] = []
        /// Whether the log needs compaction. If so, the driver applies `committedEntries` and then sends
        /// `Event.compact` with the resulting state.
        package var isCompactionDue = false
        /// If set, the replica has stopped permanently and the process must exit. The other fields are empty.
        package var fault: Fault?
    }

    /// A proposal or membership change that the leader has appended to its log. It may not be committed yet.
    package struct Acceptance: Hashable, Sendable {
        package var token: UInt64
        package var position: Position
    }

    /// A proposal, change or transfer that was rejected or abandoned.
    package struct RejectedRequest: Hashable, Sendable {
        package var token: UInt64
        package var reason: Rejection
    }

    /// Evidence that a replica violated the protocol or lost acknowledged state. This replica stops so that
    /// the damage does not spread.
    package enum Fault: Error, Hashable, Sendable {
        /// A leader sent an entry that conflicts with a committed entry.
        case committedEntryContradicted(Index)
        /// This replica is the leader, but another replica claims leadership in the same term.
        case twoLeaders(Term)
    }
}
