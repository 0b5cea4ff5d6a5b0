import ApusBase
import ApusReplicationCore
import Synchronization

/// Receives a snapshot in chunks, and installs it as a partition's state store.
package final class SnapshotWriter: Sendable {
    private enum Phase {
        case writing
        case complete
        case ended
    }

    package let header: SnapshotHeader
    private let imageID: UInt64
    private let incoming: IncomingSnapshots
    private let file: IncomingFile
    private let journalWriter: JournalWriter
    private let queue: SnapshotQueue
    private let phase = Mutex(Phase.writing)

    /// Creates a writer. `image` is a random ID that names the completed file and identifies it in the
    /// journal.
    init(
        header: SnapshotHeader, image: UInt64, incoming: IncomingSnapshots, journalWriter: JournalWriter,
        queue: SnapshotQueue
    ) {
        self.header = header
        self.incoming = incoming
        self.journalWriter = journalWriter
        self.queue = queue
        self.imageID = image
        file = IncomingFile(header, path: incoming.temporaryPath(header.partition))
    }

    deinit { cancel() }

    /// Writes the next chunk. It can be called from any thread and does not block on the disk. `reply` is
    /// called once, on a store thread, with the number of chunks written.
    ///
    /// After the last chunk, the file is synced and verified, which takes about one second per gigabyte. An
    /// error cancels the import and deletes the file.
    package func write(
        _ chunk: SnapshotChunk, reply: @escaping @Sendable (Result<Int, SnapshotError>) -> Void
    ) {
        queue.async { [self] in
            do throws(SnapshotError) {
                let next: Int = try writeChunk(chunk)
                if next < header.chunkCount { reply(.success(next)) } else { try completeFile(reply) }
            } catch {
                cancel()
                reply(.failure(error))
            }
        }
    }

    /// Installs the snapshot once the journal has written all earlier entries. Call it after the last chunk.
    ///
    /// Do not append records or truncations to the partition until `reply` is called. The log then continues
    /// from the snapshot's position. A crash leaves either the old state store and log, or the snapshot.
    /// - Parameter reply: Called once on a store thread when the installation is durable. It receives
    ///   `.ended` immediately if the snapshot is incomplete, cancelled or already installed. If the store
    ///   fails, `onFailure` reports the error, and `reply` is called when the store closes.
    package func install(
        oldCopy disposal: CopyDisposal = .delete,
        reply: @escaping @Sendable (Result<Void, SnapshotError>) -> Void
    ) {
        let isComplete = phase.withLock { phase in
            guard phase == .complete else { return false }
            phase = .ended
            return true
        }
        guard isComplete else { return reply(.failure(.ended)) }
        incoming.wait(for: header.partition, reply)
        switch incoming.oldCopies.disposal(of: header.partition, requested: disposal) {
        case .delete: commit()
        case .keepBriefly:
            queue.async { [self] in
                incoming.oldCopies.prepare(header.partition, image: imageID)
                commit()
            }
        case .setAside:
            var request = JournalWriter.ReadRequest(
                partition: header.partition, position: .zero, bytesMax: .max
            ) {
                [self] records in queue.async { self.setAside(records) }
            }
            request.skipsLostRecords = true
            journalWriter.read(request)
        }
    }

    /// Commits the snapshot only if the old copy can be kept.
    private func setAside(_ records: [LogRecord]?) {
        do throws(StoreError) {
            guard let records else { throw .damaged(what: "the journal", detail: "a row is unreadable") }
            try incoming.oldCopies.prepare(header.partition, image: imageID, records: records)
            commit()
        } catch {
            incoming.remove(header.partition, image: imageID)
            incoming.end(header.partition, .failure(.store(error)))
        }
    }

    private func commit() {
        // Keep only the most recent epochs, because the journal retains at most `epochsMax`.
        let epochs = Array(header.epochs.suffix(LogIndex.epochsMax))
        let reset = LogReset(mark: header.mark, epochs: epochs, image: imageID)
        if !journalWriter.append(ControlEntry(partition: header.partition, kind: .reset(reset))) {
            incoming.end(header.partition, .failure(.store(.closed)))
        }
    }

    /// Cancels the import and deletes its file. Does nothing after `install`.
    package func cancel() {
        let isFirst = phase.withLock { phase in
            defer { phase = .ended }
            return phase != .ended
        }
        guard isFirst else { return }
        queue.async { [header, imageID, incoming, file] in
            file.close()
            guard incoming.isInProgress(header.partition) else { return }
            incoming.remove(header.partition, image: imageID)
            incoming.end(header.partition, .failure(.ended))
        }
    }

    private func writeChunk(_ chunk: SnapshotChunk) throws(SnapshotError) -> Int {
        guard phase.withLock({ $0 == .writing }), incoming.isInProgress(header.partition) else {
            throw .ended
        }
        do throws(StoreError) {
            if chunk.index == 0 { try incoming.createDirectory() }
        } catch {
            throw .store(error)
        }
        let next = try file.append(chunk)
        incoming.didWrite(chunk.bytes.count, of: header.partition)
        return next
    }

    /// Verifies that the file is a valid state store at the header's position, and gives it its final name.
    /// Chunk hashes cannot detect a file that was already wrong at the sender.
    /// - Parameter reply: Called after the directory sync, unless this method throws.
    private func completeFile(
        _ reply: @escaping @Sendable (Result<Int, SnapshotError>) -> Void
    ) throws(SnapshotError) {
        file.close()
        let path = incoming.temporaryPath(header.partition)
        do throws(StoreError) {
            let end = LogEnd(
                epoch: header.mark.epoch, position: header.mark.position, hash: header.mark.hash,
                time: header.time)
            try Self.verifyFile(path, endsAt: end)
            try incoming.renameCompletedFile(header.partition, image: imageID, on: queue) { [self] failure in
                reply(finishWriting(syncFailure: failure))
            }
        } catch {
            if case .damaged(_, let detail) = error { throw .headerMismatch(detail) }
            throw .store(error)
        }
    }

    private func finishWriting(syncFailure: StoreError?) -> Result<Int, SnapshotError> {
        if let syncFailure {
            cancel()
            return .failure(.store(syncFailure))
        }
        return phase.withLock { phase in
            guard phase == .writing else { return .failure(.ended) }
            phase = .complete
            return .success(header.chunkCount)
        }
    }

    private static func verifyFile(_ path: String, endsAt end: LogEnd) throws(StoreError) {
        let file = try StateFile(path: path, what: "the snapshot \(path)", isImmutable: true)
        try file.checkIntegrity()
        guard file.appliedEnd == end else {
            throw .damaged(
                what: path, detail: "its state store ends at record \(file.appliedEnd.position.rawValue)")
        }
    }
}
