import ClientProtocol
import Foundation
import HTTPCalls
import Identifiers
import NIOHTTP1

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
    /// A request that is lost with its node is repeated at the others, and takes effect once.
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
        var path = "/actors?command=\(steering.name)&kind=\(try kind.get().name)"
        for text in status { path += "&status=\(try ActorFilter.status(text))" }
        if let older { path += "&older=\(UInt32(clamping: older.components.seconds))s" }
        let key = UUID().uuidString
        var (report, after) = (SteeringReport(), "")
        while true {
            // An address for a query: its percent signs are escaped once more.
            let rest = "&after=" + after.replacing("%", with: "%25")
            let page = try await connection.post(path + rest, steering.document, key: key)
            let steered = try JSONDecoder().decode(SteeredPage.self, from: Data(page))
            for actor in steered.actors {
                let key = try ActorKey(actor.key)
                if let error = actor.error {
                    report.refused[key] = error
                    progress(key, .failure(error))
                } else {
                    let outcome = SteeringOutcome(changed: actor.changed == true, detail: actor.detail ?? "")
                    if outcome.changed { report.changed += 1 } else { report.unchanged += 1 }
                    progress(key, .success(outcome))
                }
            }
            guard let next = steered.next else { return report }
            after = next
        }
    }
}

private struct SteeredPage: Decodable {
    struct Actor: Decodable {
        var key: [String]
        var changed: Bool?
        var detail: String?
        var error: ActorError?
    }
    var actors: [Actor]
    var next: String?
}

extension ApusConnection {
    private struct Refusal: Decodable { var error: ActorError }

    /// Asks the nodes in turn until one has an answer that stands, for a minute.
    fileprivate func post(_ path: String, _ body: Payload, key: String) async throws -> [UInt8] {
        let patience = Duration.seconds(60)
        let deadline = ContinuousClock.now + patience
        var tries = 0
        while true {
            guard status != .closed else { throw ClientError.closed }
            let node = seeds[tries % seeds.count]
            let reply = try? await HTTPCaller(
                host: node.host, port: node.port, token: configuration.accessToken
            )
            .send(.POST, path, headers: [("Idempotency-Key", key)], body: body.bytes, timeout: patience)
            if let reply, reply.isSuccess { return reply.body }
            let error = reply.flatMap { try? JSONDecoder().decode(Refusal.self, from: Data($0.body)) }?.error
            if let error, !error.mayPass { throw error }
            guard ContinuousClock.now < deadline else { throw error ?? ClientError.timedOut }
            tries += 1
            try await Task.sleep(for: .milliseconds(min(50 * tries, 1_000)))
        }
    }
}
