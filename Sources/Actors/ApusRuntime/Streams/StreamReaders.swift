import ApusActorCore
import ApusActorData
import ApusBase
import ApusExecutor
import ApusProtocol
import ApusStorage
import ApusWorkflowCore
import Logging

/// The readers of the durable streams in one partition.
///
/// A reader is a cursor and a streamed reply. It neither wakes its actor nor keeps it awake: events come from
/// the actor's memory if the actor is there, and otherwise from the state store. When the epoch ends, the
/// open requests fail with `node.moved`, and their senders resume at the next owner.
final class StreamReaders {
    /// The progress of fetching a reader's next events into the page cache.
    private enum Prefetch { case notStarted, pending, finished }

    /// One open read request. `@unchecked Sendable`: other threads only pass the reference back to the shard.
    private final class Reader: @unchecked Sendable {
        let request: ShardRequest
        let output: any ReplyStream
        var streamRequest = StreamRequest(name: "")
        /// The reader's position, or nil while the stream does not exist.
        var cursor: StreamCursor?
        var prefetch: Prefetch = .notStarted

        init(_ request: ShardRequest, _ output: any ReplyStream) {
            self.request = request
            self.output = output
        }

        var address: ActorAddress { request.request.target }

        func deliver(_ entry: StreamEntry) {
            request.yield(.value(entry.json, position: entry.offset.description))
        }

        /// Delivers the available events, and returns whether the final event was among them.
        func advance(in log: StreamLog, _ fetch: StreamLog.Fetch) throws -> Bool {
            guard var moved = cursor else { return false }
            defer { cursor = moved }
            return try moved.advance(in: log, fetch, hasCredit: { output.hasCredit }, deliver: deliver)
        }

        /// Sends a synthetic final event, for a stream that has no stored one.
        func end(_ end: StreamEnd) {
            request.yield(.opened)
            deliver(StreamEntry(offset: .terminal, kind: .end(end)))
            request.reply(.success(.output(.null)))
        }
    }

    /// Access to an actor's streams, in memory or in the state store.
    private struct Source {
        var actor: ActorID
        var stream: (_ name: String) throws -> StreamLog?
        var fetch: StreamLog.Fetch
        /// How the actor's run has ended; nil if the run can still create a stream, or the kind has no run.
        var runEnd: () throws -> StreamEnd?
    }

    /// Twice the data that a reader's credit allows.
    private static let prefetchBytes: Int = 128 << 10

    private unowned let partition: OwnedPartition
    private var readers: [ActorAddress: [ObjectIdentifier: Reader]] = [:]

    init(_ partition: OwnedPartition) { self.partition = partition }

    /// Starts a reader. Errors that this method throws may depend on uncommitted records.
    func add(_ request: ShardRequest, _ document: Payload) throws {
        guard let output = request.request.stream else { throw ActorError.streamRequired }
        let reader = Reader(request, output)
        let partition = partition
        let readerCount = readers[reader.address]?.count ?? 0
        guard readerCount < partition.shard.settings.waitersMax else {
            throw ActorError.overloaded
        }
        let start = output.attach {
            [weak reader, weak partition, executor = partition.shard.executor] signal in
            guard let reader, let partition else { return }
            executor.post { partition.streamReaders.receive(signal, for: reader) }
        }
        reader.streamRequest = try StreamRequest(document, after: start.position)
        guard reader.streamRequest.position != .after(.terminal) else {
            return request.reply(.success(.output(.null)))
        }
        readers[reader.address, default: [:]][ObjectIdentifier(reader)] = reader
        advance([reader], of: reader.address)
    }

    /// Delivers the newly committed events of an actor.
    func advance(_ address: ActorAddress) {
        if !readers.isEmpty, let all = readers[address] { advance(Array(all.values), of: address) }
    }

    /// Closes the stream readers of a destroyed actor. Called after the destruction is committed.
    func didDestroy(_ address: ActorAddress, _ registry: StreamRegistry) {
        for reader in (readers.removeValue(forKey: address) ?? [:]).values {
            // The stored events are deleted, so a reader can receive only the events that are still in
            // memory.
            let fetch: StreamLog.Fetch = { _, _ in throw ActorError.destroyed(address) }
            if let log = registry.streams[reader.streamRequest.name] {
                if reader.cursor == nil { reader.cursor = try? StreamCursor(at: .beginning, in: log, fetch) }
                if (try? reader.advance(in: log, fetch)) == true {
                    reader.request.reply(.success(.output(.null)))
                    continue
                }
            }
            reader.end(.destroyed)
        }
    }

    private func receive(_ signal: StreamSignal, for reader: Reader) {
        guard readers[reader.address]?[ObjectIdentifier(reader)] != nil else { return }
        guard signal == .closed else { return advance([reader], of: reader.address) }
        remove(reader)
        reader.request.abandon()
    }

    private func remove(_ reader: Reader) {
        readers[reader.address]?[ObjectIdentifier(reader)] = nil
        if readers[reader.address]?.isEmpty == true { readers[reader.address] = nil }
    }

