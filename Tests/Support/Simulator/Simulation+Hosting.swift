import ApusBase
import ApusClusterCore
import ApusReplicationCore

/// The counter host, which executes turns ahead of their commit and holds responses in the output gate.
extension Simulation {
    /// Proposes commands to the control plane. `requests` lists the in-sync set changes, if any, from which
    /// the commands were built.
    func propose(
        _ commands: [Command], for requests: [MembershipRequest], _ index: Int, _ process: SimulatedProcess
    ) {
        let token = process.nextToken
        process.nextToken += 1
        if !requests.isEmpty {
            process.proposals[token] = requests
            for request in requests { requestedRemovals[request.partition, default: Removals()].add(request) }
            addTrace(
                "m\(index) proposes "
                    + requests.map { "\($0.change) for p\($0.partition.rawValue)" }.joined(separator: ", "))
        }
        performEffects(process.client.handle(.propose(token: token, commands)), at: index)
    }

    // MARK: Ownership

    func startHosting(
        _ epoch: Epoch, _ end: LogMark, _ partition: PartitionID, _ index: Int, _ process: SimulatedProcess
    ) {
        // Build the new owner's state by applying the whole log, which must be on disk by now.
        var stored = machines[index].disk.partitions[Int(partition.rawValue)]
        stored.apply(through: end.position)
        guard stored.end == end, stored.appliedPosition == end.position else {
            return checker.fail(
                "m\(index) leads p\(partition.rawValue) after \(end), its disk has \(stored.end)")
        }
        process.hosts[partition] = SimulatedHost(
            epoch: epoch, state: stored.counterState, end: end, time: now)
        append(kind: .epochStart, [], to: partition, index, process)
    }

    /// Stops hosting a counter. Pending calls have unknown outcomes, and their clients retry.
    func endCounter(_ partition: PartitionID, _ index: Int, _ process: SimulatedProcess) {
        guard let host = process.hosts.removeValue(forKey: partition) else { return }
        let reads = host.reads.sorted { $0.key < $1.key }.map(\.value.call)
        for call in reads + host.gatedReplies.map(\.call) {
            sendReply(SimulatedReply(call: call, result: nil), from: index)
        }
    }

    private func append(
        kind: JournalRecord.Kind, _ body: [UInt8], to partition: PartitionID, _ index: Int,
        _ process: SimulatedProcess
    ) {
        guard let host = process.hosts[partition] else { return }
        let position = host.end.position.next
        let (bytes, hash) = JournalRecord(
            kind: kind, partition: partition, epoch: host.epoch, position: position, time: now,
            previousHash: host.end.hash, body: body
        ).encoded()
        let mark = LogMark(position: position, epoch: host.epoch, hash: hash)
        let record = LogRecord(mark: mark, previousHash: host.end.hash, bytes: bytes)
        if settings.storage != nil { recordTrees[partition, default: RecordTree()].add(record) }
        process.hosts[partition]?.end = mark
        process.replication?.handle(.append([record]), of: partition, now: now)
    }

    /// Returns a call's partition. With R16 disabled, odd-numbered machines use a different mapping, as if
    /// they were bootstrapped separately.
    func targetPartition(of call: SimulatedCall, at index: Int) -> PartitionID {
        guard settings.disabledRule?.hasOwnConstants == true, index % 2 == 1 else { return call.partition }
        return PartitionID((Int(call.partition.rawValue) + 1) % settings.partitionCount)
    }

    func handleCall(_ call: SimulatedCall, _ index: Int, _ process: SimulatedProcess) {
        let partition = targetPartition(of: call, at: index)
        guard let host = process.hosts[partition], host.isServing, !host.isHandingOver else {
            return sendReply(SimulatedReply(call: call, result: nil), from: index)
        }
        switch call.kind {
        case .read:
            let id = process.nextToken
            process.nextToken += 1
            process.hosts[partition]?.reads[id] = (call, host.end.position, false)
            process.replication?.handle(.confirmRead(id), of: partition, now: now)
        case .increment:
            let known = host.state.lastReplies[UInt64(call.client)]
            if let known, known.sequence >= call.sequence {
                guard known.sequence == call.sequence else { return }
                process.hosts[partition]?.gatedReplies.append((host.end.position, call, known.result))
            } else {
                let change = SimulatedCounter.Change(
                    client: UInt64(call.client), sequence: call.sequence, result: host.state.total + 1)
                process.hosts[partition]?.state.total = change.result
                process.hosts[partition]?.state.lastReplies[change.client] = (change.sequence, change.result)
                append(kind: .turn, change.bytes, to: partition, index, process)
                process.hosts[partition]?.gatedReplies.append((host.end.position.next, call, change.result))
            }
            releaseReplies(partition, index, process)
        }
        finishRound(index)
    }

