import Apus
import ApusProtocol
import ApusTransport
import Foundation

extension ActorReference {
    /// Waits for the actor's run across reconnections and failovers, and returns its result.
    ///
    /// ```swift
    /// try await client.order("o-1").create(.init(items: ["lamp"]))
    /// let receipt = try await client.order("o-1").awaitRun()
    /// ```
    /// - Throws: `RunFailure` if the run failed or was cancelled, and `actor.not_found` if there is no such
    ///   actor.
    @discardableResult
    public func awaitRun() async throws -> Definition.RunOutput
    where Definition.RunOutput: Codable & Sendable {
        try ReceivedJSON.decode(Definition.RunOutput.self, from: await waitForOutput().bytes)
    }

    /// Waits until the actor's run completes. Use this overload if the run returns nothing.
    public func awaitRun() async throws where Definition.RunOutput == Void { _ = try await waitForOutput() }

    /// Returns the output of the run. Throws unless the run completed.
    private func waitForOutput() async throws -> Payload {
        try requireUnambiguous(read: "awaitRun")
        while true {
            do {
                return try await connection.perform(.awaitRun, on: address)
            } catch {
                guard case .actor(let error) = error else { throw error }
                switch error.typedCode {
                case .runCancelled:
                    // Fetch the cancellation details, which requires permission to describe the actor.
                    let failure = try? await connection.describe(address)["run"]?["failure"]
                    let message = failure?["message"]?.string ?? error.message
                    throw RunFailure(
                        .run, type: failure?["type"]?.string ?? "cancelled", message: message,
                        wasCancelled: true)
                case .runFailed: throw RunFailure(error) ?? error
                case .actorDestroyed: throw ActorError.notFound(address)
                // Fall back to a subscription if the token lacks the call scope.
                case .forbidden where error.requiresOnlyCallScope: return try await observeEnd()
                case _ where error.isTransient: try await Task.sleep(for: .milliseconds(250))
                default: throw error
                }
            }
        }
    }

    private func observeEnd() async throws -> Payload {
        do {
            for try await event in try connection.events(address, ClientWire.changesEvent) {
                guard let json = event.payload["actor"]?["run"] else { throw ActorError.notFound(address) }
                let run = try JSONDecoder().decode(RunDocument.self, from: Data(json.bytes))
                guard run.hasEnded else { continue }
                guard run.hasFailed else { return json["output"] ?? .null }
                let message = run.failure?.message ?? "the run was cancelled"
                throw RunFailure(
                    .run, type: run.failure?.type ?? run.status.rawValue, message: message,
                    wasCancelled: run.status == .cancelled)
            }
        } catch let error as ClientError { throw error.underlyingError }
        throw ClientError.closed
    }
}
