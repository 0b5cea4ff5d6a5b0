import Apus
import ApusActorCore
import ApusActorData
import ApusBase
import ApusExecutor
import ApusProtocol
import ApusStorage
import ApusWorkflowCore
import Logging
import Synchronization

/// Paginated listing of a node's actors.
extension ActorHost {
    /// The size in bytes above which no more actors are added to a page. The last actor can take the page
    /// past this size.
    private static let pageBytesMax = 4 << 20

    package func list(kind: String?, after: ActorAddress?, limit: Int) async throws(ActorError) -> Payload {
        let limit = min(max(1, limit), 1_000)
        let partitions: [PartitionID] = try await readablePartitions()
        var page: ActorPage
        if let kind, kind == ActorAddress.limitKind || kind == ActorAddress.taskKind {
            page = try await listLimits(kind: kind, after: after, limit: limit)
        } else {
            page = try await listActors(in: partitions, kind: kind, after: after, limit: limit)
        }
        guard await confirmReads(partitions) else { throw .moved }
        page.coverage = ActorPage.Coverage(listed: partitions.count, total: ring.partitionCount)
        return page.document
    }

    /// Returns the partitions that a list or a search reads, including those that are being handed over.
    func readablePartitions() async throws(ActorError) -> [PartitionID] {
        if let lost = store.lostPartitions.first { throw .partitionLost(lost) }
        var owned: [PartitionID] = []
        for shard in shards {
            owned += await shard.executor.run { shard.partitions.values.filter(\.hasServed).map(\.id) }
        }
        return owned
    }

    private func listActors(
        in partitions: [PartitionID], kind: String?, after: ActorAddress?, limit: Int
    ) async throws(ActorError) -> ActorPage {
        var after = after
        while true {
            let (page, hasMore) = try await addresses(in: partitions, kind: kind, after: after, limit: limit)
            let described = try await describe(page)
            var result = ActorPage()
            result.actors = zip(page, described).compactMap { address, text in text.map { (address, $0) } }
            result.hasMore = hasMore || described.count < page.count
            // Skip a page whose actors were all deleted: it would give the caller no cursor to continue from.
            if result.actors.isEmpty, hasMore, let last = page.last {
                after = last
                continue
            }
            return result
        }
    }

    /// Returns the next page of addresses. It may include actors that were recently deleted.
    private func addresses(
        in partitions: [PartitionID], kind: String?, after: ActorAddress?, limit: Int
    ) async throws(ActorError) -> (page: [ActorAddress], hasMore: Bool) {
        var found: Set<ActorAddress> = []
        // Read new actors from memory first, so that none is missed while it moves to the store.
        for shard in shards {
            found.formUnion(await shard.executor.run { shard.recentlyCreated(kind: kind, after: after) })
        }
        do {
            found.formUnion(
                try await storedAddresses(in: partitions, kind: kind, count: limit + 1, after: after))
        } catch { throw listingError(error) }
        return (Array(found.sorted().prefix(limit)), found.count > limit)
    }

    /// Returns the JSON descriptions of the actors in `page`, stopping once their total size exceeds
    /// `pageBytesMax`. The element for a deleted actor is nil.
    /// - Parameter fields: The JSON members to include besides the address. If empty, all are included.
    func describe(_ page: [ActorAddress], fields: Set<String> = []) async throws(ActorError) -> [Payload?] {
        let live = try await descriptions(ofLive: page, fields: fields)
        var texts: [Payload?] = []
        var bytes = 0
        for address in page where bytes <= Self.pageBytesMax {
            do {
                if let known = live[address] {
                    texts.append(known)
                } else {
                    let partition = ring.partition(of: address)
                    let kind: (any ActorKindDefinition)? = shards[0].kinds[address.kind.name]
                    let now: Timestamp = shards[0].time.clock.reading().wall
                    let text: Payload? = try await readStore(of: partition) { [store] in
                        try store.listing(of: address, kind, in: partition, fields: fields, at: now)
                    }
                    texts.append(text)
                }
            } catch { throw listingError(error) }
            bytes += texts[texts.count - 1]?.bytes.count ?? 0
        }
        return texts
    }

    /// Calls `read`, on a reader if it needs the disk. Otherwise a few lists on a stalled disk would block
    /// every task of the process, including health checks and metrics.
    private func readStore<Value: Sendable>(
        of partition: PartitionID, _ read: @escaping @Sendable () throws -> Value
    ) async throws -> Value {
        let shard: Shard = shard(of: partition)
        guard store is any StoreOnDisk, shard.settings.steppedSeed == nil else { return try read() }
        if let cached = CachedReads.attempt({ Result(catching: read) }) { return try cached.get() }
        let pendingReads: PendingReads = shard.partitions.pendingReads
        return try await listReaders.perform { [self] in
            if isStopRequested.load(ordering: .relaxed) { throw ActorError.stopping }
            return try pendingReads.track(on: shard.executor, read)
        }
    }

    func listingError(_ error: any Error) -> ActorError {
        if let error = error as? ActorError { return error }
        logger.error("cannot list actors: \(error)")
        return .hostFailure(error)
    }

