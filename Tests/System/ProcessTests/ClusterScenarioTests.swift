import Foundation
import NIOCore
import NIOHTTP1
import TestSupport
import Testing

extension ProcessTests {
    /// The failure scenarios that guarantees.md lists, tested with real processes and TLS.
    @Suite("Cluster failure scenarios", .serialized, .timeLimit(.minutes(5)))
    struct ClusterScenarioTests {
        private let client = HTTPClient()

        // MARK: Bootstrapping

        @Test(
            "D29: concurrent bootstraps create one cluster per node, and clusters never merge")
        func concurrentBootstrapsNeverMerge() async throws {
            var setup = ClusterFixture.Setup()
            setup.isBootstrapped = false
            setup.bootstrapBody = #"{"partitions": 16, "replicationFactor": 2}"#
            try await ClusterFixture.with(setup) { fixture in
                // No node bootstraps a cluster automatically.
                for member in fixture.allMembers {
                    let answer = try await client.send(.GET, "/cluster", port: member.port)
                    #expect(answer.json["member"] as? Bool == false, "\(answer.text)")
                }
                let founded = try await Self.bootstrap(fixture, at: [0, 0, 0, 1, 1])
                #expect(founded.clusters.count == 2 && founded.clusters[0] != founded.clusters[1])
                #expect(founded.refusals.count == 3)
                for refusal in founded.refusals { #expect(refusal.contains("already"), "\(refusal)") }
                try await expectClustersCannotMerge(fixture, founded.clusters)
                // Discard the second cluster by erasing node 1. Nodes 1 and 2 then join the first cluster
                // concurrently.
                try await fixture.kill(1)
                try FileManager.default.removeItem(atPath: fixture.allMembers[1].dataDirectory)
                try await fixture.start(1)
                let token = try await fixture.createJoinToken(client)
                try await withThrowingTaskGroup(of: Void.self) { group in
                    for member in fixture.allMembers.dropFirst() {
                        group.addTask { try await fixture.join(HTTPClient(), member, with: token) }
                    }
                    try await group.waitForAll()
                }
                try await fixture.waitUntilFullyReplicated(client)
                var nodes: Set<Int> = []
                for member in fixture.allMembers {
                    let answer = try await client.send(.GET, "/cluster", port: member.port)
                    #expect(answer.json["cluster"] as? String == founded.clusters[0])
                    nodes.insert(answer.json["node"] as? Int ?? 0)
                }
                #expect(nodes.count == 3)
                let counting = CounterWorkload(fixture)
                for node in fixture.allMembers.indices { try await counting.incrementEachCounter(at: [node]) }
                try await counting.check()
            }
        }

        @Test("A new cluster reports its leader and logs no connection warnings")
        func newClusterReportsLeader() async throws {
            var setup = ClusterFixture.Setup()
            setup.bootstrapBody = #"{"partitions": 16, "nodes": 3}"#
            try await ClusterFixture.with(setup) { fixture in
                for member in fixture.allMembers {
                    var leader: Int?
                    for _ in 0..<300 where leader == nil {
                        try await Task.sleep(for: .milliseconds(100))
                        leader =
                            try await client.send(.GET, "/cluster", port: member.port).json["leader"] as? Int
                    }
                    #expect(fixture.allMembers.contains { $0.node == leader })
                    let process = try #require(member.process)
                    let log = process.output.text
                    #expect(!log.contains("rejected a connection"), "\(log)")
                }
            }
        }

        /// Sends bootstrap commands to the given nodes concurrently.
        private static func bootstrap(
            _ fixture: ClusterFixture, at nodes: [Int]
        ) async throws -> (clusters: [String], refusals: [String]) {
            let answers = try await withThrowingTaskGroup(of: (Int, TestResponse).self) { group in
                for node in nodes {
                    group.addTask {
                        let port = fixture.allMembers[node].port
                        let body = fixture.setup.bootstrapBody
                        return (
                            node, try await HTTPClient().send(.POST, "/cluster/init", body, port: port)
                        )
                    }
                }
                return try await group.reduce(into: []) { $0.append($1) }
            }
            let founded = answers.filter { $0.1.status == 200 }.sorted { $0.0 < $1.0 }
            return (
                founded.compactMap { $0.1.json["cluster"] as? String },
                answers.filter { $0.1.status != 200 }.map(\.1.text)
            )
        }

        /// Checks that a member of one cluster cannot join the other.
        private func expectClustersCannotMerge(_ fixture: ClusterFixture, _ clusters: [String]) async throws {
            let token = try await fixture.createJoinToken(client)
            let body = #"{"seed": "127.0.0.1:\#(fixture.allMembers[0].port)", "token": "\#(token)"}"#
            let answer = try await client.send(.POST, "/cluster/join", body, port: fixture.allMembers[1].port)
            #expect(answer.status == 409 && answer.text.contains("empty data directory"), "\(answer.text)")
            for index in 0...1 {
                let now = try await client.send(.GET, "/cluster", port: fixture.allMembers[index].port)
                #expect(now.json["cluster"] as? String == clusters[index], "\(now.text)")
                #expect(now.json["nodesUp"] as? Int ?? 0 <= 1, "\(now.text)")
            }
        }

        // MARK: Network partitions and power loss

        @Test("D14 D22 D24 D25: a cluster survives network partitions, power loss and a long outage")
        func survivesPartitionsAndPowerLoss() async throws {
            var setup = ClusterFixture.Setup()
            setup.usesFaultProxy = true
            setup.bootstrapBody = #"{"partitions": 16, "nodes": 3}"#
            setup.arguments = ["--journal-mib", "1"]
            setup.logLevel = "info"
            try await ClusterFixture.with(setup) { fixture in
                let counting = CounterWorkload(fixture)
                let attempted = CounterWorkload(fixture, "attempted")
                try await counting.incrementEachCounter(at: [0, 1, 2])
                // Isolate the first node, which is the leader and owns partitions. It must stop serving
                // while the other two continue.
                try await cut(fixture, counting, attempted, "cut n0 *", isolatedNodes: [0], isLong: true)
                // The journals have been trimmed, so the node catches up from snapshots.
                let returned = try #require(fixture.allMembers[0].process)
                _ = try await returned.line(containing: ": installed", within: .seconds(60))
                // Cut off the other nodes in turn, so that node 0 must serve the data from those snapshots.
                try await cut(fixture, counting, attempted, "set n1 * cut", isolatedNodes: [1])
                try await cut(fixture, counting, attempted, "set * n2 cut", isolatedNodes: [2])
                try await cut(fixture, counting, attempted, "cut * *", isolatedNodes: [0, 1, 2])
                try await simulatePowerLoss(fixture, counting)
            }
        }

        private func cut(
            _ fixture: ClusterFixture, _ counting: CounterWorkload, _ attempted: CounterWorkload,
            _ command: String,
            isolatedNodes: [Int], isLong: Bool = false
        ) async throws {
            let network = try #require(fixture.network)
            try await network.sendCommand(command)
            let others = fixture.allMembers.indices.filter { !isolatedNodes.contains($0) }
            async let attempt = attempted.attempt(at: isolatedNodes, within: .seconds(3))
            // These increments block until the isolated node's partitions have new owners.
            if !others.isEmpty { try await counting.incrementEachCounter(at: others) }
            if isLong { try await overflowJournals(fixture, counting, at: others) }
            if isLong {
                for node in isolatedNodes {
                    try await expectHealth(503, of: fixture.allMembers[node].port)
                    let answer = try await client.send(.GET, "/cluster", port: fixture.allMembers[node].port)
                    #expect(answer.text.contains("not reached a majority"), "\(answer.text)")
                }
            }
            let (served, keys) = await attempt
            #expect(served.isEmpty, "during \(command)")
            try await network.sendCommand("heal")
            try await fixture.waitUntilFullyReplicated(client, isSupervised: true)
            try await attempted.retryIncrements(keys)
            try await attempted.check()
            for node in fixture.allMembers.indices {
                try await expectHealth(200, of: fixture.allMembers[node].port)
                try await counting.incrementEachCounter(at: [node])
            }
            try await counting.check()
        }

        /// Waits until `/healthz` returns the status.
        private func expectHealth(_ status: Int, of port: Int) async throws {
            let deadline = ContinuousClock.now + .seconds(40)
            while true {
                let answer = try await client.send(.GET, "/healthz", port: port)
                if answer.status == status { return }
                guard ContinuousClock.now < deadline else {
                    return #expect(answer.status == status, "\(answer.text)")
                }
                try await Task.sleep(for: .milliseconds(100))
            }
        }

        /// Kills and restarts all nodes while increments are in flight, and then checks the counters.
        private func simulatePowerLoss(_ fixture: ClusterFixture, _ counting: CounterWorkload) async throws {
            try await withThrowingTaskGroup(of: Void.self) { group in
                group.addTask { try await counting.incrementUntilFinished() }
                group.addTask {
                    defer { counting.finish() }
                    try await Self.wait(for: counting.total + 40, counting)
                    try await fixture.killAll()
                    try await fixture.startAll()
                    try await Self.wait(for: counting.total + 40, counting)
                }
                try await group.waitForAll()
            }
            try await fixture.waitUntilFullyReplicated(client)
            try await counting.check()
        }

        private static func wait(for total: Int, _ counting: CounterWorkload) async throws {
            try await waitUntil("\(total) changes, not \(counting.total)") { counting.total >= total }
        }

        /// Writes several times the journal capacity, so that the isolated node needs snapshots when it
        /// returns.
        private func overflowJournals(
            _ fixture: ClusterFixture, _ counting: CounterWorkload, at others: [Int]
        ) async throws {
            let filling = String(repeating: "x", count: 60_000)
            // Write in rounds, because a journal trims applied records only on later writes.
            for round in 0..<8 {
                try await withThrowingTaskGroup(of: Void.self) { group in
                    for actor in 0..<32 {
                        group.addTask {
                            let answer = try await fixture.sendRetrying(
                                HTTPClient(), .POST, "/actors/agent/f\(actor)/queues/prompts",
                                #"{"body": {"content": "\#(filling)"}}"#, key: "f\(round)", at: others)
                            #expect(answer.status == 200, "\(answer.text.prefix(200))")
                        }
                    }
                    try await group.waitForAll()
                }
                try await counting.incrementEachCounter(at: others)
            }
        }
    }
}
