import Apus
import ApusBackup
import ApusBase
import ApusClusterCore
import ApusExecutor
import ApusGateway
import ApusMesh
import ApusNode
import ApusProtocol
import ApusRuntime
import ApusServer
import Foundation
import Logging
import Synchronization
import TestSupport

/// A single node or a cluster, in this process. The nodes use real storage, HTTP, replication and consensus.
/// Only the actors' clock is virtual.
final class Deployment {
    static let operatorToken = String(repeating: "0123456789abcdef", count: 4)
    /// The certificate of every node's TLS port.
    static let certificate = Result { try TestCertificate() }
    private static let clusterPartitions = 4

    private enum Process {
        case single(Node)
        case member(MemberNode)
    }

    private struct Slot {
        var directory: String
        let port: Int
        let meshPort: Int
        var running: (process: Process, services: ServiceClient)?
        /// The tracer of the node's latest process.
        var tracer: RecordingTracer?
    }

    private final class FailureLog: Sendable { let first = Mutex<String?>(nil) }

    let clock = ManualClock()
    let services = MockServices()
    /// The release of the program that nodes run from their next start.
    var release = 1
    /// Whether nodes run `ChangedProgram` instead of `Program` from their next start.
    var runsChangedCode = false
    /// The number of migrations that deploys have added to the program.
    var addedMigrations = 0
    /// A registry to run instead of the default `Program`.
    var registry: (any Registry)?
    /// The kinds of `registry` that the nodes serve as MCP tools.
    var mcpKinds: [String] = []
    var issuer: JWTIssuer = Users.issuer
    var formatVersion = FormatVersion.current
    /// Whether even small database changes are split across several records.
    var splitsDatabaseChanges = false
    /// The free disk space to reserve. A change affects only nodes that start afterward.
    var diskReserveBytes: Int? = 16 << 20
    /// The value of `--max-queue-size`, or nil for its default.
    var queueBytesMax: Int?
    private let folder: String
    private let idleTimeout: Duration
    private let failures = FailureLog()
    private var slots: [Slot] = []
    private var launchCount = 0
    /// The destination of the continuous backup. Each bootstrap uses a new folder, because two bootstraps can
    /// have the same virtual time.
    private(set) var shippingFolder: String
    let backupKeyFile: String

    /// Creates a deployment without starting it. Idle actors hibernate after `idleTimeout` of virtual time.
    init(nodes: Int, idleTimeout: Duration) throws {
        self.idleTimeout = idleTimeout
        // Prefer /dev/shm, where fsync is cheap. This is safe because the test does not simulate power
        // failures.
        let isInMemory = FileManager.default.isWritableFile(atPath: "/dev/shm") && Self.hasRoomInMemory
        folder = (isInMemory ? "/dev/shm/" : NSTemporaryDirectory()) + "apus-product-\(UUID())"
        try FileManager.default.createDirectory(atPath: folder, withIntermediateDirectories: true)
        shippingFolder = folder + "/shipped"
        backupKeyFile = folder + "/backup.key"
        try Self.operatorToken.write(toFile: backupKeyFile, atomically: false, encoding: .utf8)
        slots = try (0..<nodes).map { _ in
            Slot(directory: newPath(), port: try FreePorts.take(), meshPort: try FreePorts.take())
        }
    }

    private static var hasRoomInMemory: Bool {
        let attributes = try? FileManager.default.attributesOfFileSystem(forPath: "/dev/shm")
        return (attributes?[.systemFreeSize] as? NSNumber)?.int64Value ?? 0 > 2 << 30
    }

    var nodes: [Int] { Array(slots.indices) }
    var directories: [String] { slots.map(\.directory) }
    var isCluster: Bool { slots.count > 1 }
    var partitionCount: Int { isCluster ? Self.clusterPartitions : 256 }
    /// The client ports of the running nodes.
    var ports: [Int] { slots.filter { $0.running != nil }.map(\.port) }
    var securePorts: [Int] {
        slots.compactMap { slot in
            switch slot.running?.process {
            case .single(let node): node.securePort
            case .member(let node): node.securePort
            case nil: nil
            }
        }
    }
    var tracers: [RecordingTracer] { slots.filter { $0.running != nil }.compactMap(\.tracer) }
    /// The first fatal error that a node has reported.
    var failure: String? { failures.first.withLock { $0 } }

    func forgetFailure() { failures.first.withLock { $0 = nil } }

    var hosts: [ActorHost] {
        slots.compactMap { slot in
            switch slot.running?.process {
            case .single(let node): node.host
            case .member(let node): node.host
            case nil: nil
            }
        }
    }

    var continuousBackups: [ContinuousBackup] {
        slots.compactMap { slot in
            switch slot.running?.process {
            case .single(let node): node.backup
            case .member(let node): node.backup
            case nil: nil
            }
        }
    }

    /// Returns an unused path that is deleted with the deployment.
    func newPath() -> String { "\(folder)/\(UUID())" }

    /// Starts all nodes on new data directories, and bootstraps the cluster if there are several.
    /// - Parameter restored: a directory from `apus backup restore`, for the first node.
    func bootstrap(from restored: String? = nil) async throws {
        try await bootstrap(restored: restored.map { [$0] } ?? [])
    }