    func handleCommit(
        _ position: LogPosition, _ partition: PartitionID, _ index: Int, _ process: SimulatedProcess
    ) {
        guard let replica = process.replication?.replicas[partition] else { return }
        report.commits += 1
        let safe = min(position, replica.durablePosition)
        machines[index].disk.partitions[Int(partition.rawValue)].apply(through: safe)
        if let hash = machines[index].disk.partitions[Int(partition.rawValue)].hash(at: safe) {
            withChecker(at: index) { $0.recordCommit(partition, safe, hash, by: index) }
        }
        releaseReplies(partition, index, process)
    }

    /// Releases the responses whose records are committed (R17).
    private func releaseReplies(_ partition: PartitionID, _ index: Int, _ process: SimulatedProcess) {
        guard let replica = process.replication?.replicas[partition], let host = process.hosts[partition]
        else {
            return
        }
        let isGated = settings.disabledRule?.replication.contains(.outputGate) ?? true
        let committed = isGated ? replica.commitPosition : LogPosition(rawValue: .max)
        for (position, call, result) in host.gatedReplies where position <= committed {
            if let hash = replica.log.mark(at: position)?.hash
                ?? machines[index].disk.partitions[Int(partition.rawValue)].hash(at: position)
            {
                withChecker(at: index) { $0.acknowledge(partition, position, hash) }
            }
            sendReply(SimulatedReply(call: call, result: result), from: index)
        }
        process.hosts[partition]?.gatedReplies.removeAll { $0.position <= committed }
        for (id, read) in host.reads.sorted(by: { $0.key < $1.key })
        where read.isConfirmed && read.after <= committed {
            process.hosts[partition]?.reads[id] = nil
            let tables = machines[index].disk.partitions[Int(partition.rawValue)].counterState
            sendReply(SimulatedReply(call: read.call, result: tables.total), from: index)
        }
        endHandover(partition, host.epoch, index, process)
    }

    func completeRead(
        _ read: UInt64, _ partition: PartitionID, _ isConfirmed: Bool, _ index: Int,
        _ process: SimulatedProcess
    ) {
        if isConfirmed {
            process.hosts[partition]?.reads[read]?.isConfirmed = true
            releaseReplies(partition, index, process)
        } else if let lost = process.hosts[partition]?.reads.removeValue(forKey: read) {
            sendReply(SimulatedReply(call: lost.call, result: nil), from: index)
        }
    }

    // MARK: Snapshots

    func sendSnapshot(
        _ replica: ReplicaID, _ partition: PartitionID, _ epoch: Epoch, _ epochs: [EpochStart], _ index: Int,
        _ process: SimulatedProcess
    ) {
        let stored = machines[index].disk.partitions[Int(partition.rawValue)]
        if stored.damage != nil { checker.fail("D101: m\(index) copies the damaged p\(partition.rawValue)") }
        if let end = process.replication?.replicas[partition]?.log.end {
            recordTrees[partition]?.setEnd(end, in: epoch)
        }
        let mark = stored.record(at: stored.appliedPosition)?.mark ?? stored.base
        if let me = process.replication?.localInstance {
            let snapshot = PartitionSnapshot(
                mark: mark, epochs: epochs.filter { $0.firstPosition <= mark.position },
                counterState: stored.counterState,
                rows: stored.rows, time: stored.time)
            addTrace("m\(index) sends a snapshot of p\(partition.rawValue) up to \(mark) to \(replica)")
            send(
                .snapshot(partition, snapshot, epoch, from: me), from: index,
                to: machine(replica.node, seenBy: index), isControl: false)
        }
        events.schedule(
            .snapshotEnded(machine: index, process: process.number, partition, replica), at: now + 100_000)
    }

    private func sendReply(_ answer: SimulatedReply, from index: Int) {
        send(.answer(answer), from: index, to: machines.count + answer.call.client, isControl: false)
    }
}
