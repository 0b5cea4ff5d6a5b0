import ApusBackup
import ApusBase
import ApusCLI
import ApusProtocol
import ApusStorage
import ApusTransport
import ArgumentParser
import Foundation
import NIOHTTP1
import TestSupport
import Testing

@testable import ApusClusterCore
@testable import ApusMesh

@Suite("Recovery of a cluster", .timeLimit(.minutes(10)))
struct RecoveryTests {
    private let deployment: Deployment
    private let paths: [String] = (0..<16).map { "/actors/subject/k\($0)" }

    init() throws { deployment = try Deployment(nodes: 3, idleTimeout: .seconds(600)) }

    private func send(
        _ method: HTTPMethod, _ path: String, _ body: String = ""
    ) async throws -> (status: Int, text: String) {
        let reply = try await HTTPCaller(
            host: "127.0.0.1", port: deployment.ports[0], token: Deployment.operatorToken
        )
        .send(method, path, body: Array(body.utf8), timeout: Deployment.timeout)
        return (reply.status, String(decoding: reply.body, as: UTF8.self))
    }

    private func wait(_ what: String, _ condition: () async throws -> Bool) async throws {
        let deadline = ContinuousClock.now + .seconds(120)
        while try await !condition() {
            try verify(.now < deadline, what, "timed out")
            try await Task.sleep(for: .milliseconds(50))
        }
    }

    private func fileCount(_ file: String) -> Int {
        deployment.directories.flatMap { FileManager.default.subpaths(atPath: $0) ?? [] }.count {
            $0.hasSuffix(file)
        }
    }

    @Test("Only an older format leaves a doubt about empty partitions", arguments: [false, true])
    func emptyPartitionsOfOlderFormat(isOlder: Bool) async throws {
        do {
            try await deployment.bootstrap()
            await deployment.crash(deployment.nodes)
            // An empty journal stands for one that has been trimmed while the partitions were idle.
            let empty: String = deployment.newPath()
            try PartitionStore.open(StoreConfiguration(directory: empty)).close()
            let directory: String = deployment.directories[0]
            for folder in ["/parts", "/lanes"] {
                try FileManager.default.removeItem(atPath: directory + folder)
                try FileManager.default.copyItem(atPath: empty + folder, toPath: directory + folder)
            }
            if isOlder { try saveMapOfVersion3(in: directory) }
            let warnings = try Recovery(of: ClusterRecovery(directories: [directory])).examine().warnings
            #expect(warnings.contains { $0.contains("a lost folder") } == isOlder, "\(warnings)")
        } catch { Issue.record(error) }
        await deployment.remove()
    }

    @Test("A member without a witness is not complete")
    func memberWithoutWitnessIsNotComplete() async throws {
        do {
            try await populate()
            try await deployment.awaitReplicas()
            await deployment.crash(deployment.nodes)
            let majority: [String] = Array(deployment.directories.prefix(2))
            let before: RecoveryReport = try Recovery(of: ClusterRecovery(directories: majority)).examine()
            #expect(before.partitions.values.contains { $0.condition == .complete })
            #expect(before.doubts.isEmpty)
            for directory in majority { try StoreFile.remove(directory + "/lanes/0/witness") }
            let after: RecoveryReport = try Recovery(of: ClusterRecovery(directories: majority)).examine()
            #expect(after.partitions.values.allSatisfy { $0.condition != .complete })
        } catch { Issue.record(error) }
        await deployment.remove()
    }