    private func advance(_ some: [Reader], of address: ActorAddress) {
        let some = some.filter { $0.prefetch != .pending }
        guard !partition.hasEnded, !some.isEmpty else { return }
        // If the actor is being destroyed, skip its started readers. `didDestroy` ends them after the commit.
        let isBeingDestroyed = partition.actors[address]?.run.record.status == .destroyed
        let source = Result { try self.source(of: address) }
        for reader in some where !isBeingDestroyed || reader.output.progress == .none {
            do {
                if try reader.request.isFinished || advance(reader, in: source.get()) { remove(reader) }
            } catch {
                remove(reader)
                fail(reader, with: error)
            }
        }
    }

    /// Sends the reader its available events, and returns whether the reader has finished.
    private func advance(_ reader: Reader, in source: Source) throws -> Bool {
        let streamRequest = reader.streamRequest
        guard let log = try source.stream(streamRequest.name) else {
            if reader.cursor != nil { throw ActorError.streamExpired(streamRequest.name) }
            if case .after = streamRequest.position { throw ActorError.unknownOffset(in: streamRequest.name) }
            guard streamRequest.waitsForCreation else { throw ActorError.streamNotFound(streamRequest.name) }
            // The stream does not exist yet, so all its events will be new. Start `latest` at the first
            // event.
            if streamRequest.position == .latest { reader.streamRequest.position = .oldest }
            reader.request.yield(.opened)
            guard let end = try source.runEnd() else { return false }
            partition.shard.whenCommitted(partition, .call { reader.end(end) })
            return true
        }
        let cursor = try reader.cursor ?? StreamCursor(at: streamRequest.position, in: log, source.fetch)
        // A new reader opens only when its first events can follow.
        if let cursor, let events = uncachedEvents(for: reader, after: cursor, in: log, of: source.actor) {
            advance(reader, afterFetching: events)
            return false
        }
        if reader.cursor == nil, cursor != nil {
            reader.cursor = cursor
            reader.request.yield(.opened)
        }
        guard try reader.cursor == nil || reader.advance(in: log, source.fetch) else { return false }
        reader.request.reply(.success(.output(.null)))
        return true
    }

    private func uncachedEvents(
        for reader: Reader, after cursor: StreamCursor, in log: StreamLog, of actor: ActorID
    ) -> Footprint? {
        guard reader.prefetch == .notStarted, let indices = log.storedIndices(after: cursor.index),
            reader.output.hasCredit
        else { return nil }
        let events = Footprint.items(
            .stream, of: actor, from: log.header.id(ofEvent: indices.lowerBound),
            through: log.header.id(ofEvent: indices.upperBound), bytes: Self.prefetchBytes)
        return partition.loader.shouldWait(for: events) ? events : nil
    }

    private func advance(_ reader: Reader, afterFetching events: Footprint) {
        reader.prefetch = .pending
        partition.loader.wait(for: events) { [self] in
            guard readers[reader.address]?[ObjectIdentifier(reader)] != nil else { return }
            reader.prefetch = .finished
            advance([reader], of: reader.address)
            reader.prefetch = .notStarted
        }
    }

    private func fail(_ reader: Reader, with error: any Error) {
        guard let error = error as? ActorError else {
            partition.shard.logger.error("cannot read a stream of \(reader.address): \(error)")
            return reader.request.reply(.failure(.hostFailure(error)))
        }
        // Confirm partition ownership before replying. Otherwise a former owner could reject a valid offset
        // that the new owner issued.
        partition.shard.replyToRead(reader.request, with: .failure(error))
    }

    private func source(of address: ActorAddress) throws -> Source {
        let store = partition.shard.store
        let id = partition.id
        func fetch(_ actor: ActorID) -> StreamLog.Fetch {
            { from, through in
                try store.items(from: from, through: through, of: actor, in: id, space: .stream)
                    .map { ($0.id, $0.body) }
            }
        }
        if let actor = partition.actors.loadedActor(at: address) {
            guard actor.run.record.status != .destroyed else { throw ActorError.notFound(address) }
            let part = actor.parts.streams
            let fetch = fetch(actor.id)
            return Source(
                actor: actor.id,
                stream: { part.isInUse ? part.stream(named: $0) : try StreamLog.load(named: $0, fetch) },
                fetch: fetch,
                runEnd: { try actor.rejectsMessages ? StreamEnd(actor.run.record.workflowStatus) : nil }
            )
        }
        guard let stored = try store.actor(at: address, in: id), !stored.isTombstone else {
            throw ActorError.notFound(address)
        }
        func runEnd() throws -> StreamEnd? {
            let record = try stored.runRecord()
            guard let status = record?.workflowStatus, status.hasEnded else { return nil }
            let storage = StoredItems(store: store, actor: stored.id, partition: id)
            let hasNoRun = try status == .completed && !storage.hasItems(in: .history)
            return hasNoRun ? nil : StreamEnd(status)
        }
        return Source(
            actor: stored.id,
            stream: { try StreamLog.load(named: $0, fetch(stored.id)) }, fetch: fetch(stored.id),
            runEnd: runEnd)
    }
}

extension StreamOffset {
    /// The offset of a final event that is not stored. A reader that resumes after it receives nothing.
    fileprivate static let terminal = StreamOffset(index: 0, checksum: 0)
}

extension StreamEnd {
    /// Converts a run's final status to the reason that its streams ended. The run's error is not exposed to
    /// readers.
    init(_ status: StoredRunStatus) {
        switch status {
        case .completed: self = .finished
        case .failed: self = .failed("the run failed")
        default: self = .cancelled
        }
    }
}