    /// - Parameter restored: the directories of the first nodes, such as the shares of a restore.
    func bootstrap(restored: [String]) async throws {
        await crash(nodes)
        shippingFolder = newPath()
        for node in nodes { slots[node].directory = node < restored.count ? restored[node] : newPath() }
        try await start(nodes)
        guard case .member(let founder) = slots[0].running?.process else { return }
        // Pass the options only to a new cluster. A restored cluster keeps the settings of its backup.
        let isNew: Bool = restored.isEmpty || founder.administrator.directory.awaitsAdoption
        let options: String = isNew ? #""partitions":\#(Self.clusterPartitions),"# : ""
        _ = try await founder.administrator.perform(
            .initialize, Payload(#"{\#(options)"nodes":\#(slots.count)}"#))
        for node in nodes.dropFirst() { try await join(node, through: 0) }
        try await awaitReplicas()
    }

    /// Replaces a member with a new node that has an empty data directory and the same addresses.
    func replace(_ node: Int) async throws {
        await crash([node])
        slots[node].directory = newPath()
        try await start([node])
        try await join(node, through: (node + 1) % slots.count)
    }

    private func join(_ node: Int, through seed: Int) async throws {
        struct Created: Decodable { var token: String }
        guard case .member(let node) = slots[node].running?.process,
            case .member(let seed) = slots[seed].running?.process
        else { return }
        let created = try await seed.administrator.perform(.createToken, Payload("{}"))
        let token = try JSONDecoder().decode(Created.self, from: Data(created.bytes)).token
        _ = try await node.administrator.join("127.0.0.1:\(seed.port)", with: JoinToken(text: token))
    }

    /// Starts each of the given nodes that is not running.
    func start(_ nodes: [Int]) async throws {
        for node in nodes where slots[node].running == nil {
            let client = services.connect()
            launchCount += 1
            slots[node].tracer = registry == nil && launchCount.isMultiple(of: 2) ? RecordingTracer() : nil
            do { slots[node].running = (try await launch(slots[node], client), client) } catch {
                throw Violation("a node restarts", "\(error)")
            }
        }
    }

    private func launch(_ slot: Slot, _ client: ServiceClient) async throws -> Process {
        var settings = HostSettings(shards: 2, idleOverride: idleTimeout, stepStopTimeout: .zero)
        // Load through readers after two of every three launches.
        settings.simulatesColdCache = registry == nil && !launchCount.isMultiple(of: 3)
        if splitsDatabaseChanges { settings.stagedPagesPerRecord = 1 }
        // Keep only the first waiting step in memory, so that short queues exercise paging.
        settings.residentWaitersMax = 1
        // Likewise, leave room for only a few messages.
        settings.outboxMemoryBytesMax = 16 << 10
        settings.queueWindowBytesMax = 1 << 10
        settings.loadedKeysMax = 16
        var configuration = NodeConfiguration(
            dataDirectory: slot.directory, port: slot.port, settings: settings, stopTimeout: .seconds(3))
        configuration.clock = clock
        if registry == nil {
            let store = try EncryptedStore(LocalStore(location: shippingFolder), keyFile: backupKeyFile)
            configuration.backup = .init(destination: store)
            configuration.backup?.uploadInterval = .milliseconds(200)
            configuration.backup?.baseInterval = .seconds(400)
            configuration.backup?.retention = .seconds(3_650 * 86_400)
        }
        let identity = try Self.certificate.get()
        configuration.gateway.tlsListener = .init(
            host: "127.0.0.1", port: 0,
            certificate: try ServerCertificate(chain: identity.file, key: identity.keyFile))
        configuration.settings.tracer = slot.tracer
        configuration.gateway.tracer = slot.tracer
        configuration.diskReserveBytes = diskReserveBytes
        if let queueBytesMax { configuration.settings.queueBacklogBytesMax = queueBytesMax }
        configuration.mcpKinds = registry == nil ? ["subject"] : mcpKinds
        configuration.formatVersion = formatVersion
        try configuration.gateway.access.require(operatorToken: Self.operatorToken)
        let program: any Registry = registry ?? program(client, isChanged: runsChangedCode)
        let logger =
            ProcessInfo.processInfo.environment["APUS_PRODUCT_LOG"] == nil
            ? Logger(label: "node") { _ in SwiftLogNoOpLogHandler() } : Logger(label: "node \(slot.port)")
        configuration.gateway.access.jwtVerifier = try await TrustedIssuers([issuer], logger: logger) {
            _ in []
        }
        let report: @Sendable (String) -> Void = { [failures] text in
            failures.first.withLock { $0 = $0 ?? text }
        }
        guard isCluster else {
            return .single(
                try await Node.start(program, configuration: configuration, logger: logger) {
                    report("\($0)")
                })
        }
        let mesh = MeshAddress(host: "127.0.0.1", port: UInt16(slot.meshPort))
        return .member(
            try await MemberNode.start(
                program, configuration: configuration, cluster: ClusterConfiguration(mesh: mesh),
                logger: logger, announce: { _ in }, onFailure: { report("\($0)") }))
    }

    func crash(_ nodes: [Int]) async {
        for node in nodes {
            guard let running = slots[node].running.take() else { continue }
            services.disconnect(running.services)
            switch running.process {
            case .single(let node): await node.simulateCrash()
            case .member(let node): await node.simulateCrash()
            }
        }
    }

    func crashAndRestart() async throws {
        await crash(nodes)
        try await start(nodes)
    }

    /// Stops a node gracefully.
    func stop(_ node: Int) async throws {
        guard let running = slots[node].running.take() else { return }
        defer { services.disconnect(running.services) }
        switch running.process {
        case .single(let node):
            // The short stop timeout may not cover the last upload on a busy machine.
            await node.backup?.flush(within: Self.timeout)
            try await node.stop()
        case .member(let node): await node.stop()
        }
    }

    /// Stops all nodes and deletes their files.
    func remove() async {
        await crash(nodes)
        try? FileManager.default.removeItem(atPath: folder)
    }
}
