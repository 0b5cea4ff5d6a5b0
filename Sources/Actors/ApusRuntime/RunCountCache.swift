import Apus
import ApusActorCore
import ApusBase
import ApusProtocol
import ApusStorage
import Logging

/// Computes and caches metrics about stored runs and queued messages, including those of hibernated actors.
///
/// Run counts come from the search index. Only partitions that have changed are read again.
actor RunCountCache {
    /// The metrics of one partition, and the log position at which they were computed.
    struct PartitionCounts {
        var position: LogPosition
        var runs: [String: [String: Int]] = [:]
        /// The number of actors that need attention, by kind and reason.
        var attention: [String: [String: Double]] = [:]
        /// The number of actors that have a problem, by kind and `ProblemReason`.
        var problems: [String: [String: Double]] = [:]
        /// The time at which the oldest queued message became available, by kind and queue.
        var oldestMessages: [String: [String: UInt64]] = [:]
        /// The number of queued messages, by kind and queue.
        var queuedMessages: [String: [String: Double]] = [:]
        /// The time after which a counted message has expired, which changes the counts without a record.
        var nextExpiry: Timestamp = Timestamp(rawValue: .max)

        /// Counts the queues of one actor.
        mutating func add(_ queues: [QueueSummary], of name: String, _ kind: (any ActorKindDefinition)?) {
            for reason in AttentionReason.allCases where reason.isDerivedFromQueues {
                guard kind?.needsAttention(for: reason, queues) == true else { continue }
                attention[name, default: [:]][reason.rawValue, default: 0] += 1
            }
            for queue in queues {
                if let retention = kind?.retention(ofQueue: queue.name) {
                    nextExpiry = min(nextExpiry, Timestamp(rawValue: queue.earliestArrival) + retention)
                }
                queuedMessages[name, default: [:]][queue.name, default: 0] += Double(queue.count)
                // No run reads a default dead-letter queue, so its age is not a lag.
                guard kind?.deadLetters.source(ofDefault: queue.name) == nil else { continue }
                let known = oldestMessages[name]?[queue.name] ?? .max
                oldestMessages[name, default: [:]][queue.name] = min(known, queue.earliestArrival)
            }
        }
    }

    private typealias Results = [PartitionID: Result<PartitionCounts, any Error>]

    /// A result is cached for this multiple of the time it took to compute, which bounds CPU usage.
    private static let cacheDurationFactor = 50
    /// Keeps one refresh on a stalled disk from freezing the values for hours.
    private static let cacheDurationMax: Duration = .seconds(600)
    /// How long after the start of a refresh requests may wait for it: half of Prometheus's default timeout.
    private static let refreshWaitMax: Duration = .seconds(5)
    /// If the previous refresh or a pending read has taken this long, a metrics request returns cached values
    /// instead of waiting.
    private static let waitLimit = Duration.seconds(1)

    private let reader: ReaderQuota = ReaderQuota(readersMax: 1)
    private var countsByPartition: [PartitionID: PartitionCounts] = [:]
    private var unreadablePartitions: Set<PartitionID> = []
    private var lastRefreshDuration = Duration.zero
    private var validUntil = ContinuousClock.now
    /// Exists during a refresh. It finishes with the refresh, or after `refreshWaitMax`.
    private var refreshWait: Task<Void, any Error>?

    func metrics(
        of partitions: [PartitionID], in store: any HostStore, kinds: [String: any ActorKindDefinition],
        at now: Timestamp, readLag: Duration, logger: Logger
    ) async -> [NodeMetric] {
        if refreshWait == nil, validUntil <= .now {
            refreshWait = Task { try await Task.sleep(for: Self.refreshWaitMax) }
            Task { [known = countsByPartition] in
                let began = ContinuousClock.now
                let results: Results = await withCheckedContinuation { continuation in
                    reader.run {
                        var results: Results = [:]
                        for id in partitions {
                            results[id] = Result {
                                try Self.partitionCounts(id, store, kinds, known[id], at: now)
                            }
                        }
                        continuation.resume(returning: results)
                    }
                }
                update(with: results, logger: logger)
                lastRefreshDuration = .now - began
                validUntil = .now + min(lastRefreshDuration * Self.cacheDurationFactor, Self.cacheDurationMax)
                refreshWait?.cancel()
                refreshWait = nil
            }
        }
        let lagLimit: Duration = countsByPartition.isEmpty ? Self.refreshWaitMax : Self.waitLimit
        if lastRefreshDuration < Self.waitLimit, readLag < lagLimit { _ = await refreshWait?.result }
        return gauges(at: now.rawValue)
    }

    /// An unreadable partition keeps its last counts, because an empty result would end its alerts.
    private func update(with results: Results, logger: Logger) {
        countsByPartition = countsByPartition.filter { results[$0.key] != nil }
        let reported: Set<PartitionID> = exchange(&unreadablePartitions, with: [])
        for (id, result) in results {
            switch result {
            case .success(let counts): countsByPartition[id] = counts
            case .failure(StoreError.closed): break
            case .failure(let error):
                unreadablePartitions.insert(id)
                guard !reported.contains(id) else { continue }
                logger.warning("the run and queue metrics of partition \(id.rawValue) are stale: \(error)")
            }
        }
    }

    private static func partitionCounts(
        _ partition: PartitionID, _ store: any HostStore, _ kinds: [String: any ActorKindDefinition],
        _ last: PartitionCounts?, at now: Timestamp
    ) throws(StoreError) -> PartitionCounts {
        var partitionCounts = PartitionCounts(position: store.appliedPosition(of: partition))
        if let last, last.position == partitionCounts.position, now <= last.nextExpiry { return last }
        let index = try store.index(of: partition)
        partitionCounts.runs = try index.counts(with: []).counts.byStatus
        for kind in partitionCounts.runs.keys {
            for reason in AttentionReason.allCases where !reason.isDerivedFromQueues {
                let count = try AttentionFilter(reason: reason, kinds: kinds, now: now).actors(
                    of: kind, in: index
                )
                .count
                if count > 0 {
                    partitionCounts.attention[kind, default: [:]][reason.rawValue] = Double(count)
                }
            }
            try index.forEachMailbox(of: kind, kinds[kind], at: now) { _, queues in
                partitionCounts.add(queues, of: kind, kinds[kind])
            }
            partitionCounts.problems[kind] = try ProblemCounter(kind: kind, index: index)
                .counts(attention: partitionCounts.attention[kind] ?? [:])
        }
        return partitionCounts
    }

    private func gauges(at now: UInt64) -> [NodeMetric] {
        var runs: [String: [String: Double]] = [:]
        var ages: [String: [String: Double]] = [:]
        var attention: [String: [String: Double]] = [:]
        var lengths: [String: [String: Double]] = [:]
        var problems: [String: [String: Double]] = [:]
        for partitionCounts in countsByPartition.values {
            problems.merge(partitionCounts.problems) { $0.merging($1, uniquingKeysWith: +) }
            lengths.merge(partitionCounts.queuedMessages) { $0.merging($1, uniquingKeysWith: +) }
            attention.merge(partitionCounts.attention) { $0.merging($1, uniquingKeysWith: +) }
            for (kind, counts) in partitionCounts.runs {
                runs[kind, default: [:]].merge(counts.mapValues(Double.init), uniquingKeysWith: +)
            }
            for (kind, times) in partitionCounts.oldestMessages {
                let own = times.mapValues { Double(now - min(now, $0)) / 1e6 }
                ages[kind, default: [:]].merge(own, uniquingKeysWith: max)
            }
        }
        return Self.gauges("apus_runs", "Stored runs, by kind and status.", "status", runs)
            + Self.gauges(
                "apus_actors_needing_attention",
                "Actors that match the attention filter, by kind and reason.",
                "reason", attention)
            + Self.gauges("apus_problems", "Actors with a problem, by kind and reason.", "reason", problems)
            + Self.gauges(
                "apus_oldest_message_age_seconds", "Age of the oldest waiting message, by kind and queue.",
                "queue", ages)
            + Self.gauges("apus_queued_messages", "Waiting messages, by kind and queue.", "queue", lengths)
    }

    private static func gauges(
        _ name: String, _ help: String, _ label: String, _ values: [String: [String: Double]]
    ) -> [NodeMetric] {
        values.sorted { $0.key < $1.key }.flatMap { kind, own in
            own.sorted { $0.key < $1.key }.map {
                NodeMetric(name, .gauge, help, $0.value, labels: ["kind": kind, label: $0.key])
            }
        }
    }
}
