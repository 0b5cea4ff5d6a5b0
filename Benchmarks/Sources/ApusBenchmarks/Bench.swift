import ApusBackup
import ApusBase
import ApusProtocol
import ApusRuntime
import ApusServer
import Foundation
import Logging

/// One row of the results table.
struct BenchResult: Codable {
    var name: String
    var value: Double
    var unit: String
    /// A baseline measured in the same run, such as raw disk latency.
    var baseline: Double?
    var baselineName: String?

    /// Creates a row. `beside` is a baseline and its name.
    init(_ name: String, _ value: Double, _ unit: String, beside: (Double, String)? = nil) {
        (self.name, self.value, self.unit) = (name, value, unit)
        (baseline, baselineName) = (beside?.0, beside?.1)
    }
}

@main
struct Bench {
    static func main() async throws {
        let arguments = Array(CommandLine.arguments.dropFirst())
        if arguments.first == "peer" { return try await Sections.runAsPeer(Array(arguments.dropFirst())) }
        if setting("BENCH_CLOUD_DISK") == 1 { ModeledDisk.addLatency(for: .cached) }
        guard let child = arguments.first.flatMap({ children[$0] }) else {
            exit(await SectionRunner.run(arguments) ? 0 : 1)
        }
        exitWithParent()
        do { try await child(Array(arguments.dropFirst())) } catch {
            log("\(arguments[0]): \(error)")
            exit(1)
        }
    }

    /// The commands with which this program starts itself.
    private static let children: [String: @Sendable ([String]) async throws -> Void] = [
        "section": SectionRunner.runChild, "child": Sections.runChild, "node": ClusterChild.run,
        "narrate": Sections.runStreamChild, "hall": { _ in try await Sections.runHallChild() },
        "queue": QueueBacklog.runChild,
    ]

    /// A child has its own process group, so an interrupt from the terminal does not reach it.
    private static func exitWithParent() {
        let parent = getppid()
        Thread.detachNewThread {
            while getppid() == parent { sleep(1) }
            _exit(1)
        }
    }

    static func log(_ line: String) { FileHandle.standardError.write(Data((line + "\n").utf8)) }

    static func setting(_ name: String) -> Int? {
        ProcessInfo.processInfo.environment[name].flatMap { Int($0) }
    }

    static let heading: String = line("Measurement", "Result", "Baseline")

    static func line(_ metric: BenchResult) -> String {
        func text(_ value: Double) -> String { String(format: value < 100 ? "%.2f" : "%.0f", value) }
        let baseline: String? = metric.baseline.map { "\(text($0)) (\(metric.baselineName ?? ""))" }
        return line(metric.name, "\(text(metric.value)) \(metric.unit)", baseline ?? "")
    }

    private static func line(_ name: String, _ result: String, _ baseline: String) -> String {
        func pad(_ text: String, _ width: Int) -> String {
            text + String(repeating: " ", count: max(1, width - text.count))
        }
        let line: String = pad(name, 66) + pad(result, 18) + baseline
        return String(line.reversed().drop { $0 == " " }.reversed())
    }
}

/// An in-process node with the benchmark actors and its own data directory.
final class BenchNode: Sendable {
    let node: Node
    let directory: String

    init(
        directory: String? = nil, idle: Duration? = nil, polls: Bool = true, shards: Int? = nil,
        backup: ContinuousBackup.Settings? = nil, memoryBytes: Int? = nil
    ) async throws {
        let path = directory ?? Self.freshDirectory()
        var configuration = NodeConfiguration(dataDirectory: path, port: 0)
        configuration.backup = backup
        configuration.settings.idleOverride = idle
        // Poll by default, as `serve` does on a multiprocessor.
        configuration.settings.usesBusyPolling = polls && Bench.setting("BENCH_POLLING") != 0
        configuration.settings.shards =
            shards ?? Bench.setting("BENCH_SHARDS") ?? configuration.settings.shards
        if let memoryBytes { configuration.settings.fit(memoryBytes: memoryBytes) }
        configuration.gateway.threadCount =
            Bench.setting("BENCH_CLIENT_THREADS") ?? configuration.gateway.threadCount
        var logger = Logger(label: "bench")
        logger.logLevel = .error
        node = try await Node.start(BenchRegistry(), configuration: configuration, logger: logger) { error in
            fatalError("the journal failed: \(error)")
        }
        self.directory = path
    }

    static func freshDirectory() -> String {
        let path = "bench-data/\(ProcessInfo.processInfo.processIdentifier)-\(UInt32.random(in: 0 ... .max))"
        try? FileManager.default.createDirectory(atPath: path, withIntermediateDirectories: true)
        return path
    }

    func stop() async throws { try await node.stop() }

    func remove() { try? FileManager.default.removeItem(atPath: directory) }

    func perform(
        _ kind: String, _ key: String, _ operation: ActorRequest.Operation
    ) async throws -> ActorReply {
        try await node.host.perform(
            ActorRequest(target: try Self.address(kind, key), operation: operation))
    }

    static func address(_ kind: String, _ key: String) throws -> ActorAddress {
        ActorAddress(kind: try ActorKind(kind), key: try ActorKey([key]))
    }
}
