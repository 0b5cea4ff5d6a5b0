import ApusProtocol
import ApusTransport

/// Waits until the messages that actors have sent so far are delivered.
struct MessageBarrier {
    private static let timeout: Duration = .seconds(30)
    private static let pollInterval: Duration = .milliseconds(50)
    /// A message can be returned to its deleted sender, and then passed on to `apus-undelivered`.
    private static let hopCount: Int = 3

    let node: NodeConnection

    /// - Throws: An `OperatorFailure` with the reason why the delivery cannot be confirmed.
    func wait() async throws {
        let deadline: ContinuousClock.Instant = .now + Self.timeout
        for _ in 0..<Self.hopCount {
            let start: ContinuousClock.Instant = .now
            while true {
                try await Task.sleep(for: Self.pollInterval)
                do {
                    if try await hasDelivered(sentBefore: start) { break }
                } catch let failure as OperatorFailure where failure.isTransient && .now < deadline {
                    continue
                }
                guard ContinuousClock.now < deadline else {
                    throw OperatorFailure.ended("some are still in transit after \(Self.timeout)")
                }
            }
        }
    }

    private func hasDelivered(sentBefore start: ContinuousClock.Instant) async throws -> Bool {
        // A node measures its lag after this moment, so no clocks are compared.
        let elapsed: Duration = .now - start
        let own: StatusDocument = try await node.fetch(NodeAPI.status.request())
        var statuses: [StatusDocument] = [own]
        if own.partitionsServed != own.partitions {
            statuses = []
            for member in try await node.members() {
                statuses.append(try await member.fetch(NodeAPI.status.request()))
            }
        }
        var servedCount: Int = 0
        for status in statuses {
            guard status.hold == nil else { throw OperatorFailure.ended("the deployment is on hold") }
            guard let lagMicros = status.deliveryLagMicros else {
                throw OperatorFailure.ended("node \(status.node) runs an earlier release")
            }
            if Duration.microseconds(lagMicros) < elapsed { servedCount += status.partitionsServed ?? 0 }
        }
        // The messages of a partition without an owner are unknown.
        return servedCount == own.partitions
    }
}
