import ApusBase

/// One replica of the control plane's log, implemented as a state machine without I/O.
///
/// The protocol is Raft (Ongaro and Ousterhout, 2014; Ongaro's thesis, 2014), with pre-vote, check-quorum,
/// learners, single-member configuration changes, leadership transfer and snapshots. The log contains
/// the commands that change the `ClusterMap`. Actor records never pass through it; see `Replica`.
/// `ControlServer` owns this value, and `ControlDriver` performs its I/O on the mesh event loop.
///
/// ## Invariants
///
/// - A term has at most one leader. A voter votes once per term, and syncs its vote before it responds.
/// - Two logs that have an entry with the same index and term are identical up to that entry.
/// - A leader commits an entry of its own term once a majority of the voters has synced it. This also commits
///   all earlier entries. A committed entry is never replaced.
/// - A leader has every committed entry, because voters reject a candidate whose log is behind their own.
/// - All replicas apply the same entries in the same order, and only once they are committed and locally
///   durable.
/// - A member is a disk, not a node. A replacement disk does not inherit the right to vote (R12).
///
/// ## Driver contract
///
/// Pass each event to `handle`, and process the output as follows:
///
/// 1. Store `write` in a synced transaction, in order, and then send `persisted`. Other events may be handled
///    in between. Store all queued writes together, so that a slow disk does not build up a backlog.
/// 2. Send `messages` immediately. They may be lost, duplicated or reordered. This type holds back any
///    message that depends on an unfinished write.
/// 3. Pass `snapshotToRestore` and `committedEntries` to the state machine, in that order.
/// 4. Stop the process if `fault` is set or a write fails (R14). Other replicas may already have the entries
///    of a failed write, and a leader that continued could replace them within the same term.
///
/// After a restart, create a new value from the state on disk. It starts as a follower, and can only lead a
/// later term.
package struct Raft: Sendable {
    package let id: Member
    package let settings: Settings
    var random: SplitMix64
    package var mutations: Mutations = []

    // The persistent state. `persistence` tracks how much of it is durable.
    var hardState: HardState
    var log: Log
    var snapshot: Snapshot
    var persistence: Persistence

    package internal(set) var role = Role.follower
    /// The leader of the current term, if it is known.
    package internal(set) var leader: Member?
    /// The last index that is known to be committed.
    package internal(set) var commitIndex: Index
    /// The last index that has been passed to the state machine.
    package internal(set) var appliedIndex: Index

    var electionElapsed = 0
    var electionDeadline = 0
    var ballot = Ballot()
    /// On a pre-candidate, the votes of its election in the current term, if that election has timed out.
    var timedOutBallot: Ballot?
    var leadership = Leadership()
    var incomingSnapshot: IncomingSnapshot?
    /// A received snapshot that is passed to the state machine once it is durable.
    var pendingRestore: Snapshot?
    var isCompactionRequested = false
    /// The size of the entries applied since the snapshot.
    var appliedBytes = 0
    var output = Output()
    var fault: Fault?

    /// Creates a replica from its state on disk, which is `PersistentState()` for a new disk. `seed` must
    /// differ between replicas so that their election timeouts differ.
    package init(
        id: Member, state: PersistentState, settings: Settings = Settings(), seed: UInt64
    ) throws(Inconsistency) {
        // Heartbeats must be more frequent than election timeouts, because followers would otherwise depose
        // every leader. These values are not user input.
        precondition(settings.electionTicks > settings.heartbeatTicks && settings.heartbeatTicks > 0)
        try state.validate()
        self.id = id
        self.settings = settings
        random = SplitMix64(seed: seed)
        hardState = state.hardState
        snapshot = state.snapshot
        log = Log(snapshot: state.snapshot, entries: state.entries)
        persistence = Persistence(durable: log.last.index)
        commitIndex = state.snapshot.position.index
        appliedIndex = state.snapshot.position.index
        restartElectionTimer()
    }

    package var term: Term { hardState.term }

    /// The latest membership configuration in the log, even if it is not yet committed.
    package var configuration: Configuration { log.configuration }

    /// The position of the last entry, which may be neither committed nor durable.
    package var lastPosition: Position { log.last }

    package mutating func handle(_ event: Event) -> Output {
        guard fault == nil else { return faultOutput() }
        switch event {
        case .tick: tick()
        case .message(let message): receive(message)
        case .propose(let proposals): propose(proposals)
        case .change(let token, let change): self.beginChange(token, change)
        case .transfer(let token, let target): transfer(token, to: target)
        case .compact(let index, let state): compact(through: index, state: state)
        case .persisted(let number): writePersisted(number)
        }
        return finishEvent()
    }

    /// Checks the log and the indices into it. Only tests call it, because it scans the log. A replica that
    /// has a fault or mutations is exempt.
    package func assertInvariants() {
        guard fault == nil, mutations.isEmpty else { return }
        log.assertInvariants()
        assert(log.last.term <= term, "no entry is from a future term")
        assert(log.base.index <= snapshot.position.index, "the snapshot covers every discarded entry")
        assert(commitIndex <= log.last.index, "the log contains every committed entry")
        if pendingRestore == nil {
            assert(appliedIndex <= persistence.durableIndex, "only durable entries are applied")
        }
        guard role == .leader else { return }
        for follower in leadership.followers {
            assert(follower.member != id, "a leader counts itself only once toward a majority")
        }
    }

    private mutating func finishEvent() -> Output {
        if role == .leader, fault == nil { advanceLeader() }
        emitCommitted()
        if fault != nil { return faultOutput() }
        assert(appliedIndex <= commitIndex, "only committed entries are applied")
        assert(snapshot.position.index <= commitIndex, "a snapshot contains only committed entries")
        assert(persistence.durableIndex <= log.last.index, "only entries in the log count as synced")
        output.write = persistence.takeWrite(hardState: hardState, snapshot: snapshot, log: log)
        output.messages += persistence.releaseMessages(heldMax: settings.heldMessagesMax)
        defer { output = Output() }
        return output
    }

    private func faultOutput() -> Output {
        var output = Output()
        output.fault = fault
        return output
    }

    /// Adds a pending snapshot and newly committed entries to the output. Entries and snapshots
    /// must first be durable locally, so that the state machine is never ahead of the log on disk.
    private mutating func emitCommitted() {
        if let restore = pendingRestore, persistence.durableIndex >= restore.position.index {
            pendingRestore = nil
            output.snapshotToRestore = restore
            appliedIndex = restore.position.index
            (appliedBytes, isCompactionRequested) = (0, false)
        }
        let end = min(commitIndex, persistence.durableIndex)
        if pendingRestore == nil, appliedIndex < end {
            output.committedEntries = Array(log.entries(appliedIndex + 1...end))
            appliedIndex = end
            appliedBytes += output.committedEntries.reduce(0) { $0 + $1.costBytes }
        }
        if appliedBytes > settings.compactionBytes, !isCompactionRequested {
            isCompactionRequested = true
            output.isCompactionDue = true
        }
    }

    /// Queues a message. If `afterSync` is true, the message is held until all writes so far are durable,
    /// including this event's.
    mutating func send(_ body: Message.Body, to member: Member, term: Term? = nil, afterSync: Bool) {
        let message = Message(from: id, to: member, term: term ?? self.term, body: body)
        if afterSync, !mutations.contains(.respondsBeforeWrite) {
            persistence.hold(message)
        } else {
            output.messages.append(message)
        }
    }

    mutating func reject(_ token: UInt64, _ reason: Rejection) {
        output.rejections.append(RejectedRequest(token: token, reason: reason))
    }
}
