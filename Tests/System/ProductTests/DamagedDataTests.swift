import ApusBase
import ApusProtocol
import ApusTransport
import FaultyDisk
import Foundation
import NIOHTTP1
import TestSupport
import Testing

@testable import ApusCLI

@Suite("Nodes with damaged files", .serialized, .timeLimit(.minutes(10)))
struct DamagedDataTests {
    /// Actors whose count is their number, and which have a blob.
    private final class Counters {
        static let numbers: ClosedRange<Int> = 1...16
        let deployment: Deployment
        private var blobPaths: [Int: String] = [:]

        init(nodes: Int) throws {
            deployment = try Deployment(nodes: nodes, idleTimeout: .seconds(600))
            deployment.registry = Workshop()
        }

        func send(
            _ method: HTTPMethod, _ path: String, _ body: String = ""
        ) async throws -> (status: Int, text: String) {
            let caller = HTTPCaller(
                host: "127.0.0.1", port: deployment.ports[0], token: Deployment.operatorToken)
            let reply = try await caller.send(
                method, path, body: Array(body.utf8), timeout: Deployment.timeout)
            return (reply.status, String(decoding: reply.body, as: UTF8.self))
        }

        func create() async throws {
            try await deployment.bootstrap()
            try await deployment.settle()
            for number in Self.numbers {
                try #require(
                    await send(.POST, "/actors/piece/\(number)/actions/add", "\(number)").status == 200)
                let blobs: String = "/v2/actors/piece/\(number)/blobs"
                let reply = try await send(.POST, blobs, "blob \(number)")
                let id = try #require(reply.text.firstMatch(of: /"([0-9a-f]{32})"/), "\(reply.text)")
                blobPaths[number] = "\(blobs)/\(id.1)"
            }
        }

