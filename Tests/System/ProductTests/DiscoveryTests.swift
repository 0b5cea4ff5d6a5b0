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

@Suite("Adopted and restarted members", .timeLimit(.minutes(10)))
struct DiscoveryTests {
    private let cluster: Deployment
    private let paths: [String] = (0..<8).map { "/actors/subject/k\($0)" }

    init() throws { cluster = try Deployment(nodes: 3, idleTimeout: .seconds(600)) }

    @discardableResult
    private func send(
        _ method: HTTPMethod, _ path: String, _ body: String = "", to deployment: Deployment? = nil,
        token: String = Deployment.operatorToken
    ) async throws -> (status: Int, text: String) {
        let reply = try await HTTPCaller(
            host: "127.0.0.1", port: (deployment ?? cluster).ports[0], token: token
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

    private func createToken(_ name: String, at deployment: Deployment) async throws -> String {
        struct Created: Decodable { var token: String }
        let reply = try await send(
            .POST, "/access", #"{"name":"\#(name)","may":"read"}"#, to: deployment)
        return try JSONDecoder().decode(Created.self, from: Data(reply.text.utf8)).token
    }

    private func populate() async throws {
        try await cluster.bootstrap()
        for path in paths {
            try await wait("an actor is created") { try await send(.PUT, path).status == 200 }
        }
    }

    private func expectActors(token: String = Deployment.operatorToken) async throws {
        for path in paths {
            try await wait("an actor is served") { try await send(.GET, path, token: token).status == 200 }
        }
    }

    @Test("A single node takes four partitions from restored data, and a cluster adopts it with its tokens")
    func singleNodeIsAdopted() async throws {
        let single = try Deployment(nodes: 1, idleTimeout: .seconds(600))
        do {
            try await populate()
            await cluster.crash(cluster.nodes)
            let directory = single.newPath()
            let arguments = ["cluster", "recover", "--resume"] + cluster.directories + ["--data", directory]
            var recover = try #require(
                try OperatorCommand.parseAsRoot(arguments) as? any AsyncParsableCommand)
            try await recover.run()
            try await single.bootstrap(from: directory)
            try await single.crashAndRestart()
            let token = try await createToken("reader", at: single)
            #expect(try await send(.PUT, "/actors/subject/late", to: single).status == 201)
            await single.crash(single.nodes)

            try await cluster.bootstrap(from: directory)
            try await expectActors(token: token)
            #expect(try await send(.GET, "/actors/subject/late").status == 200)
            #expect(try await send(.GET, "/cluster").text.contains(#""partitions":4"#))
            #expect(!StoreFile.exists(directory + "/access"))
        } catch { Issue.record(error) }
        await cluster.remove()
        await single.remove()
    }

    @Test("D320: a voter without a majority reports its newest map, and damaged peers are repaired")
    func restartedVoterRemembers() async throws {
        do {
            try await populate()
            try await wait("all nodes vote and have the key") {
                try await send(.GET, "/cluster").text.contains(#""voters":[1,2,3]"#)
                    && cluster.directories.allSatisfy { StoreFile.exists($0 + "/cluster/authority.key") }
            }
            try await cluster.replace(0)
            try await wait("the first node is removed") {
                try await send(.POST, "/cluster/drain", #"{"node":1}"#)
                return try await send(.POST, "/cluster/leave", #"{"node":1}"#).status == 200
            }
            try await cluster.awaitReplicas()
            let token = try await createToken("reader", at: cluster)
            let peers = try StoreFile.read(cluster.directories[0] + "/cluster/peers")
            await cluster.crash([2, 1, 0])
            for _ in 0..<2 {
                try await cluster.start([0])
                try await wait("the node reports a map") {
                    try await send(.GET, "/cluster").text.contains("voters\":")
                }
                let text = try await send(.GET, "/cluster").text
                #expect(text.contains(#""voters":[2,3,4]"#) && text.contains("may be out of date"), "\(text)")
                #expect(try await send(.GET, "/cluster/map", token: token).status == 200)
                await cluster.crash([0])
            }
            #expect(try StoreFile.read(cluster.directories[0] + "/cluster/peers") == peers)

            // Release 0.8 leaves these files after a start without a majority.
            for directory in cluster.directories {
                try StoreFile.remove(directory + "/cluster/map")
                try StoreFile.replace(
                    directory + "/cluster/peers", with: Array("apus-peers 1\n1 127.0.0.1:0\n".utf8))
            }
            try await cluster.start(cluster.nodes)
            try await expectActors(token: token)
            try await wait("the peers are repaired") {
                try StoreFile.read(cluster.directories[0] + "/cluster/peers") == peers
            }
        } catch { Issue.record(error) }
        await cluster.remove()
    }
}
