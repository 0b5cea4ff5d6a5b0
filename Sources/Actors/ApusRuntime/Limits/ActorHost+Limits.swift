import ApusActorCore
import ApusBase
import ApusExecutor
import ApusProtocol

extension ActorHost {
    /// Lists the limits or tasks that this node's partitions manage. The result uses the `ActorPage` format,
    /// so that a cluster can merge the pages of its nodes.
    func listLimits(
        kind: String, after: ActorAddress?, limit countMax: Int
    ) async throws(ActorError) -> ActorPage {
        var pages: [ActorPage] = []
        for shard in shards {
            let document: Payload? = await withUnsafeContinuation { continuation in
                shard.executor.post {
                    let page = Self.limitPage(of: shard, kind: kind, after: after, limit: countMax).document
                    // Show only committed state (R17).
                    shard.whenAllCommitted { isCommitted in
                        continuation.resume(returning: isCommitted ? page : nil)
                    }
                }
            }
            // The records behind the page were not committed, so the caller must ask again.
            guard let document else { throw .moved }
            pages.append(try ActorPage(document))
        }
        return ActorPage(merging: pages, limit: countMax)
    }

    /// Returns one shard's first `countMax` active queues of `kind` whose addresses follow `after`.
    private static func limitPage(
        of shard: Shard, kind: String, after: ActorAddress?, limit countMax: Int
    ) -> ActorPage {
        var addresses = shard.partitions.values.flatMap(\.limiter.activeAddresses)
        addresses.removeAll { $0.kind.name != kind }
        if let after { addresses.removeAll { $0 <= after } }
        addresses.sort()
        var page = ActorPage()
        page.hasMore = addresses.count > countMax
        for address in addresses.prefix(countMax) {
            guard let document = shard.partition(of: address)?.limiter.document(of: address) else { continue }
            page.actors.append((address, .object(address.members + ["limit": document.verbatim])))
        }
        return page
    }

    /// Returns the gauges for running and waiting steps, tasks and memory pressure, summed over all shards.
    package func flowControlMetrics() async -> [NodeMetric] {
        var running = 0
        var nodeWaiters = 0
        var limitWaiters = 0
        var isShortOfMemory = false
        var tasks: [TaskDocument] = []
        var jobFailures: [String: UInt64] = [:]
        for shard in shards {
            let failures = await shard.executor.run { shard.counters.jobFailures }
            jobFailures.merge(failures, uniquingKeysWith: +)
            tasks += await shard.executor.run { shard.partitions.values.flatMap(\.limiter.tasks) }
            let load = await shard.executor.run { shard.liveActors.capacity.load }
            running += load.runningCount
            nodeWaiters += load.nodeWaiterCount
            limitWaiters += load.limitWaiterCount
            isShortOfMemory = isShortOfMemory || load.isShortOfMemory
        }
        let waiting = [("limit", limitWaiters), ("node", nodeWaiters)].map { cause, count in
            NodeMetric(
                "apus_steps_waiting", .gauge, "Steps that wait for a limit or for the node's capacity.",
                Double(count), labels: ["for": cause])
        }
        let taskMetrics = tasks.sorted { $0.name < $1.name }.flatMap(\.metrics)
        jobFailures.merge(tasks.map { ($0.name, 0) }, uniquingKeysWith: +)
        let failureMetrics: [NodeMetric] = jobFailures.sorted { $0.key < $1.key }.map { task, count in
            NodeMetric(
                "apus_task_failures_total", .counter, "Jobs that failed, timed out or lost their worker.",
                Double(count), labels: ["task": task])
        }
        return waiting + taskMetrics + failureMetrics + [
            NodeMetric("apus_steps_running", .gauge, "Step attempts in progress.", Double(running)),
            NodeMetric(
                "apus_memory_pressure", .gauge, "1 while the node is close to its memory limit.",
                isShortOfMemory ? 1 : 0),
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
