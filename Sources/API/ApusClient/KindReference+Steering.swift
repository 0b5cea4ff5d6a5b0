import ApusIdentifiers
import ClientProtocol
import ClientRouting
import Foundation
import NIOHTTP1
import NodeTransport
import Synchronization

/// The outcome of a management command for many actors.
public struct SteeringReport: Sendable {
    /// The number of actors that the command changed.
    public var changed: Int = 0
    /// The number of actors that needed no change.
    public var unchanged: Int = 0
    /// The errors of the actors that rejected the command.
    public var refused: [ActorKey: ActorError] = [:]
}

extension KindReference {
    /// Applies a management command to all matching actors of this kind, once each.
    ///
    /// ```swift
    /// try await client.order.steer(.recover, status: ["failed"], older: .hours(1))
    /// ```
    /// - Parameters:
    ///   - command: The command.
    ///   - status: The run statuses to select. The default is the statuses to which the command applies.
    ///   - older: Selects only runs that have had their status for this long.
    ///   - person: The author to record.
    ///   - progress: Called with the outcome for each actor.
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
        var rejections: Set<NodeAddress> = []
        while true {
            guard status != .closed else { throw ClientError.closed }
            let nodes = state.withLock { $0.core.addresses }
            let node = nodes[tries % nodes.count]
            var reply: HTTPReply?
            do throws(HTTPFailure) {
                reply = try await dialer.send(
                    .GET, path, to: node, token: configuration.accessToken, responseBytesMax: 256 << 20,
                    timeout: configuration.timeout / 3)
            } catch .tls(let problem) {
                rejections.insert(node)
                if rejections.isSuperset(of: nodes) {
                    throw ActorError(.tlsFailed, "cannot connect to \(node): \(problem)")
                }
            } catch {}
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
