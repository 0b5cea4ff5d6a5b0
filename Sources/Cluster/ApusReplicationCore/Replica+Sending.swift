import ApusBase

/// Sends records from the owner to the other replicas.
///
/// The owner sends empty probes until a replica responds, and then one append at a time until their logs
/// match. After that, it pipelines appends up to the window size.
extension Replica {
    mutating func flush(_ now: UInt64, _ effects: inout [ReplicaEffect]) {
        requestLogEnds(now, &effects)
        guard let count = owner?.peers.count, let start = owner?.start else { return }
        if log.end.position <= start {
            // Only a relay sends records before the epoch has its first record.
            guard isRelay, owner?.hasStartedEpoch == true else { return }
            if isRelayWithoutRecords {
                requestPeerLogs(now, &effects)
                return
            }
        }
        for index in 0..<count { sendPendingRecords(index, now, &effects) }
    }

    private mutating func sendPendingRecords(_ index: Int, _ now: UInt64, _ effects: inout [ReplicaEffect]) {
        // Do not bind the peer to a local variable, because `send` would then trigger a copy-on-write of its
        // `inFlight` array.
        while owner?.peers[index].shouldSend(through: log.end.position, commitPosition, settings, now) == true
        {
            let mustProbe = owner?.peers[index].state == .probe
            if mustProbe, owner?.peers[index].hasResponded == false { return sendProbe(index, now, &effects) }
            guard let append = nextAppend(index) else { return requestLogRead(index, &effects) }
            send(append, index, now, &effects)
            if append.records.isEmpty || mustProbe { return }
        }
    }

    /// Sends an empty append to check whether the replica's log matches the owner's. The append refers to the
    /// record before the replica's `next` position. If the owner has no mark for that record, it uses
    /// `log.base` or `log.end` instead.
    private mutating func sendProbe(_ index: Int, _ now: UInt64, _ effects: inout [ReplicaEffect]) {
        guard let owner else { return }
        let peer = owner.peers[index]
        sendMissedLogCheck(to: peer.replica.node, &effects)
        let known = LogPosition(rawValue: peer.next.rawValue - 1)
        var previous = peer.sentMark
        if known == .zero || known != previous.position {
            if known > .zero, let mark = log.mark(at: known) {
                previous = mark
            } else {
                // Never probe at position zero, because followers do not acknowledge it.
                previous = log.base.position > .zero ? log.base : log.end
                self.owner?.peers[index].clearInFlight()
            }
        }
        self.owner?.peers[index].next = previous.position.next
        send(
            Append(
                epoch: owner.epoch, probe: peer.probeNumber, previous: previous, committed: commitPosition,
                records: []), index, now, &effects)
    }

    /// Returns the next append for a replica, or nil if its records must be read from the journal.
    private func nextAppend(_ index: Int) -> Append? {
        guard let epoch = owner?.epoch, let next = owner?.peers[index].next,
            let probe = owner?.peers[index].probeNumber,
            let previous = log.mark(at: LogPosition(rawValue: next.rawValue - 1))
        else {
            return nil
        }
        var records: [LogRecord] = []
        var bytes = 0
        var position = next
        while let record = log.record(at: position) {
            guard !record.bytes.isEmpty else {
                if records.isEmpty { return nil }
                break
            }
            guard records.isEmpty || bytes + record.bytes.count <= settings.appendBytesMax else { break }
            records.append(record)
            bytes += record.bytes.count
            position = position.next
        }
        return Append(
            epoch: epoch, probe: probe, previous: previous, committed: commitPosition, records: records)
    }

    private mutating func send(
        _ append: Append, _ index: Int, _ now: UInt64, _ effects: inout [ReplicaEffect]
    ) {
        guard let node = owner?.peers[index].replica.node else { return }
        owner?.peers[index].recordSend(append, now)
        effects.append(.send(.append(append), to: node))
    }

    // MARK: Catching up from the journal or a snapshot

    private mutating func requestLogRead(_ index: Int, _ effects: inout [ReplicaEffect]) {
        guard let peer = owner?.peers[index] else { return }
        owner?.peers[index].state = .reading
        effects.append(
            .readLog(
                for: peer.replica, after: LogPosition(rawValue: peer.next.rawValue - 1),
                bytesMax: settings.appendBytesMax))
    }

