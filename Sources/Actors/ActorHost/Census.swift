import ApusIdentifiers
import ClientProtocol
import MailboxCore
import PartitionStore
import TimeAndChance
import WorkflowCore

/// Counts runs and waiting messages from the tables, which also have the hibernated actors.
actor Census {
    /// A count is kept for so many times as long as it took, which bounds its share of a processor.
    private static let restFactor = 50
    /// A scrape waits for a count if the last one was quicker; otherwise it gets the last one.
    private static let patience = Duration.seconds(1)

    private var figures: [NodeFigure] = []
    private var cost = Duration.zero
    private var goodUntil = ContinuousClock.now
    private var counting: Task<Void, Never>?

    func figures(
        of partitions: [PartitionID], in store: any HostStore, at now: Timestamp
    ) async -> [NodeFigure] {
        if counting == nil, goodUntil <= .now {
            counting = Task {
                let began = ContinuousClock.now
                figures = await withCheckedContinuation { continuation in
                    Thread.start(name: "apus-census") {
                        continuation.resume(returning: Self.count(partitions, store, now.rawValue))
                    }
                }
                cost = .now - began
                (goodUntil, counting) = (.now + cost * Self.restFactor, nil)
            }
        }
        if cost < Self.patience { await counting?.value }
        return figures
    }

    private static func count(
        _ partitions: [PartitionID], _ store: any HostStore, _ now: UInt64
    ) -> [NodeFigure] {
        var runs: [String: [String: Double]] = [:]
        var ages: [String: [String: Double]] = [:]
        for partition in partitions {
            // Tables that cannot be read fail the requests to their actors, which says more.
            try? store.survey(partition) { kind, value in
                switch value {
                case .run(let bytes):
                    let record = bytes.flatMap { try? RunRecord.decode($0) }
                    guard record?.status != .destroyed else { return }
                    let status = record?.parking?.statusName ?? (record?.status ?? .pending).name
                    runs[kind, default: [:]][status, default: 0] += 1
                case .message(let bytes):
                    guard let message = try? QueuedMessage.decode(bytes) else { return }
                    let age = Double(now - min(now, max(message.enqueuedAt, message.visibleAt))) / 1e6
                    let longest = max(age, ages[kind]?[message.queue] ?? 0)
                    ages[kind, default: [:]][message.queue] = longest
                }
            }
        }
        return gauges("apus_runs", "Stored runs, by kind and status.", "status", runs)
            + gauges(
                "apus_oldest_message_age_seconds", "Age of the oldest waiting message, by kind and queue.",
                "queue",
                ages
            )
    }

    private static func gauges(
        _ name: String, _ help: String, _ label: String, _ values: [String: [String: Double]]
    ) -> [NodeFigure] {
        values.sorted { $0.key < $1.key }.flatMap { kind, own in
            own.sorted { $0.key < $1.key }.map {
                NodeFigure(name, .gauge, help, $0.value, labels: ["kind": kind, label: $0.key])
            }
        }
    }
}
