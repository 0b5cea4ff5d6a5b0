import ClientProtocol
import Foundation
import HTTPCalls
import Identifiers
import NIOHTTP1
import TimeAndChance

@testable import ActorHost

extension Deployment {
    /// The real time after which the test reports a hang.
    static let timeout = Duration.seconds(60)

    /// The virtual time, in microseconds since 1970.
    var now: UInt64 { clock.reading().wall.rawValue }

    /// Waits until all partitions are served and every run waits for a timer, a message or a hanging service.
    /// - Returns: the virtual time at which the next timer is due.
    @discardableResult
    func settle() async throws -> UInt64? {
        let deadline = ContinuousClock.now + Self.timeout
        var (last, idleRounds) = (HostActivity(), 0)
        while idleRounds < 3 {
            if let failure { throw Violation("a node keeps running", failure) }
            var (activity, served) = (HostActivity(), 0)
            for host in hosts {
                host.clockMoved()
                activity.add(await host.activity())
                served += await host.servedPartitions().count
                if await host.hasUncommittedRecords() { activity.isBusy = true }
            }
            let isIdle =
                served == partitionCount && activity.isAtRest(but: services.hangingCount) && !activity.hasMail
            idleRounds = isIdle && activity.done == last.done ? idleRounds + 1 : 0
            last = activity
            try verify(.now < deadline, "all work ends", "\(served) partitions are served; \(activity)")
            // Redelivery waits for the virtual clock, which must not move here.
            if activity.hasMail { retryMessages() }
            if !isIdle { try await Task.sleep(for: .milliseconds(2)) }
        }
        return last.next
    }

    private func retryMessages() {
        for host in hosts {
            for partition in 0..<partitionCount { host.retryMessages(to: PartitionID(partition)) }
        }
    }

    /// Advances the virtual time, and stops at each timer on the way.
    func advance(by duration: Duration) async throws {
        let end = (clock.reading().wall + duration).rawValue
        while now < end {
            let next = try await settle()
            clock.advance(to: min(end, max(next ?? end, now + 1)))
        }
    }

    /// Waits until each node has a replica of each partition and rebalancing has finished.
    func awaitReplicas() async throws {
        guard isCluster else { return }
        let deadline = ContinuousClock.now + Self.timeout
        while true {
            if let failure { throw Violation("a node keeps running", failure) }
            var (readyNodes, body) = (0, [UInt8]())
            for port in ports {
                let caller = HTTPCaller(host: "127.0.0.1", port: port, token: Self.operatorToken)
                body = (try? await caller.send(.GET, "/cluster/partitions"))?.body ?? []
                let document = try? JSONDecoder().decode(PartitionsDocument.self, from: Data(body))
                let isReady = document?.partitions.allSatisfy {
                    $0.state == "ok" && $0.inSync.count == nodes.count && $0.owner == $0.targets.first
                }
                if isReady == true { readyNodes += 1 }
            }
            if readyNodes == nodes.count { return }
            try verify(.now < deadline, "replicas catch up", String(decoding: body, as: UTF8.self))
            try await Task.sleep(for: .milliseconds(50))
        }
    }
}

extension ActorHost {
    fileprivate func hasUncommittedRecords() async -> Bool {
        for shard in shards {
            let isWaiting = await shard.executor.run {
                shard.partitions.values.contains { $0.isTakenOver && !$0.isCommitted }
            }
            if isWaiting { return true }
        }
        return false
    }
}
