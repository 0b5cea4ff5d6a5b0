import ApusActorCore
import ApusBase
import ApusProtocol

extension ActorHost {
    /// Lists the limits or tasks that this node's partitions manage. The result uses the `ActorPage` format,
    /// so that a cluster can merge the pages of its nodes.
    func listLimits(kind: String, after: ActorAddress?, limit: Int) async throws(ActorError) -> Payload {
        var pages: [ActorPage] = []
        for shard in shards {
            let document: Payload? = await withUnsafeContinuation { continuation in
                shard.executor.post {
                    let page = Self.limits(of: shard, kind: kind, after: after, limit: limit).document
                    shard.whenAllCommitted { continuation.resume(returning: $0 ? page : nil) }
                }
            }
            guard let document else { throw .moved }
            pages.append(try ActorPage(document))
        }
        return ActorPage(merging: pages, limit: limit).document
    }

    private static func limits(of shard: Shard, kind: String, after: ActorAddress?, limit: Int) -> ActorPage {
        let addresses = shard.partitions.values.flatMap { $0.limiter.queues.filter(\.value.isActive).keys }
            .filter { address in address.kind.name == kind && after.map { address > $0 } ?? true }.sorted()
        var page = ActorPage()
        page.hasMore = addresses.count > limit
        for address in addresses.prefix(limit) {
            guard let document = shard.partition(of: address)?.limiter.document(of: address) else { continue }
            page.actors.append((address, .object(address.members + ["limit": document.verbatim])))
        }
        return page
    }

    package func flowControlMetrics() async -> [NodeMetric] {
        var running = 0
        var forNode = 0
        var forLimit = 0
        var isShort = false
        var tasks: [TaskDocument] = []
        for shard in shards {
            tasks += await shard.executor.run { shard.partitions.values.flatMap(\.limiter.tasks) }
            let own = await shard.executor.run {
                let capacity = shard.liveActors.capacity
                return (
                    capacity.runningCount, capacity.nodeWaiterCount, capacity.limitWaiterCount,
                    capacity.isShortOfMemory
                )
            }
            running = running + own.0
            forNode = forNode + own.1
            forLimit = forLimit + own.2
            isShort = isShort || own.3
        }
        let waiting = [("limit", forLimit), ("node", forNode)].map { cause, count in
            NodeMetric(
                "apus_steps_waiting", .gauge, "Steps that wait for a limit or for the node's capacity.",
                Double(count), labels: ["for": cause])
        }
        return waiting + tasks.sorted { $0.name < $1.name }.flatMap(\.metrics) + [
            NodeMetric("apus_steps_running", .gauge, "Step attempts in progress.", Double(running)),
            NodeMetric(
                "apus_memory_pressure", .gauge, "1 while the node is close to its memory limit.",
                isShort ? 1 : 0),
        ]
    }
}

extension TaskDocument {
    fileprivate var metrics: [NodeMetric] {
        func gauge(_ metric: String, _ help: String, _ value: Double) -> NodeMetric {
            NodeMetric(metric, .gauge, help, value, labels: ["task": name])
        }
        return [
            gauge("apus_task_steps_waiting", "Remote steps that wait for a worker.", Double(waiting)),
            gauge("apus_task_steps_running", "Remote steps that a worker runs.", Double(running)),
            gauge(
                "apus_task_oldest_wait_seconds", "The longest current wait for a worker.", oldestWaitSeconds),
            gauge("apus_task_workers", "Connected workers.", Double(workers.count)),
            gauge("apus_task_slots", "The total slots of the connected workers.", Double(slots)),
        ]
    }
}
