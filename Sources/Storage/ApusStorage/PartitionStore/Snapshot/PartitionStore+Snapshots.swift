import ApusBase
import ApusReplicationCore

/// Partition snapshots, for replicas that are too far behind to catch up from the journal
/// (`docs/internals/decisions/0011-snapshots-as-files.md`).
extension PartitionStore {
    /// Takes a snapshot of a partition's applied state. It can be called from any thread and does not block
    /// on the disk.
    ///
    /// Records continue to be applied, and the journal retains those after the snapshot. If the state store's
    /// write-ahead log or the journal exceeds its configured limit, further reads of the snapshot fail.
    /// - Parameters:
    ///   - partition: the partition to export.
    ///   - epoch: the epoch of the sending owner.
    ///   - epochs: the epoch starts known to the local replica.
    ///   - reply: called once, on a store thread.
    package func exportSnapshot(
        of partition: PartitionID, epoch: Epoch, epochs: [EpochStart],
        reply: @escaping @Sendable (Result<SnapshotReader, SnapshotError>) -> Void
    ) {
        snapshots.queue.async { [self] in
            do throws(SnapshotError) {
                reply(.success(try export(partition, epoch, epochs)))
            } catch {
                reply(.failure(error))
            }
        }
    }

    /// Opens a snapshot on the snapshot thread.
    func export(
        _ partition: PartitionID, _ epoch: Epoch, _ epochs: [EpochStart]
    ) throws(SnapshotError) -> SnapshotReader {
        guard partition.rawValue < applier.storeSet.count else { throw .unknownPartition }
        let tables = applier.storeSet[Int(partition.rawValue)]
        defer { applier.storeSet.closeIdle() }
        let held: StateImage?
        do throws(StoreError) {
            held = try tables.holdImage(template: applier.template, pins: snapshots.pins)
        } catch {
            if case .locked = error { throw .store(error) }
            if case .partitionDamaged = error { throw .store(error) }
            // Stop the store: a failed sync may lose data even if the next sync succeeds (D16, R14).
            if error != .closed { failureLatch.fail(error) }
            throw .store(error)
        }
        guard let image = held else {
            throw .store(
                .io(
                    operation: "copying the write-ahead log", path: tables.path,
                    reason: "the state store is being read"))
        }
        let end = image.end
        let header = SnapshotHeader(
            id: snapshots.makeSnapshotID(), partition: partition, epoch: epoch,
            mark: LogMark(position: end.position, epoch: end.epoch, hash: end.hash), time: end.time,
            epochs: epochs, tableFormat: stateStoreFormat, byteCount: image.byteCount,
            chunkBytes: snapshots.chunkBytes)
        return SnapshotReader(
            header: header, journal: snapshots.pins.pin(partition, after: end.position), image: image,
            tables: tables, queue: snapshots.queue)
    }

    private var stateStoreFormat: UInt32 {
        applier.storeSet.markedVersion.map { UInt32($0.rawValue) } ?? UInt32(StateFile.firstVersion)
    }

    /// Begins a snapshot import, without writing to disk. If `isDamaged` is true, the snapshot replaces the
    /// local state store even if it is older.
    /// - Throws: `.older` if the snapshot is not ahead of the state store, `.busy` if the partition is
    ///   already importing one, `.noSpace`, `.newerFormat` or `.unknownPartition`.
    /// - Precondition: `StoreConfiguration.isReplicated` is set.
    package func importSnapshot(
        _ header: SnapshotHeader, replacingDamaged isDamaged: Bool = false
    ) throws(SnapshotError) -> SnapshotWriter {
        guard header.partition.rawValue < applier.storeSet.count else { throw .unknownPartition }
        guard header.tableFormat <= FormatVersion.current.rawValue else {
            throw .newerFormat(found: header.tableFormat, newest: UInt32(FormatVersion.current.rawValue))
        }
        let applied = appliedPosition(of: header.partition)
        guard header.mark.position > applied || isDamaged else { throw .older(than: applied) }
        // An empty snapshot deletes a replica, which must work on a full disk.
        if header.mark != .origin {
            let isReplacement = applied > .zero || isDamaged
            try checkSpace(for: header.partition, byteCount: header.byteCount, isReplacement: isReplacement)
        }
        try snapshots.incoming.begin(header.partition, byteCount: header.byteCount)
        return SnapshotWriter(
            header: header, image: snapshots.makeSnapshotID(), incoming: snapshots.incoming,
            journalWriter: journalWriter,
            queue: snapshots.queue)
    }

    package var oldCopies: OldCopies { snapshots.incoming.oldCopies }

    /// Deletes the expired old copies in the background, and reports each set-aside copy once.
    package func reviewOldCopies(
        onSetAside: @escaping @Sendable (_ path: String) -> Void,
        onFailure: @escaping @Sendable (any Error) -> Void
    ) {
        let spareBytes = applier.disk.bytesAboveReserve(backlogBytes: backlogBytes)
        snapshots.queue.async { [oldCopies] in
            do {
                for path in try oldCopies.findSetAsideCopies() { onSetAside(path) }
                try oldCopies.removeExpiredCopies(spareBytes: spareBytes)
            } catch {
                onFailure(error)
            }
        }
    }

    /// Saves synced, unapplied records as an `UncertainTail`. `reply` is called once on a store thread, with
    /// the warning for the operator, or nil if the records contain no turn.
    package func saveTail(
        of partition: PartitionID, after position: LogPosition, through last: LogPosition,
        reply: @escaping @Sendable (Result<String?, any Error>) -> Void
    ) {
        // Earlier records name the actors that the state store does not have yet.
        let start: LogPosition = min(position, appliedPosition(of: partition))
        readLog(of: partition, after: start, bytesMax: .max) { [self] found in
            let records: [LogRecord] = (found ?? []).filter { $0.mark.position <= last }
            guard let end = records.last?.mark, end.position == last else {
                reply(.failure(StoreError.damaged(what: "the journal", detail: "a row is unreadable")))
                return
            }
            snapshots.queue.async { [self] in
                do {
                    let tail = try UncertainTail(records, of: partition, after: position) { id in
                        try? actorHeader(id, in: partition)?.address
                    }
                    reply(.success(try oldCopies.save(tail, endingAt: end)))
                } catch {
                    reply(.failure(error))
                }
            }
        }
    }

    /// Removes a partition's log and state store atomically, by installing an empty snapshot.
    ///
    /// Do not append to the partition before `reply` is called. It receives `.busy` if the partition is
    /// importing a snapshot or has a `JournalPin`, for example during a backup.
    package func removeReplica(
        of partition: PartitionID, _ disposal: CopyDisposal,
        reply: @escaping @Sendable (Result<Void, SnapshotError>) -> Void
    ) {
        let bytes = applier.template
        let header = SnapshotHeader(
            id: snapshots.makeSnapshotID(), partition: partition, epoch: Epoch(rawValue: 0), mark: .origin,
            time: 0,
            epochs: [], tableFormat: stateStoreFormat, byteCount: bytes.count, chunkBytes: bytes.count)
        guard snapshots.pins.oldestPinned[partition] == nil,
            let writer = try? importSnapshot(header, replacingDamaged: true)
        else {
            reply(.failure(.busy))
            return
        }
        var hash = SnapshotHash(header)
        hash.add(bytes)
        writer.write(SnapshotChunk(index: 0, hash: hash.value, bytes: bytes)) { result in
            if case .failure(let error) = result {
                reply(.failure(error))
            } else {
                writer.install(oldCopy: disposal, reply: reply)
            }
        }
    }
}