    /// Returns the first stored addresses after `after`: at least `count`, if that many exist.
    ///
    /// Hashing spreads actors evenly, so each partition is first read for a proportional share. A partition
    /// is read again only if it may have more addresses within the first `count`.
    private func storedAddresses(
        in partitions: [PartitionID], kind: String?, count: Int, after: ActorAddress?
    ) async throws -> [ActorAddress] {
        let share = min(count, 2 * count / max(1, partitions.count) + 2)
        var found: [ActorAddress] = []
        /// The partitions that may have more actors, each with the last address read from it.
        var read = partitions.map { (partition: $0, last: after) }
        while !read.isEmpty {
            var next: [(partition: PartitionID, last: ActorAddress?)] = []
            for (partition, last) in read {
                let page: [StoredActor] = try await readStore(of: partition) { [store] in
                    try store.actorHeaders(in: partition, kind: kind, limit: share, after: last)
                }
                // Skip the tombstones of destroyed actors.
                found += page.filter { !$0.isTombstone }.map(\.address)
                if page.count == share { next.append((partition, page.last?.address)) }
                await Task.yield()
            }
            found.sort()
            guard found.count >= count else {
                read = next
                continue
            }
            let end = found[count - 1]
            read = next.filter { $0.last.map { $0 < end } ?? false }
        }
        return found
    }

    /// Confirms that this node still owned all the partitions at the time of the call.
    func confirmReads(_ partitions: [PartitionID]) async -> Bool {
        let (replies, stream) = AsyncStream<Bool>.makeStream()
        for partition in partitions { store.confirmRead(partition) { stream.yield($0) } }
        var iterator = replies.makeAsyncIterator()
        for _ in partitions where await iterator.next(isolation: #isolation) != true { return false }
        return true
    }

    /// Describes the actors that are in memory, and returns once their state is committed (A12). A destroyed
    /// actor maps to nil. Actors beyond the page's size limit are omitted.
    private func descriptions(
        ofLive addresses: [ActorAddress], fields: Set<String>
    ) async throws(ActorError) -> [ActorAddress: Payload?] {
        var all: [ActorAddress: Payload?] = [:]
        for shard in shards {
            let own = addresses.filter { self.shard(of: $0).0 === shard }
            guard !own.isEmpty else { continue }
            let found: [ActorAddress: Payload?]? = await withUnsafeContinuation { continuation in
                shard.executor.post {
                    let documents = shard.describe(own, fields: fields, bytesMax: Self.pageBytesMax)
                    shard.whenAllCommitted { continuation.resume(returning: $0 ? documents : nil) }
                }
            }
            guard let found else { throw .moved }
            all.merge(found) { first, _ in first }
        }
        return all
    }
}

extension Shard {
    /// Returns the recently created actors whose creation is committed.
    fileprivate func recentlyCreated(kind: String?, after: ActorAddress?) -> [ActorAddress] {
        partitions.values.filter(\.hasServed).flatMap(\.actors.committedNewActors)
            .filter { $0.run.record.status != .destroyed }.map(\.address)
            .filter { address in kind.map { address.kind.name == $0 } ?? true }
            .filter { address in after.map { address > $0 } ?? true }
    }

    fileprivate func describe(
        _ addresses: [ActorAddress], fields: Set<String>, bytesMax: Int
    ) -> [ActorAddress: Payload?] {
        var found: [ActorAddress: Payload?] = [:]
        var bytes = 0
        for address in addresses where bytes <= bytesMax {
            guard let owned = partition(of: address) else { continue }
            let text: Payload?
            if let actor = owned.actors[address] {
                let isGone = actor.run.record.status == .destroyed
                let document: ActorDocument? = isGone ? nil : ActorDocument(withProblemsOf: actor)
                text = document.map { ActorFilter.project(Payload(encoding: $0), to: fields) }
            } else if !owned.actors.unreadableActors.isEmpty || !owned.actors.incompatibleActors.isEmpty {
                // Describe a hibernated actor here, because only the shard knows whether it failed to load.
                do {
                    text = try store.listing(
                        of: address, kinds[address.kind.name], in: owned.id, fields: fields,
                        at: reading.wall, owned.actors.statusOverride)
                } catch {
                    // The caller reads the actor again, and reports the error.
                    continue
                }
            } else {
                continue
            }
            bytes += text?.bytes.count ?? 0
            found[address] = .some(text)
        }
        return found
    }
}

extension HostStore {
    /// Returns the list entry for a stored actor, or nil if the actor does not exist.
    fileprivate func listing(
        of address: ActorAddress, _ kind: (any ActorKindDefinition)?, in partition: PartitionID,
        fields: Set<String>, at now: Timestamp, _ problem: (ActorID) -> Parking? = { _ in nil }
    ) throws -> Payload? {
        guard let actor = try actor(at: address, in: partition), !actor.isTombstone else { return nil }
        var description: ActorDocument
        do {
            let storage = StoredItems(store: self, actor: actor.id, partition: partition)
            description = try ActorDocument(actor, in: storage, parking: problem(actor.id))
        } catch is WireError {
            // List an undecodable actor by its address, so that it neither disappears nor fails every list.
            description = ActorDocument {
                $0.kind = address.kind.name
                $0.key = address.key.parts
                $0.createdAt = actor.createdAt.instant
            }
        }
        if fields.isEmpty || fields.contains("problems") {
            let storage = StoredItems(store: self, actor: actor.id, partition: partition)
            let queues: [QueueSummary] = try readableQueues(in: storage, of: kind, at: now)
            description.problems = try ProblemDetector(storage, description, kind: kind, queues: queues)
                .problems
        }
        return ActorFilter.project(Payload(encoding: description), to: fields)
    }

    /// Omits undecodable messages, so that they fail only the actor's own requests.
    private func readableQueues(
        in storage: StoredItems, of kind: (any ActorKindDefinition)?, at now: Timestamp
    ) throws -> [QueueSummary] {
        guard let kind, !kind.queues.isEmpty else { return [] }
        do {
            return try StoredMailbox(storage).summaries(of: kind, at: now, skipsUndecodable: true)
        } catch is WireError {
            return []
        }
    }
}
