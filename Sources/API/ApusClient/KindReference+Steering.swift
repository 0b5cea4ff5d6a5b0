import ClientProtocol
import ClientRouting
import Foundation
import HTTPCalls
import Identifiers
import NIOHTTP1
import Synchronization

/// What came of a command for many actors.
public struct SteeringReport: Sendable {
    /// How many actors the command has changed.
    public var changed: Int = 0
    /// How many had nothing to do.
    public var unchanged: Int = 0
    /// The actors that have refused it, with their reasons.
    public var refused: [ActorKey: ActorError] = [:]
}

extension KindReference {
    /// Gives a command to all actors of the kind that fit, as an operator:
    /// `try await client.order.steer(.recover, status: ["failed"], older: .seconds(3_600))`.
    ///
    /// It lists the actors page by page, and asks each one as `ActorReference.steer` does: a request that
    /// is lost with its node is repeated, and takes effect once.
    /// - Parameters:
    ///   - status: of the runs; by default those for which the command is meant.
    ///   - older: only runs that have been at their status for so long.
    ///   - person: who it is, for whoever looks at the actors later.
    ///   - progress: hears of each actor.
    @discardableResult
    public func steer(
        _ command: Steering.Command, status: [String] = [], older: Duration? = nil, by person: String = "",
        progress: (ActorKey, Result<SteeringOutcome, ActorError>) -> Void = { _, _ in }
    ) async throws -> SteeringReport {
        let steering = Steering(command, by: person)
        let statuses = status.isEmpty ? steering.usualStatuses : try status.map(ActorFilter.status)
        let kind = try kind.get()
        var report = SteeringReport()
        var next: String? = ""
        while let after = next {
            let path = ActorsPath(
                kind: kind.name, statuses: statuses,
                olderSeconds: older.map { UInt32(clamping: $0.components.seconds) }, fields: "run",
                after: after)
            let document = try await connection.get(path.description)
            let page = try JSONDecoder().decode(RunsDocument<ListedRun>.self, from: Data(document))
            guard older == nil || page.olderSeconds != nil else {
                throw ActorError.badRequest(
                    "the node runs an older release that cannot filter runs by age; upgrade the node")
            }
            for actor in page.actors {
                let address = try actor.address
                guard statuses.isEmpty || statuses.contains(actor.run?.status ?? "") else { continue }
                do throws(ClientError) {
                    let outcome = try await connection.steer(address, steering)
                    if outcome.changed { report.changed += 1 } else { report.unchanged += 1 }
                    progress(address.key, .success(outcome))
                } catch {
                    guard case .actor(let refusal) = error else { throw error }
                    report.refused[address.key] = refusal
                    progress(address.key, .failure(refusal))
                }
            }
            next = try page.following
        }
        return report
    }
}

private struct ListedRun: Decodable { var status: String }

extension ApusConnection {
    /// Asks the nodes in turn until one has an answer that stands, within the time of a call.
    fileprivate func get(_ path: String) async throws -> [UInt8] {
        let deadline = ContinuousClock.now + configuration.timeout
        var tries = 0
        while true {
            guard status != .closed else { throw ClientError.closed }
            let nodes = state.withLock { $0.core.addresses }
            let node = nodes[tries % nodes.count]
            let reply = try? await HTTPCaller(
                host: node.host, port: node.port, token: configuration.accessToken
            )
            .send(.GET, path, timeout: configuration.timeout / 3)
            if let reply, reply.isSuccess { return reply.body }
            let error = reply.flatMap {
                try? JSONDecoder().decode(RefusalDocument.self, from: Data($0.body))
            }?.error
            if let error, !error.mayPass { throw error }
            // A proxy answers for a node that is away with 5xx.
            if let reply, error == nil, reply.status < 500 { throw ClientError.unexpectedReply }
            guard ContinuousClock.now < deadline else { throw error ?? ClientError.timedOut }
            tries += 1
            try await Task.sleep(for: .milliseconds(min(50 * tries, 1_000)))
        }
    }
}
