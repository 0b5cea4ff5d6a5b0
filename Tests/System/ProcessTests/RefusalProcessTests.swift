import ApusBase
import ApusMesh
import ApusStorage
import Foundation
import NIOHTTP1
import TestSupport
import Testing

@testable import ApusClusterCore

extension ProcessTests {
    /// Checks that a node that does not belong in the cluster is rejected, with a message that explains the
    /// fix (R12, R15, R16, R20, D29, D30).
    @Suite("Rejected nodes", .serialized, .timeLimit(.minutes(10)))
    struct RejectedNodeTests {
        private static let lastIndex = 2

        @Test("D29 D30 R15 R20: a wrong certificate, cluster, version or data directory is rejected")
        func foreignNodesAreRejected() async throws {
            // With two replicas, the rolled-back node shares some partitions with only one peer.
            let setup = ClusterFixture.Setup(bootstrapBody: #"{"replicationFactor": 2}"#)
            try await ClusterFixture.with(setup) { fixture in
                try await Self.checkWrongCertificate(fixture)
                try await Self.checkWrongCluster(fixture)
                try await Self.checkOtherVersion(fixture)
                try await Self.checkOldDisk(fixture)
                let (copy, count) = try await Self.checkCopiedDirectory(fixture)
                try await Self.rollBack(fixture, to: copy, count)
                // The other nodes are unaffected.
                try await fixture.waitUntilFullyReplicated(HTTPClient())
            }
        }

        /// Expects the process to exit with status 1, and its output to contain every string in `words`.
        private static func expectExit(
            _ process: ChildProcess, _ words: [String], at location: SourceLocation = #_sourceLocation
        ) async throws {
            let end = try await process.waitForExit(within: .seconds(60))
            let text = process.output.text
            #expect(end == .exited(1), "\(text)", sourceLocation: location)
            for part in words { #expect(text.contains(part), "\(text)", sourceLocation: location) }
            if let line = text.split(separator: "\n").last(where: { $0.contains(words[0]) }) { print(line) }
        }

        private static func replace(_ path: String, with other: String) throws {
            try FileManager.default.removeItem(atPath: path)
            try FileManager.default.copyItem(atPath: other, toPath: path)
        }

        private static func checkWrongCertificate(_ fixture: ClusterFixture) async throws {
            try await fixture.stop(lastIndex)
            let node = fixture.allMembers[lastIndex].dataDirectory + "/cluster/node.pem"
            let kept = fixture.directory + "/node.pem"
            try FileManager.default.copyItem(atPath: node, toPath: kept)
            try replace(node, with: fixture.allMembers[1].dataDirectory + "/cluster/node.pem")
            try await expectExit(
                try fixture.spawn(lastIndex), ["node.pem was issued to node", "restore the original file"])
            try replace(node, with: kept)
        }

        /// Checks that a node of another cluster is rejected when it runs at the third node's address.
        private static func checkWrongCluster(_ fixture: ClusterFixture) async throws {
            let foreignNode = try fixture.spawn(lastIndex, data: fixture.directory + "/stranger")
            _ = try await foreignNode.line(containing: "listening on ", within: .seconds(60))
            try await fixture.postCommand(
                HTTPClient(), fixture.allMembers[lastIndex], "/cluster/init", fixture.setup.bootstrapBody)
            print(
                try await foreignNode.line(
                    containing: "the nodes belong to different clusters, or the authority was replaced; join",
                    within: .seconds(60)))
            let first = try #require(fixture.allMembers[0].process)
            print(
                try await first.line(
                    containing: "was not issued by this cluster's authority", within: .seconds(60)))
            // Bootstrapping a second time is also rejected.
            let again = try await HTTPClient().send(
                .POST, "/cluster/init", "{}", port: fixture.allMembers[lastIndex].port)
            #expect(again.text.contains("with an empty data directory"), "\(again.text)")
            try await foreignNode.terminateAtOnce()
        }

        /// Checks that a node with a future protocol version is rejected, even with the third node's
        /// certificate.
        private static func checkOtherVersion(_ fixture: ClusterFixture) async throws {
            let directory = try MemberDirectory.open(fixture.allMembers[lastIndex].dataDirectory)
            defer { directory.lock.release() }
            let membership = try #require(directory.membership)
            let identity = NodeIdentity(
                cluster: membership.cluster, node: membership.record.node,
                incarnation: Incarnation(rawValue: 1_000), store: membership.record.store,
                constants: MapConstants(membership.record.constants.ring),
                versions: ProtocolVersions(oldest: 7, newest: 9))
            let reasons = AsyncStream<LinkCloseReason>.makeStream()
            let transport = try MeshTransport(
                MeshConfiguration(
                    identity, security: .mutualTLS(membership.credentials), catalog: try FrameCatalog([]),
                    seed: 1), on: EventLoop(name: "future")
            ) { _, event in
                if case .dialFailed(_, _, _, let reason, _) = event { reasons.continuation.yield(reason) }
            }
            await transport.discoverNode(
                MeshAddress(host: "127.0.0.1", port: UInt16(fixture.allMembers[0].meshPort)))
            let reason = try #require(await reasons.stream.first { _ in true })
            print(reason)
            let words = "versions 2 to 2, but the peer supports 7 to 9: upgrade the older program"
            #expect("\(reason)".contains(words))
            #expect(reason.needsOperator)
            await transport.close()
            let first = try #require(fixture.allMembers[0].process)
            _ = try await first.line(containing: words, within: .seconds(60))
        }

        private static func checkOldDisk(_ fixture: ClusterFixture) async throws {
            let data = fixture.allMembers[lastIndex].dataDirectory
            let image = fixture.directory + "/image"
            try FileManager.default.copyItem(atPath: data, toPath: image)
            try await fixture.restart(lastIndex)
            try await fixture.stop(lastIndex)
            try await expectExit(
                try fixture.spawn(lastIndex, data: image),
                ["the cluster knows a later incarnation of this node", "start this node with an empty data"])
        }

        /// Checks that a node started on a copy of a running member's data directory is rejected, because the
        /// original member is still responsive (D30).
        /// - Returns: The copy's path, and the number of increments of each counter.
        private static func checkCopiedDirectory(_ fixture: ClusterFixture) async throws -> (String, Int) {
            try await fixture.restart(lastIndex)
            try await fixture.waitUntilFullyReplicated(HTTPClient())
            try await increment(fixture, to: 1)
            let original = try #require(fixture.allMembers[lastIndex].process)
            let copy = fixture.directory + "/copy"
            // Suspend the node, so that no file changes during the copy.
            original.send(SIGSTOP)
            try FileManager.default.copyItem(
                atPath: fixture.allMembers[lastIndex].dataDirectory, toPath: copy)
            original.send(SIGCONT)
            try await increment(fixture, to: 2)
            let again = fixture.directory + "/again"
            try FileManager.default.copyItem(atPath: copy, toPath: again)
            let ports = try [FreePorts.take(), FreePorts.take()]
            try await expectExit(
                try fixture.spawn(lastIndex, data: again, ports: (ports[0], ports[1])),
                [
                    "this node is already running", "is a copy of a running node's",
                    "start this node with an empty data directory (--data) to join as a new node",
                ])
            try await increment(fixture, to: 3)
            return (copy, 3)
        }

        /// Kills all nodes and rolls one node's disk back to the copy, which looks like an ordinary crash.
        /// That node restarts while one peer is still down, and is granted the partitions that the two share.
        /// It must check the peer's replica first, and find that its own log is shorter (R20).
        private static func rollBack(_ fixture: ClusterFixture, to copy: String, _ count: Int) async throws {
            for index in fixture.allMembers.indices { try await fixture.kill(index) }
            try replace(fixture.allMembers[lastIndex].dataDirectory, with: copy)
            try await fixture.start(0)
            try await fixture.start(lastIndex)
            let client = HTTPClient()
            _ = try await fixture.poll(client, "/cluster", within: .seconds(60)) {
                $0.json["partitionsWithoutOwner"] as? Int == 0
            }
            try await fixture.start(1)
            try await fixture.waitUntilFullyReplicated(client)
            try await increment(fixture, to: count + 1)
            let text = try #require(fixture.allMembers[lastIndex].process).output.text
            let line = text.split(separator: "\n").first { $0.contains("and will take ownership") }
            print(try #require(line))
        }

        /// Increments counters in many partitions, and expects each to reach `count`.
        private static func increment(_ fixture: ClusterFixture, to count: Int) async throws {
            let client = HTTPClient()
            for number in 0..<40 {
                let answer = try await fixture.sendRetrying(
                    client, .POST, "/actors/counter/r\(number)/actions/increment", "1",
                    key: "r\(number)-\(count)")
                #expect(answer.status == 200 && answer.text.contains("\(count)"), "\(number): \(answer.text)")
            }
        }
    }
}
