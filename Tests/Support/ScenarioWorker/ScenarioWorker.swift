import Apus
import ApusClient
import Foundation

/// The Swift worker for `clients/python/tests/test_scenarios.py`, which describes its settings and orders.
@main struct ScenarioWorker {
    struct Settings: Decodable {
        let url: String
        let tokenFile: String
        let tasks: [String]
        let slots: Int
        let isShared: Bool
        let drainSeconds: Int
    }

    struct Order: Codable, Sendable {
        enum Action: String, Codable, Sendable { case nothing, wait, hang, crash, compute, copy }

        let action: Action
        let gate: String
        let file: Blob?
    }

    struct Receipt: Codable, Sendable {
        let attempt: Int
        var file: Blob?
    }

    static func main() async throws {
        let settings = try JSONDecoder().decode(Settings.self, from: Data(CommandLine.arguments[1].utf8))
        var configuration = ClientConfiguration()
        configuration.accessTokenProvider = {
            try String(contentsOfFile: settings.tokenFile, encoding: .utf8)
        }
        var worker = try RemoteWorker(nodes: [settings.url], configuration: configuration)
        worker.drainTimeout = .seconds(settings.drainSeconds)
        let shared = WorkerSlots(settings.slots)
        for name in settings.tasks {
            let task = RemoteTask<Order, Receipt>(name)
            if settings.isShared {
                worker.handle(task, slots: shared) { try await handle($0, $1) }
            } else {
                worker.handle(task, slots: settings.slots) { try await handle($0, $1) }
            }
        }
        try await worker.run()
    }

    private static func handle(_ job: WorkerJob, _ order: Order) async throws -> Receipt {
        var isGateClosed: Bool { !FileManager.default.fileExists(atPath: order.gate) }
        var receipt = Receipt(attempt: job.attempt)
        note("began", job)
        switch order.action {
        case .nothing: break
        case .wait:
            while isGateClosed { try await Task.sleep(for: .milliseconds(20)) }
        case .hang: try await Task { try await Task.sleep(for: .seconds(3_600)) }.value
        case .crash: _exit(9)
        case .compute:
            while isGateClosed {
                usleep(100_000)
                try await job.heartbeat()
            }
        case .copy:
            if let file = order.file { receipt.file = try await job.blobs.copy(file) }
        }
        note("returned", job)
        return receipt
    }

    private static func note(_ event: String, _ job: WorkerJob) {
        FileHandle.standardOutput.write(Data("\(event) \(job.actor.key.parts[0])\n".utf8))
    }
}
