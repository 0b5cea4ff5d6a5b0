#if SYSTEM_TIER
import Apus
import ApusBase
import ApusClient
import ApusClusterCore
import ApusMesh
import ApusProtocol
import ApusRuntime
import ApusServer
import ApusStorage
import Foundation
import Logging
import TestSupport
import TestTiers
import Testing

@testable import ApusBackup

/// Finishes when it receives a message.
private struct Child: DurableActor {
    struct Queues: Declarations { let go = Queue<Int>() }

    func run(_ workflow: inout Workflow<Self>) async throws {
        _ = try await workflow.next("wait", from: \.go)
    }
}

/// Waits for the child with its own key, and stores the outcome.
private struct Parent: DurableActor {
    struct State: DurableState { var outcome = "" }
    struct Actions: Declarations { let outcome = Query<String> { $0.state.outcome } }

    func run(_ workflow: inout Workflow<Self>) async throws {
        var outcome = "finished"
        do {
            try await workflow.start("start", \Family.child, workflow.key)
            try await workflow.awaitRun("child", \Family.child, workflow.key)
        } catch let error as ActorError { outcome = error.code }
        try await workflow.turn("store") { [outcome] in $0.state.outcome = outcome }
    }
}

private struct Employer: DurableActor {
    let task: RemoteTask<Int, Int> = RemoteTask("count")

    func run(_ workflow: inout Workflow<Self>) async throws -> Int {
        try await workflow.step("work", on: task, input: 0, retry: .never)
    }
}

private struct Family: Registry {
    let employer: Employer = Employer()
    let parent = Parent()
    let child = Child()
}

@Suite("Recovery from sources of different ages", .systemTier, .timeLimit(.minutes(5)))
struct RecoveryRepairTests {
    private func start(_ directory: String, shippingTo folder: BackupFolder? = nil) async throws -> Node {
        var configuration = NodeConfiguration(dataDirectory: directory, port: 0)
        configuration.backup = folder.map { .init(destination: $0.store) }
        return try await Node.start(
            Family(), configuration: configuration,
            logger: Logger(label: "test", factory: { _ in SwiftLogNoOpLogHandler() })
        ) { Issue.record("the journal failed: \($0)") }
    }

    @Test("W120: a restore interrupts the jobs that were running")
    func restoreEndsLeases() async throws {
        let directory = NSTemporaryDirectory() + "apus-repair-\(UUID())"
        try StoreFile.createDirectory(directory)
        defer { try? FileManager.default.removeItem(atPath: directory) }
        let folder = BackupFolder(path: directory + "/backups")
        var node = try await start(directory + "/first", shippingTo: folder)
        var client = try Client(Family.self, node: "http://127.0.0.1:\(node.port)")
        let (starts, started) = AsyncStream<Void>.makeStream()
        var worker = try RemoteWorker(nodes: ["http://127.0.0.1:\(node.port)"])
        worker.drainTimeout = .zero
        worker.handle(Employer().task) { _, _ in
            started.finish()
            try await Task.sleep(for: .seconds(600))
            return 0
        }
        let working = Task { [worker] in try await worker.run(handlesSignals: false) }
        defer { working.cancel() }
        try await client.employer("a").create()
        for await _ in starts {}
        await node.backup?.flush(within: .seconds(60))
        let point: RestorePoint? = try await folder.restorePoint(at: nil, of: nil)
        _ = try await #require(point).restore(into: directory + "/second", .resume)
        working.cancel()
        try await working.value
        await client.close()
        await node.simulateCrash()

        node = try await start(directory + "/second")
        client = try Client(Family.self, node: "http://127.0.0.1:\(node.port)")
        let failure = await #expect(throws: RunFailure.self) { try await client.employer("a").awaitRun() }
        #expect(failure?.message.contains("restored") == true)
        await client.close()
        await node.simulateCrash()
    }

