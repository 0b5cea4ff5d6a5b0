import ApusBase
import ApusClusterCore
import ApusMesh
import ApusProtocol
import Synchronization

/// Node status, metrics and cluster-wide actor listings.
extension ClusterService {
    package func status() async -> Payload { await local.status() }

    package var hasCaughtUp: Bool { maps.hasCaughtUp.load(ordering: .relaxed) }

    package var bootstrapAdvice: String? { maps.map?.bootstrapAdvice }

    /// Adds the cause to the error of a request that found no owner during the cluster's bootstrap.
    func explainingBootstrap(_ error: ActorError) -> ActorError {
        guard error == .ownerUnavailable, let bootstrapAdvice else { return error }
        return ActorError(.nodeUnavailable, "the request was not executed: \(bootstrapAdvice)")
    }

    package func busiest(limit: Int) async -> LoadDocument { await local.busiest(limit: limit) }

    package func metrics() async -> [NodeMetric] {
        let map = maps.isConfirmed.load(ordering: .relaxed) ? maps.map : nil
        func count(_ matches: (PartitionState, ClusterMap) -> Bool) -> Double {
            guard let map else { return .nan }
            return Double(map.partitions.count { matches($0, map) })
        }
        let atRisk = count { $0.inSync.count(where: $1.isLive) < $1.settings.replicationFactor }
        let owned = count { partition, _ in partition.owner?.node == localNode }
        let unowned = count { partition, _ in partition.owner == nil }
        let space = maps.space.withLock { $0 }
        let lacksSpace = map.map(space.isInsufficient) ?? false
        let failovers = LatencyMetric.failovers.metrics(maps.failoverDurations.withLock { $0 })
        return await local.metrics() + failovers + [
            NodeMetric(
                "apus_cluster_majority_reachable", .gauge,
                "1 if this node reaches a majority of the voters. At 0, the partition gauges are NaN.",
                map == nil ? 0 : 1),
            NodeMetric(
                "apus_node_slow", .gauge, "1 if the cluster has marked this node as slow.",
                maps.map?.slowNodes.contains(localNode) == true ? 1 : 0),
            NodeMetric(
                "apus_links_broken", .gauge, "Running nodes that this node cannot reach.",
                Double(maps.lostPeers.withLock { $0.count })),
            NodeMetric(
                "apus_cluster_lacks_rebuild_space", .gauge,
                "1 if the cluster lacks the disk space to rebuild replicas, now or after the loss of a node.",
                lacksSpace ? 1 : 0),
            NodeMetric(
                "apus_partitions_at_risk", .gauge,
                "Partitions in the cluster with fewer live in-sync replicas than required.",
                atRisk),
            NodeMetric("apus_partitions_owned", .gauge, "Partitions that this node owns.", owned),
            NodeMetric(
                "apus_partitions_without_owner", .gauge, "Partitions in the cluster that have no owner.",
                unowned),
        ]
    }

    package func list(kind: String?, after: ActorAddress?, limit: Int) async throws(ActorError) -> Payload {
        let limit = min(max(1, limit), PeerCall.listMax)
        let page: ActorPage = try await gather(.list(kind: kind, after: after, limit: limit)) { documents in
            ActorPage(merging: try documents.map { try ActorPage($0) }, limit: limit)
        }
        return page.document
    }

    /// Sends a request to all owners, and merges their responses. Throws instead of returning an incomplete
    /// result: if a partition has no owner, an owner does not respond, or no attempt covers all partitions.
    private func gather<Merged: GatheredResult>(
        _ body: PeerCall.Body, merge: ([Payload]) throws -> Merged
    ) async throws(ActorError) -> Merged {
        for attempt in 0..<3 {
            // Wait before retrying, because a new owner needs a moment after the map change before it serves
            // the partition.
            if attempt > 0 { try? await Task.sleep(for: .milliseconds(100 * attempt)) }
            let epochs = try ownership()
            do {
                let result = try merge(await documents(for: body, at: epochs))
                if result.isComplete, try ownership() == epochs { return result }
            } catch let error as ActorError {
                if error != .moved { throw error }
            } catch { throw .internalError }
        }
        throw .moved
    }

    private func documents(for body: PeerCall.Body, at epochs: [Ownership]) async throws -> [Payload] {
        try await withThrowingTaskGroup { group in
            for node in Set(epochs.map(\.owner)) {
                let relay: NodeID? = documentRelay(to: node)
                group.addTask { try await self.document(for: body, at: node, through: relay) }
            }
            var documents: [Payload] = []
            for try await document in group { documents.append(document) }
            return documents
        }
    }

    private struct Ownership: Hashable {
        var epoch: Epoch
        var owner: NodeID
    }

    private func ownership() throws(ActorError) -> [Ownership] {
        var all: [Ownership] = []
        for partition in maps.map?.partitions ?? [] {
            guard let owner = partition.owner?.node else { throw explainingBootstrap(.ownerUnavailable) }
            all.append(Ownership(epoch: partition.epoch, owner: owner))
        }
        guard !all.isEmpty else { throw .ownerUnavailable }
        return all
    }

    /// Runs a list or search request on `node` and returns a page of results. The request has a timeout,
    /// because an owner that cannot reach its replicas never responds.
    func document(
        for body: PeerCall.Body, at node: NodeID, through relay: NodeID?
    ) async throws(ActorError) -> Payload {
        let (outcomes, report) = AsyncStream<CallOutcome>.makeStream()
        let timer = Task { [limits] in
            try await Task.sleep(for: limits.timeout)
            report.finish()
        }
        defer { timer.cancel() }
        var id: UInt64?
        if node == localNode {
            Task { [local] in
                do throws(ActorError) {
                    let page = try await local.document(for: body)
                    report.yield(.answered(.success(.document(page))))
                } catch { report.yield(.answered(.failure(error))) }
            }
        } else {
            id = await exchange.call(body, at: relay ?? node, relayingTo: relay == nil ? nil : node) {
                report.yield($0)
            }
        }
        var iterator = outcomes.makeAsyncIterator()
        let outcome = await iterator.next(isolation: #isolation)
        if outcome == nil, let id { await exchange.abandon(id) }
        guard case .answered(let result)? = outcome else { throw .ownerUnavailable }
        guard case .document(let document) = try result.get() else { throw .internalError }
        return document
    }
}

extension ClusterService: ActorSearching {
    package var attributeSchemas: [String: AttributeSchema] {
        (try? local.searchIndex.attributeSchemas) ?? [:]
    }

    package func search(_ search: ActorSearch) async throws(ActorError) -> SearchResult {
        guard maps.map != nil else { throw .ownerUnavailable }
        return try await gather(.search(search)) { documents in
            SearchResult(merging: try documents.map { try SearchResult.decode($0.bytes) }, for: search)
        }
    }
}

extension ActorService {
    /// Runs a list or search request on this node's partitions.
    func document(for body: PeerCall.Body) async throws(ActorError) -> Payload {
        switch body {
        case .list(let kind, let after, let limit): try await list(kind: kind, after: after, limit: limit)
        case .search(let search): Payload(try await searchIndex.search(search).encoded())
        default: throw .internalError
        }
    }
}