    @Test("D303: a survivor that missed writes is not complete, and a majority of the voters is")
    func outdatedSurvivorIsNotComplete() async throws {
        do {
            try await populate()
            try await deployment.awaitReplicas()
            await deployment.crash([2])
            let late: String = "/actors/subject/late"
            try await wait("the others continue") { try await send(.PUT, late).status == 200 }
            await deployment.crash(deployment.nodes)
            let survivor: String = deployment.directories[2]
            let report: RecoveryReport = try Recovery(of: ClusterRecovery(directories: [survivor])).examine()
            #expect(report.partitions.values.allSatisfy { $0.condition != .complete })
            #expect(report.doubts.contains { $0.hasSuffix("a restored backup") })
            await #expect(throws: ExitCode.self) {
                try await recover([survivor, "--data", deployment.newPath()])
            }
            let directory = deployment.newPath()
            try await recover([survivor, deployment.directories[0], "--data", directory])
            try await deployment.bootstrap(from: directory)
            try await expectActors()
            #expect(try await send(.GET, late).status == 200)
        } catch { Issue.record(error) }
        await deployment.remove()
    }

    /// Changes the map of a stopped member, because a new cluster always has the newest format.
    private func saveMapOfVersion3(in directory: String) throws {
        let files = MemberFiles(directory)
        let identity = try #require(try PartitionStore.storedIdentity(in: directory))
        let log = try files.controlLog(of: ReplicaID(node: identity.node, store: identity.store))
        var map = try #require(try log.latestMap())
        map.constants.formats = FormatVersions(.v3)
        try StoreFile.replace(files.mapPath, with: MapUpdate.snapshot(map).encoded())
    }

    private func populate() async throws {
        try await deployment.bootstrap()
        for path in paths {
            try await wait("an actor is created") { try await send(.PUT, path).status == 200 }
        }
        try await wait("all nodes vote and have the key") {
            try await send(.GET, "/cluster").text.contains(#""voters":[1,2,3]"#)
                && fileCount("authority.key") == 3
        }
    }

    private func expectActors() async throws {
        try await deployment.settle()
        try await wait("the node is ready") { try await send(.GET, "/readyz").status == 200 }
        for path in paths { #expect(try await send(.GET, path).status == 200) }
    }

    private func recover(_ arguments: [String]) async throws {
        let parsed = try OperatorCommand.parseAsRoot(["cluster", "recover", "--resume"] + arguments)
        var command = try #require(parsed as? any AsyncParsableCommand)
        try await command.run()
    }

    @Test("Surplus replicas are deleted and can be rebuilt, and the first node can be replaced")
    func surplusReplicasAreDeleted() async throws {
        do {
            try await populate()
            try await wait("all replicas are applied") { fileCount("state.db") == 12 }
            #expect(try await send(.POST, "/cluster/settings", #"{"replicationFactor":4}"#).status == 409)
            #expect(try await send(.POST, "/cluster/settings", #"{"replicationFactor":1}"#).status == 200)
            try await wait("surplus replicas are deleted") { fileCount("state.db") == 4 }
            await deployment.crash(deployment.nodes)
            let first = deployment.directories[0]
            // A copy in `replaced` would make a deleted replica stale instead of missing.
            try? FileManager.default.removeItem(atPath: first + "/replaced")
            let report: RecoveryReport = try Recovery(of: ClusterRecovery(directories: [first])).examine()
            #expect(Set(report.partitions.values.map(\.condition)) == [.stale, .missing])
            await #expect(throws: ExitCode.self) {
                try await recover([first, "--data", deployment.newPath()])
            }
            try await deployment.start(deployment.nodes)
            try await deployment.settle()
            let blocking = #"{"replicationFactor":3}"#
            #expect(try await send(.POST, "/cluster/settings", blocking).status == 409)
            for factor in 2...3 {
                try await wait("the factor is raised to \(factor)") {
                    try await send(.POST, "/cluster/settings", #"{"replicationFactor":\#(factor)}"#).status
                        == 200
                }
            }
            try await deployment.awaitReplicas()
            try await deployment.replace(0)
            try await expectActors()
        } catch { Issue.record(error) }
        await deployment.remove()
    }

    @Test("The only survivor reports an unknown state, and its directory becomes a new cluster")
    func survivorBecomesNewCluster() async throws {
        do {
            try await populate()
            #expect(try await send(.GET, "/metrics").text.contains("\napus_cluster_majority_reachable 1"))
            await deployment.crash([2, 0, 1])
            try await deployment.start([0])
            try await wait("the survivor has started") {
                try await send(.GET, "/metrics").text.contains("\napus_cluster_majority_reachable 0")
            }
            #expect(try await send(.GET, "/metrics").text.contains("\napus_partitions_at_risk NaN"))
            let survivor: String = deployment.directories[2]
            let directory = deployment.newPath()
            try await recover([survivor, "--data", directory, "--accept-data-loss"])
            try await deployment.bootstrap(from: directory)
            try await expectActors()
            await deployment.crash(deployment.nodes)
            expectNoChoice(between: [survivor, directory])
            expectNoChoice(between: [directory, survivor])
        } catch { Issue.record(error) }
        await deployment.remove()
    }

    /// The versions of two deployments' maps do not show which is newer, so the advice must favor neither.
    private func expectNoChoice(between directories: [String]) {
        let error = #expect(throws: (any Error).self) { try ClusterRecovery(directories: directories) }
        let text: String = error.map { "\($0)" } ?? ""
        #expect(directories.allSatisfy(text.contains), "\(text)")
        #expect(text.contains("newest record") && !text.contains("omit"), "\(text)")
    }
}