    /// Repairs copies of the files from which a salvage has dropped every outbox and inbox, so that no stream
    /// reveals the loss.
    private func repairWithoutPartitionItems(_ paths: [PartitionID: String], scratch: String) throws -> String
    {
        var copies: [PartitionID: String] = paths.mapValues { $0 + ".salvaged" }
        for path in paths.values {
            try FileManager.default.copyItem(atPath: path, toPath: path + ".salvaged")
            let connection = try Connection(verifying: path + ".salvaged")
            try connection.execute("DELETE FROM item WHERE actor = 0")
            try connection.checkpoint(emptying: true)
        }
        var loss = PartitionLosses()
        loss.lacksPartitionItems = true
        return try MessageRepair.run(on: &copies, scratch: scratch, after: paths.mapValues { _ in loss })
            .joined(separator: "\n")
    }

    @Test("D70: exactly the lost calls fail, and all other runs continue")
    func lostCallsFail() async throws {
        let directory = NSTemporaryDirectory() + "apus-repair-\(UUID())"
        try StoreFile.createDirectory(directory)
        defer { try? FileManager.default.removeItem(atPath: directory) }
        let folder = BackupFolder(path: directory + "/backups")
        let keys = (0..<8).map { "k\($0)" }
        var node = try await start(directory + "/first", shippingTo: folder)
        var client = try Client(Family.self, node: "http://127.0.0.1:\(node.port)")
        for key in keys { _ = try await client.parent(key).outcome() }
        var point = RestorePoint?.none
        var files = [PartitionID: ScratchFile]()
        func count(_ space: ItemSpace, _ include: (StoredItem) -> Bool) throws -> Int {
            try files.values.flatMap { try StateStoreCopy(path: $0.path).items(of: .partition, space: space) }
                .count(where: include)
        }
        // Wait until each child's partition stores the call that awaits it, and no message is in transit.
        repeat {
            try await Task.sleep(for: .milliseconds(500))
            await node.backup?.flush(within: .seconds(60))
            point = try await folder.restorePoint(at: nil, of: nil)
            files = try await point?.load(into: directory, isAnonymous: false).files ?? [:]
        } while try count(.call, { _ in true }) < keys.count || count(.outbox, { $0.id.last != 0 }) > 0
        await client.close()
        await node.simulateCrash()

        let origin = try #require(point?.manifest.origin)
        func partition(_ kind: String, _ key: String) throws -> PartitionID {
            origin.ring.partition(of: try #require(ActorAddress(path: "\(kind)/\(key)")))
        }
        var paths = files.mapValues(\.path)
        #expect(try MessageRepair.run(on: &paths, scratch: directory).isEmpty)
        let salvaged: String = try repairWithoutPartitionItems(paths, scratch: directory)
        for key in keys { #expect(salvaged.contains("parent/\(key) "), "\(salvaged)") }
        // Lose the partitions of three children and one parent.
        for key in keys.prefix(3) { paths[try partition("child", key)] = nil }
        paths[try partition("parent", keys[3])] = nil
        let lost = Set(files.keys).subtracting(paths.keys)
        let findings = try MessageRepair.run(on: &paths, scratch: directory).joined(separator: "\n")
        try StagedBackup(directory: directory + "/second").stage(origin, paths)
        withExtendedLifetime(files) {}

        node = try await start(directory + "/second")
        client = try Client(Family.self, node: "http://127.0.0.1:\(node.port)")
        for key in keys {
            // A lost parent starts again, and its new messages must not be dropped as duplicates.
            let isLost =
                try lost.contains(partition("child", key)) && !lost.contains(partition("parent", key))
            #expect(findings.contains("parent/\(key) ") == isLost, "\(findings)")
            if !isLost { _ = try await client.child(key).send(1, to: \.go) }
            while try await client.parent(key).outcome().isEmpty {
                try await Task.sleep(for: .milliseconds(10))
            }
            #expect(try await client.parent(key).outcome() == (isLost ? "outcome_unknown" : "finished"))
        }
        await client.close()
        try await node.stop()
    }

    @Test("D66: a graceful stop fails if its last changes cannot be uploaded", arguments: [true, false])
    func stopReportsMissingUploads(isWritable: Bool) async throws {
        let directory = NSTemporaryDirectory() + "apus-stop-\(UUID())"
        try StoreFile.createDirectory(directory)
        defer { try? FileManager.default.removeItem(atPath: directory) }
        if !isWritable { try StoreFile.replace(directory + "/backups", with: []) }
        var configuration = NodeConfiguration(
            dataDirectory: directory + "/data", port: 0, stopTimeout: .milliseconds(isWritable ? 60_000 : 100)
        )
        configuration.backup = .init(destination: LocalStore(location: directory + "/backups"))
        let node = try await Node.start(
            Family(), configuration: configuration,
            logger: Logger(label: "test") { _ in SwiftLogNoOpLogHandler() }
        ) { Issue.record("the journal failed: \($0)") }
        #expect(((try? await node.stop()) != nil) == isWritable)
    }

    @Test("D66: a member that cannot commit still completes its continuous backup when it stops")
    func stopWithoutMajorityFinishesBackup() async throws {
        let directory = NSTemporaryDirectory() + "apus-stop-\(UUID())"
        try StoreFile.createDirectory(directory)
        defer { try? FileManager.default.removeItem(atPath: directory) }
        func start(_ name: String) async throws -> MemberNode {
            var configuration = NodeConfiguration(
                dataDirectory: "\(directory)/\(name)", port: 0, stopTimeout: .seconds(1))
            configuration.backup = .init(destination: LocalStore(location: directory + "/backups"))
            let mesh = MeshAddress(host: "127.0.0.1", port: UInt16(try FreePorts.take()))
            return try await MemberNode.start(
                Family(), configuration: configuration, cluster: ClusterConfiguration(mesh: mesh),
                logger: Logger(label: "test") { _ in SwiftLogNoOpLogHandler() }, announce: { _ in },
                onFailure: { Issue.record("\($0)") })
        }
        let first = try await start("1")
        let second = try await start("2")
        let settings = Payload(#"{"partitions":2,"nodes":2,"replicationFactor":2}"#)
        _ = try await first.administrator.perform(.initialize, settings)
        let token = try #require(
            try await first.administrator.perform(.createToken, Payload("{}"))["token"]?.string)
        _ = try await second.administrator.join("127.0.0.1:\(first.port)", with: JoinToken(text: token))
        let client = try Client(Family.self, node: "http://127.0.0.1:\(second.port)")
        for index in 0..<16 { _ = try await client.child("k\(index)").send(1, to: \.go) }
        let backup = try #require(second.backup)
        await first.simulateCrash()
        try #require(await backup.flush(within: .seconds(120)))

        // These writes wait for the crashed follower, so the host cannot stop gracefully.
        try #require(!backup.tap.servedPartitions.isEmpty)
        let writes = (0..<16).map { index in Task { try await client.child("n\(index)").send(1, to: \.go) } }
        try await Task.sleep(for: .milliseconds(200))
        await second.stop()
        #expect(throws: Never.self) { try backup.requireFinished() }
        for write in writes { write.cancel() }
        await client.close()
    }

    @Test("D70: a recovery never revives a token that a newer source has revoked")
    func newestTokensWin() throws {
        var random = SplitMix64(seed: 1)
        for _ in 0..<200 {
            var table = AccessTable()
            var history = [AccessTable]()
            for version in 0..<UInt8(6) {
                if let old = table.grants.randomElement(using: &random), random.next() % 2 == 0 {
                    table.remove(old.digest)
                } else {
                    let digest = Array(repeating: version, count: AccessGrant.digestBytes)
                    table.add(
                        AccessGrant(digest: digest, name: "t", scopes: .call, createdAt: .init(rawValue: 1)))
                }
                history.append(table)
            }
            // An idle cluster writes no records, and older backups have no map version.
            let versions = [random.next() % 6, random.next() % 6]
            let isIdle = random.next() % 2 == 0
            let hasVersions = random.next() % 2 == 0
            let sources = try versions.map {
                try AccessSource(
                    directory: nil, tokens: history[Int($0)].encoded(), mapVersion: hasVersions ? $0 : nil,
                    time: isIdle ? 0 : $0)
            }
            let (chosen, findings) = AccessSource.newestTokens(of: sources)
            let newest = history[Int(max(versions[0], versions[1]))]
            #expect(chosen?.grants.allSatisfy { newest[$0.digest] != nil } == true)
            #expect(chosen == newest || isIdle && !hasVersions)
            #expect(findings.isEmpty == (sources[0].table == sources[1].table))
        }
    }
}
#endif