    mutating func logRead(
        _ replica: ReplicaID, _ position: LogPosition, _ records: [LogRecord]?, _ now: UInt64,
        _ effects: inout [ReplicaEffect]
    ) {
        guard let owner, let index = owner.peers.firstIndex(where: { $0.replica == replica }),
            owner.peers[index].state == .reading
        else { return }
        sendMissedLogCheck(to: replica.node, &effects)
        guard let records, let first = records.first else {
            self.owner?.peers[index].state = .probe
            self.owner?.peers[index].waitingSince = now
            return startSnapshot(index, &effects)
        }
        self.owner?.peers[index].state = .probe
        self.owner?.peers[index].waitingSince = nil
        let previous = LogMark(
            position: position, epoch: log.epoch(at: position), hash: first.previousHash)
        send(
            Append(
                epoch: owner.epoch, probe: owner.peers[index].probeNumber, previous: previous,
                committed: commitPosition, records: records), index, now, &effects)
    }

    /// Starts sending a snapshot to a replica that is damaged or too far behind.
    ///
    /// If commits still wait for the replica, this method only sets `needsSnapshot`. The replica must leave
    /// the in-sync set first, because the snapshot may lack records that the replica has acknowledged.
    private mutating func startSnapshot(_ index: Int, _ effects: inout [ReplicaEffect]) {
        guard let owner else { return }
        let peer = owner.peers[index]
        self.owner?.peers[index].needsSnapshot = true
        guard !owner.requiredReplicas.contains(peer.replica), peer.state != .snapshot else { return }
        // Earlier acknowledgements no longer count, because the snapshot may end before them (R9).
        self.owner?.peers[index].match = .zero
        self.owner?.peers[index].caughtUpSince = nil
        self.owner?.peers[index].isJoining = false
        guard !owner.isRelay else { return }
        self.owner?.peers[index].state = .snapshot
        effects.append(.sendSnapshot(to: peer.replica))
    }

    mutating func handleDamageReport(_ sender: NodeIncarnation, _ effects: inout [ReplicaEffect]) {
        guard let index = owner?.peers.firstIndex(where: { $0.replica == sender.replica }) else { return }
        owner?.peers[index].process = sender
        owner?.peers[index].hasReportedDamage = true
        guard !isCheckingLogs else {
            owner?.peers[index].needsSnapshot = true
            return
        }
        // Keep probing, because the replica may recover without a snapshot.
        if owner?.peers[index].state == .stream { owner?.peers[index].probeFromMatch() }
        sendMissedLogCheck(to: sender.node, &effects)
        effects.append(.send(logDescription, to: sender.node))
        startSnapshot(index, &effects)
    }

    mutating func snapshotEnded(_ replica: ReplicaID, _ now: UInt64) {
        guard let index = owner?.peers.firstIndex(where: { $0.replica == replica }),
            owner?.peers[index].state == .snapshot
        else { return }
        owner?.peers[index].state = .probe
        owner?.peers[index].needsSnapshot = false
        if owner?.peers[index].hasReportedDamage == true {
            // It may have recovered briefly, and acknowledged records that the snapshot has since replaced
            // (R9).
            owner?.peers[index].match = .zero
            owner?.peers[index].hasReportedDamage = false
        }
        owner?.peers[index].probeFromMatch()
        // The snapshot's position is not known here, so probe from the end of the log.
        owner?.peers[index].next = log.end.position.next
    }
}

extension Progress {
    /// Returns whether a probe, records or a new commit position can be sent now.
    fileprivate func shouldSend(
        through end: LogPosition, _ committed: LogPosition, _ settings: ReplicationSettings, _ now: UInt64
    ) -> Bool {
        switch state {
        case .reading, .snapshot: false
        case .probe: waitingSince == nil
        case .stream where next <= end: inFlightBytes < settings.windowBytesMax
        case .stream: committed > announcedCommit && now >= lastSentAt &+ settings.announceAfterMicros
        }
    }

    /// Records an append as in flight.
    mutating func recordSend(_ append: Append, _ now: UInt64) {
        if let last = append.records.last {
            let bytes = append.records.reduce(0) { $0 + $1.bytes.count }
            next = last.mark.position.next
            sentMark = last.mark
            inFlight.append((last.mark.position, bytes))
            inFlightBytes += bytes
            if behindSince == nil { behindSince = now }
        }
        if waitingSince == nil, !append.records.isEmpty || state == .probe { waitingSince = now }
        lastSentAt = now
        announcedCommit = append.commitPosition
    }
}
