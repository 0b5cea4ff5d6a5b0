import ApusBackup
import ApusBase
import ApusCLI
import ApusProtocol
import ApusTransport
import ArgumentParser
import Foundation
import NIOHTTP1
import TestSupport
import Testing

@testable import ApusRuntime
@testable import ApusStorage

@Suite("Writes that a disk or a forced promotion loses", .serialized, .timeLimit(.minutes(10)))
struct LostWriteTests {
    /// A deployment with one actor.
    private struct Counter {
        static let path: String = "/actors/piece/a"
        let deployment: Deployment

        init(nodes: Int) throws {
            deployment = try Deployment(nodes: nodes, idleTimeout: .seconds(600))
            deployment.registry = Workshop()
        }

        func send(
            _ method: HTTPMethod, _ path: String, _ body: String = "", key: String? = nil
        ) async throws -> (status: Int, text: String) {
            let caller = HTTPCaller(
                host: "127.0.0.1", port: deployment.ports[0], token: Deployment.operatorToken)
            let reply = try await caller.send(
                method, path, headers: key.map { [("Idempotency-Key", $0)] } ?? [], body: Array(body.utf8),
                timeout: Deployment.timeout)
            return (reply.status, String(decoding: reply.body, as: UTF8.self))
        }

        /// Retries as a client does, because a node opens its port before it has started.
        func add(_ amount: Int) async throws {
            let key: String = UUID().uuidString
            try await waitUntil("the action succeeds", within: .seconds(120), every: .milliseconds(100)) {
                let reply = try await send(.POST, Self.path + "/actions/add", "\(amount)", key: key)
                let isStarting: Bool = reply.text.contains(#""group":"node","code":"starting""#)
                try #require(reply.status == 200 || isStarting, "\(reply.text)")
                return reply.status == 200
            }
        }

        func wait(for text: String, at path: String) async throws {
            try await waitUntil("\(text) at \(path)", within: .seconds(120), every: .milliseconds(100)) {
                try await send(.GET, path).text.contains(text)
            }
        }

        /// The status can name another node too, if that node still had its copy from before the last move.
        func waitForSetAsideCopy(on node: Int) async throws {
            try await waitUntil("the copy is reported", within: .seconds(120), every: .milliseconds(100)) {
                let status: String = try await send(.GET, "/cluster").text
                return status.firstMatch(of: /set aside on [^;]*/)?.output.contains("node \(node)") == true
            }
        }

        /// Repeats a command until the cluster accepts it.
        func command(_ path: String, _ body: String) async throws {
            try await waitUntil(path, within: .seconds(120), every: .milliseconds(100)) {
                try await send(.POST, path, body).status == 200
            }
        }

        func partition() throws -> Int {
            let address = try #require(ActorAddress(path: "piece/a"))
            return Int(deployment.hosts[0].ring.partition(of: address).rawValue)
        }

        /// Waits until the actor's only replica is on its final node, and returns that node's ID.
        func soleReplica() async throws -> Int {
            var owner: UInt64?
            try await waitUntil("one replica remains", within: .seconds(120), every: .milliseconds(100)) {
                let body = Data(try await send(.GET, "/cluster/partitions").text.utf8)
                let all = try JSONDecoder().decode(PartitionsDocument.self, from: body).partitions
                owner = all[try partition()].owner
                return all.allSatisfy {
                    $0.inSync.count == 1 && $0.inSync == $0.targets && $0.learners.isEmpty
                }
            }
            return Int(try #require(owner))
        }

        /// Returns a single node's state store once its file contains the count, and its ledger is saved.
        func checkpoint(count: Int) async throws -> URL {
            let applier: Applier = try #require(deployment.hosts[0].store as? SingleNodeStore).base.applier
            let store: StateStore = applier.storeSet[try partition()]
            let file = URL(filePath: store.path)
            try await waitUntil("the count is checkpointed", every: .milliseconds(20)) {
                applier.requestCheckpoint([store.partition])
                return (try? Data(contentsOf: file))?.range(of: Data(Self.state(count).utf8)) != nil
            }
            try await waitUntil("the scan saves the ledger") {
                _ = try store.scan(0..<1)
                return StoreFile.exists(store.directory + "/ledger")
            }
            return file
        }

        /// Returns the new directory. It fails if any data is lost.
        func salvage(_ directory: String) async throws -> String {
            let target: String = deployment.newPath()
            let parsed = try OperatorCommand.parseAsRoot(["salvage", directory, "--data", target, "--resume"])
            var command = try #require(parsed as? any AsyncParsableCommand)
            try await command.run()
            return target
        }

        static func state(_ count: Int) -> String { #"{"count":\#(count)}"# }
    }

    @Test("A node does not serve an outdated page of an idle partition after a crash (D270)")
    func outdatedPageIsNotServed() async throws {
        let counter = try Counter(nodes: 1)
        let deployment: Deployment = counter.deployment
        do {
            try await deployment.bootstrap()
            try await counter.add(1)
            let old = try Data(contentsOf: await counter.checkpoint(count: 1))
            try await counter.add(1)
            let file: URL = try await counter.checkpoint(count: 2)
            await deployment.crash([0])

            var bytes = try Data(contentsOf: file)
            let offset: Int = try #require(bytes.range(of: Data(Counter.state(2).utf8))).lowerBound
            let start: Int = offset - offset % RawPages.pageBytes
            let page: Range<Int> = start..<start + RawPages.pageBytes
            bytes[page] = old[page]
            try bytes.write(to: file)
            try await deployment.start([0])
            try #require(await counter.send(.GET, Counter.path).status != 200)
            try await counter.wait(for: "apus salvage", at: Counter.path)
        } catch { Issue.record(error) }
        await deployment.remove()
    }

    @Test("After a forced promotion, the old owner sets its copy aside, and new writes stay (R212)")
    func forcedPromotionSetsNewerCopyAside() async throws {
        let counter = try Counter(nodes: 3)
        let deployment: Deployment = counter.deployment
        do {
            try await deployment.bootstrap()
            try await counter.wait(for: #""voters":[1,2,3]"#, at: "/cluster")
            try await counter.command("/cluster/settings", #"{"replicationFactor":1}"#)
            let owner: Int = try await counter.soleReplica()
            try await counter.add(100)
            await deployment.crash([owner - 1])
            let outdated: String = deployment.newPath()
            try FileManager.default.copyItem(atPath: deployment.directories[owner - 1], toPath: outdated)
            let promotion: String =
                #"{"partition":\#(try counter.partition()),"node":\#(owner % 3 + 1),"acceptDataLoss":true}"#
            try await counter.command("/cluster/promote", promotion)
            try await deployment.start(deployment.nodes)
            try await counter.add(1)
            try await counter.waitForSetAsideCopy(on: owner)
            try await counter.wait(for: Counter.state(1), at: Counter.path)

            let folder: String = deployment.directories[owner - 1] + "/set-aside/"
            let copy: String = try #require(StoreFile.fileNames(in: folder).first)
            let salvaged = StagedBackup(directory: try await counter.salvage(folder + copy))
            let file = URL(filePath: salvaged.path(of: PartitionID(try counter.partition())))
            #expect(try Data(contentsOf: file).range(of: Data(Counter.state(100).utf8)) != nil)

            await deployment.crash(deployment.nodes)
            let others: [String] = deployment.directories.filter { !folder.hasPrefix($0) }
            func examine(_ directories: [String]) throws -> RecoveryReport {
                try Recovery(of: ClusterRecovery(directories: directories)).examine()
            }
            let complete: [PartitionID: Bool] = try examine(others).partitions.mapValues {
                $0.condition == .complete
            }
            for old in [outdated, folder + copy] {
                let partitions = try examine(others + [old]).partitions
                #expect(partitions.mapValues { $0.condition == .complete } == complete, "\(old)")
            }
            let report: RecoveryReport = try examine(deployment.directories + [outdated])
            let omissions = report.lines(listingStaleActors: false).prefix { $0.hasPrefix("the result ") }
            #expect(omissions.contains { $0.contains(folder + copy) }, "\(omissions)")
            let warnings: [String] = report.warnings
            let mentions: [String] = (omissions + warnings).filter { $0.contains(folder + copy) }
            #expect(mentions.count == 1 && mentions[0].contains("`apus salvage --hold`"), "\(mentions)")
            #expect(warnings.contains { $0.hasPrefix(outdated) })
        } catch { Issue.record(error) }
        await deployment.remove()
    }
}
