import ApusBase
import ApusGateway
import ApusProtocol
import Foundation
import Logging

/// The hosts of a test, whose pending calls can be listed and failed.
protocol MonitoredHosts: ActorService {
    var pendingCalls: [RequestToken: ActorRequest] { get }
    /// Abandons a call and replies with `error`, unless the call has already ended.
    func fail(_ token: RequestToken, with error: ActorError)
}

/// Fails the calls that wait for a run while the hosts are idle. Time is frozen, so they would never return.
struct BlockedCallMonitor {
    /// How often the monitor looks for calls. Most calls end sooner, and cause no polling of the hosts.
    private static let scanInterval: Duration = .milliseconds(100)

    let hosts: any MonitoredHosts
    let idleWaiter: IdleWaiter
    let logger: Logger

    /// Monitors the calls until the returned task is cancelled.
    func start() -> Task<Void, any Error> {
        Task.detached {
            while true {
                try await Task.sleep(for: Self.scanInterval)
                try await monitor(hosts.pendingCalls.filter { $0.value.waitsForRun })
            }
        }
    }

    private func monitor(_ calls: [RequestToken: ActorRequest]) async throws {
        guard let actor = calls.values.first?.target else { return }
        // A call that ends is progress, so the timeout then starts again for the remaining calls.
        let blockage = try await idleWaiter.findBlockage {
            let pending = hosts.pendingCalls
            return calls.keys.allSatisfy { pending[$0] != nil }
        }
        switch blockage {
        case .idle:
            for (token, request) in calls { hosts.fail(token, with: await error(for: request.target)) }
        case .busy(let cause): logger.error("the test is waiting for the run of \(actor), and \(cause)")
        case nil: break
        }
    }

    private func error(for actor: ActorAddress) async -> ActorError {
        var sentences = ["the test waits for \(actor), but the node has been idle for \(idleWaiter.timeout)."]
        if let run = await describeRun(of: actor) {
            let explanation: String = run.explanation ?? "The run is \(run.status.rawValue)."
            sentences.append(explanation.hasSuffix(".") ? explanation : explanation + ".")
            sentences.append(Self.advice(for: run))
        }
        return ActorError(.runBlocked, sentences.joined(separator: " "))
    }

    private func describeRun(of actor: ActorAddress) async -> RunDocument? {
        let reply = try? await ActorRequest(target: actor, operation: .describe).reply(from: hosts.submit)
        guard case .document(let document) = reply else { return nil }
        return try? JSONDecoder().decode(ActorDocument.self, from: Data(document.bytes)).run
    }

    private static func advice(for run: RunDocument) -> String {
        switch run.status {
        case .stalled, .parked: "Fix the actor's code, or call `deploy(_:)` with corrected code."
        case .sleeping: "Time is frozen, so first call `advance(by:)` to end \"\(run.step ?? "the sleep")\"."
        case .paused: "Call `steer(.resume)` first."
        case .waiting:
            """
            First provide the awaited event with `send(_:to:)`, an action or `replace(_:with:)`, or call \
            `advance(by:)` to reach a timer.
            """
        case .completed: "Take the message in `run`, and complete it."
        default: "Time is frozen, so call `advance(by:)` first."
        }
    }
}

extension ActorRequest {
    fileprivate var waitsForRun: Bool {
        switch operation {
        case .awaitRun, .request: true
        default: false
        }
    }
}
