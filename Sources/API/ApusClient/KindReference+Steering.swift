import ApusBase
import ApusProtocol
import ApusTransport
import Foundation
import NIOHTTP1
import Synchronization

/// The outcome of a management command for many actors.
public struct SteeringReport: Sendable {
    /// The number of actors that the command changed.
    public var changed: Int = 0
    /// The number of actors that needed no change.
    public var unchanged: Int = 0
    /// The actors that were skipped because they had been restarted or replaced, or no longer matched the
    /// filter. They are included in `unchanged`.
    public var skipped: [ActorKey] = []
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
        let filter = ActorFilter(statuses: Set(status), older: older)
        return try await steer(command, where: filter, by: person, progress: progress)
    }

    /// Applies a management command to all actors of this kind that match a filter, once each.
    ///
    /// ```swift
    /// try await client.order.steer(.recover, where: ActorFilter(step: "charge", error: "timeout"))
    /// ```
    /// - Parameters:
    ///   - command: The command.
    ///   - options: The options of the command.
    ///   - names: The unreversed operations that the command may repeat.
    ///   - filter: The conditions. Without statuses, it selects those to which the command applies.
    ///   - person: The author to record.
    ///   - progress: Called with the outcome for each actor.
    @discardableResult
    public func steer(
        _ command: Steering.Command, options: Steering.Options = [], repeating names: [String] = [],
        where filter: ActorFilter, by person: String = "",
        progress: (ActorKey, Result<SteeringOutcome, ActorError>) -> Void = { _, _ in }
    ) async throws -> SteeringReport {
        try await steer(
            Steering(command), options: options, repeating: names, where: filter, by: person,
            progress: progress)
    }

    /// Applies a command that a factory of `Steering` has created to all actors that match a filter.
    ///
    /// ```swift
    /// try await client.order.steer(.failStep("charge"), where: ActorFilter(error: "card blocked"))
    /// ```
    /// - Parameters:
    ///   - command: The command.
    ///   - options: The options of the command.
    ///   - names: The unreversed operations that the command may repeat.
    ///   - filter: The conditions. Without statuses, it selects those to which the command applies.
    ///   - person: The author to record.
    ///   - progress: Called with the outcome for each actor.
    @discardableResult
    public func steer(
        _ command: Steering, options: Steering.Options = [], repeating names: [String] = [],
        where filter: ActorFilter, by person: String = "",
        progress: (ActorKey, Result<SteeringOutcome, ActorError>) -> Void = { _, _ in }
    ) async throws -> SteeringReport {
        try filter.validateForCommand()
        let steering: Steering = command.with(options: options, repeating: names, by: person)
        let statuses =
            filter.statuses.isEmpty
            ? steering.listedStatuses(with: filter) : try filter.statuses.map(ActorFilter.status)
        var search = ActorSearch(try restrictedToKind(filter, fields: ["run"]))
        search.filter.statuses = Set(statuses)
        var condition: ActorFilter = search.filter
        if filter.statuses.isEmpty { condition.statuses = [] }
        var report = SteeringReport()
        repeat {
            let document = try await connection.get(search.path)
            let page = try JSONDecoder().decode(RunsDocument<RunDocument>.self, from: Data(document))
            for actor in page.actors {
                let address = try actor.address
                guard statuses.isEmpty || statuses.contains(actor.run?.status.rawValue ?? "") else {
                    continue
                }
                do throws(ClientError) {
                    let outcome = try await connection.steer(
                        address, steering.limited(to: condition, run: actor.run?.id))
                    if outcome.isSkipped { report.skipped.append(address.key) }
                    if outcome.changed {
                        report.changed += 1
                    } else {
                        report.unchanged += 1
                    }
                    progress(address.key, .success(outcome))
                } catch {
                    guard case .actor(let refusal) = error else { throw error }
                    report.refused[address.key] = refusal
                    progress(address.key, .failure(refusal))
                }
            }
            search.cursor = try page.nextCursor
        } while search.cursor != nil
        return report
    }
}

extension ApusConnection {
    /// Sends a GET request to each node in turn, until one succeeds, an error is permanent, or the request
    /// timeout expires.
    func get(_ path: String) async throws -> [UInt8] {
        let deadline = ContinuousClock.now + configuration.timeout
        var tries = 0
        var rejections: Set<NodeAddress> = []
        while true {
            guard status != .closed else { throw ClientError.closed }
            let nodes = state.withLock { $0.core.addresses }
            let node = nodes[tries % nodes.count]
            let token = try await configuration.accessTokenProvider?() ?? configuration.accessToken
            var reply: HTTPReply?
            do throws(HTTPFailure) {
                reply = try await dialer.send(
                    .GET, path, to: node, token: token, responseBytesMax: 256 << 20,
                    timeout: configuration.timeout / 3)
            } catch .tls(let problem) {
                rejections.insert(node)
                if rejections.isSuperset(of: nodes) {
                    throw ActorError(.tlsFailed, "cannot connect to \(node): \(problem)")
                }
            } catch {}
            if let reply, reply.isSuccess { return reply.body }
            let error = reply.flatMap {
                try? JSONDecoder().decode(ErrorResponseBody.self, from: Data($0.body))
            }?.error
            if let error, !error.isTransient { throw error }
            // A response without an Apus error may come from a proxy. Retry it only if its status is 5xx.
            if let reply, error == nil, reply.status < 500 { throw ClientError.unexpectedReply }
            guard ContinuousClock.now < deadline else { throw error ?? ClientError.timedOut }
            tries += 1
            try await Task.sleep(for: .milliseconds(min(50 * tries, 1_000)))
        }
    }
}
