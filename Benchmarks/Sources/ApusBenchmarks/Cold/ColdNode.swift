import ApusRuntime
import ApusServer
import Foundation
import Logging

/// A single node's data directory full of customers. Each measurement starts the node again.
struct ColdNode {
    struct Wakes {
        var perSecond: Double
        var processorMicros: Double
        /// The number of uncached reads for each wake.
        var reads: Double
        var deviceResults: [BenchResult] = []
    }

    struct Scan {
        var startSeconds: Double
        var startBytes: Int
        var scanBytes: Int
        /// The 99th percentile of an awake actor's queries.
        var queryMillis: Double
    }

    private static let scanDelay: Duration = .seconds(3)

    let customers: Customers
    let disk: ModeledDisk = ModeledDisk(directory: BenchNode.freshDirectory())

    func fill() async throws {
        let node: Node = try await start(ColdRegistry())
        try await customers.send(.fill, to: 0, at: node.host)
        try await node.stop()
        try await CustomerCopier.fill(disk.directory, to: customers.count)
    }

    func remove() { try? FileManager.default.removeItem(atPath: disk.directory) }

    private func start(_ registry: ColdRegistry) async throws -> Node {
        var configuration = NodeConfiguration(dataDirectory: disk.directory, port: 0)
        configuration.ownsProcess = true
        configuration.settings.idleOverride = Customers.idleTimeout
        configuration.settings.shards = Bench.setting("BENCH_SHARDS") ?? configuration.settings.shards
        var logger = Logger(label: "bench")
        logger.logLevel = .error
        let node = try await Node.start(registry, configuration: configuration, logger: logger) { error in
            fatalError("the journal failed: \(error)")
        }
        await node.host.waitUntilReady()
        return node
    }

    /// Wakes random customers. The device's counts include their hibernation and the final checkpoints.
    func wake(_ request: Customers.Request, _ cache: CacheState) async throws -> Wakes {
        disk.prepare(cache)
        ModeledDisk.addLatency(for: cache)
        defer { ModeledDisk.removeLatency() }
        let numbers: [Int] = customers.sample(customers.sampleCount)
        let node: Node = try await start(ColdRegistry())
        let device: DeviceCounts = disk.deviceCounts()
        let readCount: Int = ModeledDisk.delayedReadCount
        let seconds: Double = ProcessorTime.seconds
        var wakes = Wakes(
            perSecond: try await customers.sendAll(request, to: numbers, at: node.host),
            processorMicros: (ProcessorTime.seconds - seconds) * 1e6 / Double(numbers.count),
            reads: Double(ModeledDisk.delayedReadCount - readCount) / Double(numbers.count))
        try await Task.sleep(for: Customers.idleTimeout * 1.5)
        try await node.stop()
        wakes.deviceResults = disk.deviceCounts().results(since: device, actions: numbers.count)
        return wakes
    }

    /// Measures a start, and the retention scan that follows it.
    func scan(_ cache: CacheState, wakesPerSecond: Int) async throws -> Scan {
        disk.prepare(cache)
        ModeledDisk.addLatency(for: cache)
        defer { ModeledDisk.removeLatency() }
        let bytesBeforeStart: Int = ModeledDisk.readBytes
        let began = ContinuousClock.now
        let node: Node = try await start(ColdRegistry(scanDelay: Self.scanDelay))
        let ready = ContinuousClock.now
        let bytesAfterStart: Int = ModeledDisk.readBytes
        // Each partition's scan becomes due at most `scanDelay` after the node is ready.
        try await Task.sleep(for: Self.scanDelay - .milliseconds(500))
        try await customers.send(.read, to: 0, at: node.host)
        let queries = Samples()
        try await withThrowingDiscardingTaskGroup { group in
            group.addTask { try await wake(perSecond: wakesPerSecond, seconds: 2, at: node.host) }
            try await waitUntil("the retention scan", every: .milliseconds(1)) {
                try await queries.time { try await customers.send(.read, to: 0, at: node.host) }
                guard ContinuousClock.now > ready + Self.scanDelay + .milliseconds(1_500) else {
                    return false
                }
                return await !node.host.isSweeping()
            }
        }
        let scanBytes: Int = ModeledDisk.readBytes - bytesAfterStart
        try await node.stop()
        return Scan(
            startSeconds: (ready - began).inSeconds, startBytes: bytesAfterStart - bytesBeforeStart,
            scanBytes: scanBytes, queryMillis: queries.percentile(0.99) / 1e3)
    }

    private func wake(perSecond: Int, seconds: Int, at host: ActorHost) async throws {
        let began = ContinuousClock.now
        try await withThrowingDiscardingTaskGroup { group in
            for (index, number) in customers.sample(perSecond * seconds).enumerated() {
                try await Task.sleep(until: began + .seconds(index) / perSecond)
                group.addTask { try await customers.send(.read, to: number, at: host) }
            }
        }
    }
}
