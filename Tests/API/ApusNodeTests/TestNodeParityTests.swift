import Apus
import ApusClient
import ApusHTTP
import ApusNode
import ApusProtocol
import ApusTesting
import Foundation
import Logging
import Testing

private enum Scenario: String, Codable, CaseIterable {
    case success, codableError, actorError, unretryable, retryAfter, emptyMessage, rejectedByRetryIf
}

private struct Declined: Error, Codable { var code: Int = 7 }
private struct Silent: Error, CustomStringConvertible { let description: String = "" }
private struct Fatal: Error {}

private let flash = RemoteTask<Scenario, Int>("flash")

/// The code of the worker and of its replacement.
private func handle(_ scenario: Scenario, attempt: Int) throws -> Int {
    switch scenario {
    case .success: return 1
    case .codableError: throw Declined()
    case .actorError: throw ActorError("sold_out", "no seat", metadata: ["seat": "1"])
    case .unretryable: throw Unretryable("broken")
    case .retryAfter where attempt == 1: throw RetryAfter(.zero)
    case .retryAfter: return attempt
    case .emptyMessage: throw Silent()
    case .rejectedByRetryIf: throw Fatal()
    }
}

/// Fails the attempts of the remote step, which it must never see.
private struct LocalOnly: StepMiddleware {
    func handle(_ step: RunningStep, next: NextStepHandler) async throws {
        guard step.name != "flash" else { throw Unretryable("middleware ran") }
        try await next()
    }
}

private struct Update: DurableActor {
    typealias Input = Scenario

    /// Returns everything that the workflow can learn about the outcome.
    func run(_ workflow: inout Workflow<Self>) async throws -> String {
        do {
            let output: Int = try await workflow.step(
                "flash", on: flash, input: workflow.requiredInput,
                retry: RetryPolicy(retries: 1, initial: .zero), retryIf: { $0 != "Fatal" })
            return "\(output)"
        } catch let failure as StepFailure {
            let hasCause: Bool =
                failure.cause(as: Declined.self) != nil || failure.cause(as: ActorError.self) != nil
            try await workflow.step(hasCause ? "known" : "unknown") {}
            return "\(failure.type): \(failure) \(failure.history)"
        }
    }
}

private struct Fleet: Registry {
    let update = Update()
    let stepMiddleware: [any StepMiddleware] = [LocalOnly()]
}

@Suite("A test node and a real node", .timeLimit(.minutes(2)))
struct TestNodeParityTests {
    private let logger = Logger(label: "test") { _ in SwiftLogNoOpLogHandler() }

    /// Runs all scenarios, and returns the output and the history of each.
    private func transcripts(_ client: Client<Fleet>, url: String) async throws -> [[String]] {
        var transcripts: [[String]] = []
        for scenario in Scenario.allCases {
            let update = client.update(scenario.rawValue)
            try await update.create(scenario)
            let output: String = try await update.awaitRun()
            let response = try await HTTP.send(HTTPCall("GET", "\(url)/v2/actors/update/\(scenario)/history"))
            let history = try JSONDecoder().decode(HistoryDocument.self, from: Data(response.body))
            let entries: [String] = history.entries.map { entry in
                let failure: String = entry.failure.map { "\($0.type): \($0.message)" } ?? ""
                return "\(entry.path) \(entry.kind) \(entry.status) \(entry.attempts ?? 0) \(failure)"
            }
            transcripts.append([output] + entries)
        }
        return transcripts
    }

    private func transcriptsOfRealNode() async throws -> [[String]] {
        let folder = FileManager.default.temporaryDirectory.appending(path: "apus-parity-\(UUID())")
        defer { try? FileManager.default.removeItem(at: folder) }
        var configuration = ApusNode.Configuration(data: folder.path, port: 0)
        configuration.logger = logger
        let node = try await ApusNode.start(Fleet(), configuration)
        let client = try Client(Fleet.self, node: node.address)
        var worker = try RemoteWorker(nodes: [node.address], logger: logger)
        worker.handle(flash) { job, scenario in try handle(scenario, attempt: job.attempt) }
        let running = Task { [worker] in try await worker.run(handlesSignals: false) }
        let found: [[String]] = try await transcripts(client, url: node.address)
        running.cancel()
        try await running.value
        await client.close()
        try await node.stop()
        return found
    }

    @Test("A replaced task and a worker produce the same outputs and histories")
    func historiesAreEqual() async throws {
        let node = try await TestNode(Fleet(), logger: logger)
        node.replace(flash) { scenario, attempt in try handle(scenario, attempt: attempt.number) }
        let tested: [[String]] = try await transcripts(node.client, url: node.url)
        let real: [[String]] = try await transcriptsOfRealNode()
        for (scenario, pair) in zip(Scenario.allCases, zip(tested, real)) {
            #expect(pair.0 == pair.1, "\(scenario)")
        }
        #expect(real[0].first == "1")

        node.fail(step: "flash", with: Declined(), times: 2)
        try await node.client.update("injected").create(.success)
        #expect(try await node.client.update("injected").awaitRun() == real[1].first)
    }
}