        /// A read that discovers damage gets `node.overloaded`. Later reads find the partition unavailable.
        private static func isRetryable(_ reply: (status: Int, text: String)) -> Bool {
            let isOverloaded: Bool = reply.status == 429 && reply.text.contains(#""code":"overloaded""#)
            return isOverloaded || reply.status == 503
        }

        /// Reads every actor, and returns the retryable errors. Any other wrong response fails the test.
        func readAll(_ comment: Comment) async throws -> [String] {
            var errors: [String] = []
            for number in Self.numbers {
                let reply = try await send(.GET, "/actors/piece/\(number)")
                if Self.isRetryable(reply) {
                    errors.append(reply.text)
                } else {
                    try #require(reply.text.contains(#""state":{"count":\#(number)}"#), comment)
                    let blob = try await send(.GET, try #require(blobPaths[number]))
                    try #require(Self.isRetryable(blob) || blob.text == "blob \(number)", comment)
                    if Self.isRetryable(blob) { errors.append(blob.text) }
                }
            }
            return errors
        }

        /// Reads all actors repeatedly, until all respond and the cluster's status meets the condition.
        func readUntil(_ comment: Comment, _ condition: (ClusterDocument) throws -> Bool) async throws {
            while true {
                let errors: [String] = try await readAll(comment)
                let status = Data(try await send(.GET, "/cluster").text.utf8)
                let document = try JSONDecoder().decode(ClusterDocument.self, from: status)
                if try condition(document), errors.isEmpty { return }
                try await Task.sleep(for: .milliseconds(200))
            }
        }

        /// Returns whether the node became healthy. Otherwise it has reported a failure, and is stopped.
        func startFirstNode() async throws -> Bool {
            deployment.forgetFailure()
            do { try await deployment.start([0]) } catch { return false }
            while deployment.failure == nil {
                if try await send(.GET, "/healthz").status == 200 { return true }
                try await Task.sleep(for: .milliseconds(50))
            }
            await deployment.crash([0])
            return false
        }

        /// Returns the paths of a stopped node's state stores. It deletes their write-ahead logs, which could
        /// hide a damaged page.
        func exposeStateStores(of node: Int) throws -> [String] {
            let parts: String = deployment.directories[node] + "/parts/"
            let paths: [String] = try FileDamage.targets(in: parts).map { parts + $0 }
            for path in paths where path.hasSuffix("-wal") {
                try FileManager.default.removeItem(atPath: path)
            }
            return paths.filter { $0.hasSuffix("state.db") }
        }
    }

    @Test("A cluster rebuilds the damaged replicas of each node in turn, and returns no wrong value (D101)")
    func clusterRepairsItself() async throws {
        let counters = try Counters(nodes: 3)
        let deployment: Deployment = counters.deployment
        var random = SplitMix64(seed: 1)
        do {
            try await counters.create()
            for (node, damage) in zip(deployment.nodes, [FileDamage.flippedBit, .zeroedPage, .truncation]) {
                try await waitUntil("every partition has a state store", every: .milliseconds(50)) {
                    (0..<deployment.partitionCount).allSatisfy { partition in
                        let path = "\(deployment.directories[node])/parts/000\(partition)/state.db"
                        return FileManager.default.fileExists(atPath: path)
                    }
                }
                // Stop all nodes, so that the damaged replicas stay in their in-sync sets.
                await deployment.crash(deployment.nodes)
                let paths: [String] = try counters.exposeStateStores(of: node)
                for path in paths { try damage.apply(to: path, using: &random) }
                try await deployment.start(deployment.nodes)
                try await counters.readUntil("\(damage)") { status in
                    status.replicasRepaired == paths.count && status.partitionsAtRisk == 0
                }
                #expect(deployment.failure == nil)
            }
        } catch { Issue.record(error) }
        await deployment.remove()
    }

    @Test("A member with a damaged journal, control log or identity is rebuilt at its next start (R32)")
    func damagedMemberIsRebuilt() async throws {
        let counters = try Counters(nodes: 3)
        let deployment: Deployment = counters.deployment
        let cases: [(file: String, damage: FileDamage)] = [
            ("lanes/0/journal.db", .deletion), ("control/witness", .zeroedPage), ("identity", .truncation),
            ("lanes/0/witness", .flippedBit),
        ]
        var random = SplitMix64(seed: 3)
        do {
            try await counters.create()
            for (index, (file, damage)) in cases.enumerated() {
                let node: Int = index % deployment.nodes.count
                let directory: String = deployment.directories[node]
                let member = URL(fileURLWithPath: directory + "/cluster/member")
                let oldMembership = try Data(contentsOf: member)
                try await deployment.stop(node)
                try damage.apply(to: directory + "/" + file, using: &random)
                try await deployment.start([node])
                try await counters.readUntil("\(damage) in \(file)") { status in
                    try #require(deployment.failure == nil)
                    let isReplaced: Bool = try Data(contentsOf: member) != oldMembership
                    let hasOldFiles: Bool = FileManager.default.fileExists(atPath: directory + "/damaged")
                    return isReplaced && !hasOldFiles && status.partitionsAtRisk == 0
                        && status.survivesNodeLoss == true
                }
            }
            // These two voters need each other, but start with a map from before the replacements (D105).
            try await deployment.stop(2)
            await deployment.crash([0, 1])
            try await deployment.start([0, 1])
            try await counters.readUntil("after a restart") { _ in true }
        } catch { Issue.record(error) }
        await deployment.remove()
    }

    @Test("A member whose journal is deleted while it runs stops, and is then rebuilt (D106)")
    func memberNoticesDeletedJournal() async throws {
        let counters = try Counters(nodes: 3)
        let deployment: Deployment = counters.deployment
        do {
            try await counters.create()
            let journal: String = deployment.directories[1] + "/lanes/0/journal.db"
            try FileManager.default.removeItem(atPath: journal)
            try await waitUntil("the member fails", every: .milliseconds(50)) { deployment.failure != nil }
            #expect(deployment.failure?.contains(journal) == true)
            await deployment.crash([1])
            deployment.forgetFailure()
            try await deployment.start([1])
            try await counters.readUntil("after the restart") { status in
                try #require(deployment.failure == nil)
                return FileManager.default.fileExists(atPath: journal) && status.partitionsAtRisk == 0
            }
        } catch { Issue.record(error) }
        await deployment.remove()
    }

    @Test("A member with damage in any other file either refuses to start or returns no wrong value (R13)")
    func damagedMemberReturnsNoWrongValue() async throws {
        let counters = try Counters(nodes: 3)
        let deployment: Deployment = counters.deployment
        var random = SplitMix64(seed: 2)
        do {
            try await counters.create()
            try await deployment.stop(0)
            let directory: String = deployment.directories[0]
            for file in try FileDamage.targets(in: directory) {
                guard !["parts/", "lanes/", "control/", "identity"].contains(where: file.hasPrefix) else {
                    continue
                }
                let saved: String = deployment.newPath()
                try FileManager.default.copyItem(atPath: directory, toPath: saved)
                let damage: FileDamage = try #require(FileDamage.allCases.randomElement(using: &random))
                try damage.apply(to: directory + "/" + file, using: &random)
                let faults: [String] = try DirectoryDiagnosis(of: directory).faults
                let hasStarted: Bool = try await counters.startFirstNode()
                #expect(hasStarted == faults.isEmpty, "\(damage) in \(file): \(faults)")
                try await counters.readUntil("\(damage) in \(file)") { _ in true }
                try await deployment.stop(0)
                guard !hasStarted else { continue }
                try FileManager.default.removeItem(atPath: directory)
                try FileManager.default.moveItem(atPath: saved, toPath: directory)
            }
            #expect(try await counters.startFirstNode())
        } catch { Issue.record(error) }
        await deployment.remove()
    }

    @Test("A single node refuses a damaged partition, keeps its file, and serves the others (D100)")
    func singleNodeServesIntactPartitions() async throws {
        let counters = try Counters(nodes: 1)
        let deployment: Deployment = counters.deployment
        do {
            try await counters.create()
            try await deployment.stop(0)
            let file = URL(fileURLWithPath: try #require(counters.exposeStateStores(of: 0).first))
            let intact = try Data(contentsOf: file)
            try intact.prefix(8_192).write(to: file)
            try await deployment.start([0])
            let errors: [String] = try await counters.readAll("with damage")
            #expect((1..<Counters.numbers.count).contains(errors.count))
            #expect(errors.allSatisfy { $0.contains("apus backup restore") })
            let list = try await counters.send(.GET, "/actors?kind=piece")
            #expect(list.status == 503 && list.text.contains("apus backup restore"))
            #expect(try await counters.send(.GET, "/metrics").text.contains("\napus_replicas_damaged 1"))
            try await deployment.stop(0)
            #expect(try Data(contentsOf: file) == intact.prefix(8_192))
            try intact.write(to: file)
            try await deployment.start([0])
            #expect(try await counters.readAll("after the file is put back").isEmpty)
        } catch { Issue.record(error) }
        await deployment.remove()
    }
}
