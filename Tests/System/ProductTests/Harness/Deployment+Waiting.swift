import ApusBase
import ApusProtocol
import ApusTransport
import Foundation
import NIOHTTP1

@testable import ApusExecutor
@testable import ApusRuntime

extension Deployment {
    /// The wall-clock time after which the test reports a hang. On a busy machine, a debug build can take
    /// several minutes for an operation of `ActionLimits` or `RunLimits`.
    static let timeout = Duration.seconds(600)

    /// The virtual time, in microseconds since 1970.
    var now: UInt64 { clock.reading().wall.rawValue }

    /// Waits until all partitions are served and every run waits for a timer, a message or a hanging service.
    func settle() async throws {
        let deadline = ContinuousClock.now + Self.timeout
        var last = HostActivity()
        var rounds = 0
        var idleRounds = 0
        while idleRounds < 2 {
            if let failure { throw Violation("a node keeps running", failure) }
            var activity = HostActivity()
            var served = 0
            for host in hosts {
                host.clockDidAdvance()
                activity.add(await host.activity())
                served += await host.committedPartitionCount()
            }
            let isIdle =
                served == partitionCount && activity.isQuiescent(exceptAttempts: services.hangingCount)
                && !activity.hasMessagesInFlight
            idleRounds = isIdle && activity.progressCount == last.progressCount ? idleRounds + 1 : 0
            last = activity
            try verify(.now < deadline, "all work ends", "\(served) partitions are served; \(activity)")
            // Trigger redelivery explicitly. Its timer uses the virtual clock, which must not advance here.
            if activity.hasMessagesInFlight, rounds % 4 == 3 { retryMessages() }
            rounds += 1
            if !isIdle { try await Task.sleep(for: .milliseconds(min(rounds, 50))) }
        }
    }

    /// Runs a deletion, which waits until the outboxes have deleted their acknowledged messages. Their timer
    /// uses the virtual clock, which must not advance here.
    func whileTrimmingOutboxes(_ deletion: () async throws -> Void) async throws {
        let trimming = Task { [hosts] in
            while true {
                for shard in hosts.flatMap(\.shards) {
                    shard.executor.post {
                        for id in shard.partitions.servedIDs {
                            shard.partitions[id]?.outbox.deleteAcknowledgedMessages()
                        }
                    }
                }
                try await Task.sleep(for: .milliseconds(50))
            }
        }
        defer { trimming.cancel() }
        try await deletion()
    }

    private func retryMessages() {
        for host in hosts {
            for partition in 0..<partitionCount { host.retryMessages(to: PartitionID(partition)) }
        }
    }

    /// Advances the virtual time in fixed steps, so that all runs of a script see the same times.
    func advance(by duration: Duration) async throws {
        var remaining = duration
        var step = Hibernation.idleTimeout * 2
        while remaining > .zero {
            clock.advance(by: min(step, remaining))
            remaining = remaining - step
            step = .seconds(60)
            try await settle()
        }
    }

    /// Restarts the nodes with a higher limit on the format version, and waits until the version has risen.
    func raiseFormatVersion(to version: FormatVersion) async throws {
        guard formatVersion < version else { return }
        formatVersion = version
        try await crashAndRestart()
        try await settle()
        let deadline = ContinuousClock.now + Self.timeout
        while hosts.contains(where: { $0.store.formatVersion < version }) {
            try verify(.now < deadline, "the format version rises", "\(hosts.map(\.store.formatVersion))")
            try await Task.sleep(for: .milliseconds(20))
        }
        try await settle()
    }

    /// Waits until each node has an intact replica of each partition and rebalancing has finished.
    func awaitReplicas() async throws {
        guard isCluster else { return }
        let deadline = ContinuousClock.now + Self.timeout
        while true {
            if let failure { throw Violation("a node keeps running", failure) }
            // A damaged replica stays in the in-sync set until its owner learns of the damage.
            let isIntact = try await areReplicasIntact()
            var readyNodes = 0
            var body = [UInt8]()
            for port in ports {
                let caller = HTTPCaller(host: "127.0.0.1", port: port, token: Self.operatorToken)
                body = (try? await caller.send(.GET, "/cluster/partitions"))?.body ?? []
                let document = try? JSONDecoder().decode(PartitionsDocument.self, from: Data(body))
                let isReady = document?.partitions.allSatisfy {
                    $0.state == "ok" && $0.inSync.count == nodes.count && $0.owner == $0.targets.first
                }
                if isReady == true { readyNodes += 1 }
            }
            if isIntact, readyNodes == nodes.count { return }
            try verify(.now < deadline, "replicas catch up", String(decoding: body, as: UTF8.self))
            try await Task.sleep(for: .milliseconds(50))
        }
    }

    private func areReplicasIntact() async throws -> Bool {
        for port in ports {
            let caller = HTTPCaller(host: "127.0.0.1", port: port, token: Self.operatorToken)
            let reply = try? await caller.send(.GET, "/metrics")
            let metrics = String(decoding: reply?.body ?? [], as: UTF8.self)
            if !metrics.contains("\napus_replicas_damaged 0") { return false }
            guard metrics.contains("\napus_replicas_differing 0") else {
                throw Violation(
                    "replicas have equal contents", "the node on port \(port) reports a difference")
            }
        }
        return true
    }
}

extension ActorHost {
    /// Counts the partitions that this host serves and that have no uncommitted records. A partition in a
    /// handover is excluded, because its steps and schedules are deferred.
    fileprivate func committedPartitionCount() async -> Int {
        var count = 0
        for shard in shards {
            count += await shard.executor.run {
                shard.partitions.values.count { $0.isServing && $0.isCommitted && !$0.defersSteps }
            }
        }
        return count
    }
}
