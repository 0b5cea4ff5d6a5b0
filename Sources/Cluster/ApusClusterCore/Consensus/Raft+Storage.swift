extension Raft {
    /// The current term and vote, which must survive a restart.
    package struct HardState: Hashable, Sendable {
        package var term: Term = 0
        /// The candidate for which this replica voted in `term`.
        package var vote: Member?
    }

    /// The state machine's state at a log position. It replaces all entries up to that position.
    package struct Snapshot: Hashable, Sendable {
        /// The last entry that the snapshot includes.
        package var position: Position
        /// The configuration at `position`.
        package var configuration: Configuration
        package var state: [UInt8]

        /// The initial snapshot, without state or members.
        package static let empty = Snapshot(position: .zero, configuration: .empty, state: [])
    }

    /// A change to the persistent state, which must be stored atomically.
    package struct Write: Hashable, Sendable {
        /// The sequence number, which starts at 1 after each restart.
        package var number: UInt64
        package var hardState: HardState?
        package var snapshot: Snapshot?
        /// Entries from this index on are removed, before `entries` are added.
        package var removeFrom: Index?
        /// Entries up to and including this index are removed.
        package var removeThrough: Index?
        /// The consecutive entries to store. Each replaces any stored entry with the same index.
        package var entries: [Entry] = []
    }

    /// A replica's Raft state on disk. Storage implementations must apply a `Write` with the same result as
    /// `apply(_:)`.
    package struct PersistentState: Hashable, Sendable {
        package var hardState = HardState()
        package var snapshot = Snapshot.empty
        /// The stored log entries, in ascending order without gaps.
        package var entries: [Entry] = []

        /// Creates the state of a formatted disk that has never been part of a group.
        package init() {}

        /// Creates the initial state of a new group. All initial voters must use the same state, and no other
        /// member may use it.
        ///
        /// The state is stored as a snapshot at index 1, so that members that join later must receive it from
        /// the leader.
        package init(founding voters: Configuration, state: [UInt8]) {
            hardState.term = 1
            snapshot = Snapshot(
                position: Position(term: 1, index: 1), configuration: voters, state: state)
        }

        package mutating func apply(_ write: Write) {
            if let hardState = write.hardState { self.hardState = hardState }
            if let snapshot = write.snapshot { self.snapshot = snapshot }
            if let from = write.removeFrom { entries.removeAll { $0.index >= from } }
            if let through = write.removeThrough { entries.removeAll { $0.index <= through } }
            entries += write.entries
        }

        /// Verifies that the log has no gaps and that its terms are in order.
        package func validate() throws(Inconsistency) {
            var previous = snapshot.position
            if let first = entries.first {
                guard first.index <= previous.index + 1 else { throw .gap(before: first.index) }
                if first.index <= previous.index { previous = Position(term: 0, index: first.index - 1) }
            }
            for entry in entries {
                guard entry.index == previous.index + 1 else { throw .gap(before: entry.index) }
                guard entry.term >= previous.term else { throw .termOutOfOrder(at: entry.index) }
                previous = entry.position
            }
            guard previous.index >= snapshot.position.index else { throw .gap(before: previous.index + 1) }
            guard previous.term <= hardState.term else { throw .termOutOfOrder(at: previous.index) }
        }
    }

    /// A defect in the state that was read from disk.
    package enum Inconsistency: Error, Hashable, Sendable {
        /// An entry is missing before this index.
        case gap(before: Index)
        /// An entry's term is lower than its predecessor's, or higher than the current term.
        case termOutOfOrder(at: Index)
    }
}
