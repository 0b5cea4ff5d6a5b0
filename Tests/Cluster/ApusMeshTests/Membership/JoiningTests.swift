import ApusBase
import ApusClusterCore
import ApusProtocol
import ApusStorage
import Foundation
import Synchronization
import Testing

@testable import ApusMesh

@Suite("Joining a cluster") struct JoiningTests {
    @Test("A node joins with a token and its own store ID, and the control plane assigns its node ID")
    func nodeJoinsWithToken() async throws {
        let testCluster = try BootstrappedCluster()
        let token = try await testCluster.token()
        let membership: Membership
        do {
            let joiningNode = try testCluster.joiningNode(2)
            membership = try await joiningNode.join("10.0.0.1:7420", with: token)
        }
        let founder = try #require(testCluster.firstMember.directory.membership)
        #expect(membership.record.node == NodeID(rawValue: 2) && membership.record.origin == .joined)
        #expect(membership.constants == founder.constants)
        #expect(membership.peers.map(\.address) == [MeshAddress(host: "10.0.0.1", port: 7430)])
        let node = try #require(testCluster.control.map?[NodeID(rawValue: 2)])
        #expect(node.store == membership.record.store && node.profile == Sample.profile(2))

        // The membership persists across a restart.
        let directory = try MemberDirectory.open(testCluster.scratch.subpath("n2"))
        let again = try #require(directory.membership)
        #expect(again.record == membership.record && !directory.canAdmitNodes)
        #expect(again.credentials.certificate == membership.credentials.certificate)
        try again.credentials.certificate.check(
            issuedBy: try #require(founder.credentials.authorities.first), at: Sample.now)
        let (_, state) = try ConsensusStore.open(
            directory: directory.consensusDirectory, replica: again.replica)
        #expect(state == Raft.PersistentState())
        // The store records the incarnation that the control plane issues.
        let store = try PartitionStore.open(
            try #require(directory.storeConfiguration), holding: directory.lock)
        let instance = try testCluster.control.start(again.record.node)
        try store.recordIncarnation(instance.incarnation)
        #expect(store.identity.incarnation == instance.incarnation)
        try store.close()
    }

    @Test("Retrying a join after a lost message yields the same node ID and uses the token once")
    func retriedJoinKeepsNodeID() async throws {
        let testCluster = try BootstrappedCluster()
        let token = try await testCluster.token(uses: 1)
        let joiningNode = try testCluster.joiningNode(2)
        for deliveryMode in [FakeNetwork.DeliveryMode.requestLost, .answerLost, .answerLost] {
            testCluster.network.set(deliveryMode)
            await expectError("no valid response from the member at") {
                _ = try await joiningNode.join("10.0.0.1:7420", with: token)
            }
            #expect(joiningNode.directory.membership == nil)
        }
        testCluster.network.set(.reliable)
        let membership = try await joiningNode.join("10.0.0.1:7420", with: token)
        #expect(membership.record.node == NodeID(rawValue: 2) && testCluster.control.map?.nodes.count == 2)
        // The retries of node 2 count as the token's single use, so a different node is rejected.
        let third = try testCluster.joiningNode(3)
        await expectError("has no uses left") {
            _ = try await third.join("10.0.0.1:7420", with: token)
        }
        #expect(testCluster.control.map?.nodes.count == 2)
    }

    @Test("A node that crashes after the join response rejoins with the same identity")
    func crashedNodeRejoinsWithSameIdentity() async throws {
        let testCluster = try BootstrappedCluster()
        let token = try await testCluster.token()
        let first: Membership
        do {
            first = try await testCluster.joiningNode(2).join("10.0.0.1:7420", with: token)
        }
        let path = testCluster.scratch.subpath("n2")
        try FileManager.default.removeItem(atPath: path + "/cluster/member")
        let draft = "apus-draft 1\nstore \(first.record.store)\n"
        try Data(draft.utf8).write(to: URL(filePath: path + "/cluster/draft"))
        let joiningNode = try testCluster.joiningNode(2)
        #expect(joiningNode.directory.membership == nil)
        let second = try await joiningNode.join("10.0.0.1:7420", with: token)
        #expect(second.record == first.record)
    }

    @Test("R15: a join request replayed after the node has started is rejected")
    func replayedJoinIsRejected() async throws {
        let testCluster = try BootstrappedCluster()
        let token = try await testCluster.token()
        let recorded = Mutex<[UInt8]>([])
        let record: @Sendable (inout [UInt8]) -> Void = { bytes in recorded.withLock { $0 = bytes } }
        testCluster.network.set(.changing(request: record, answer: { _ in }))
        _ = try await testCluster.joiningNode(2).join("10.0.0.1:7420", with: token)
        let instance = try testCluster.control.start(NodeID(rawValue: 2))
        let body = ClusterRequest.Admission(
            data: Data(recorded.withLock { $0 }).base64EncodedString())
        let json = try ClusterAdministrator.json(body)
        await expectError("the data directory is outdated") {
            _ = try await testCluster.firstMember.perform(.admit, json)
        }
        #expect(testCluster.control.map?[NodeID(rawValue: 2)]?.instance == instance)
    }

    @Test("A corrupted byte in the request or response fails the join", arguments: [true, false])
    func corruptedByteFailsJoin(ofRequest: Bool) async throws {
        let testCluster = try BootstrappedCluster()
        let token = try await testCluster.token(uses: 1)
        let joiningNode = try testCluster.joiningNode(2)
        // Use a prime stride to spread the corrupted bytes across the fields.
        for place in stride(from: 1, to: 700, by: 23) {
            let change: @Sendable (inout [UInt8]) -> Void = { bytes in
                let index = place % bytes.count
                bytes[index] ^= 0x10
            }
            let keep: @Sendable (inout [UInt8]) -> Void = { _ in }
            testCluster.network.set(
                .changing(request: ofRequest ? change : keep, answer: ofRequest ? keep : change))
            await #expect(throws: MembershipError.self, "byte \(place)") {
                _ = try await joiningNode.join("10.0.0.1:7420", with: token)
            }
            #expect(joiningNode.directory.membership == nil)
        }
        if ofRequest {
            #expect(testCluster.control.map?.nodes.count == 1 && testCluster.control.proposals.isEmpty)
        }
        testCluster.network.set(.reliable)
        _ = try await joiningNode.join("10.0.0.1:7420", with: token)
    }

    @Test("An expired, revoked or foreign token is rejected with a helpful error")
    func invalidTokensAreRejected() async throws {
        let testCluster = try BootstrappedCluster()
        let joiningNode = try testCluster.joiningNode(2)
        func refused(_ sentence: String, _ token: JoinToken) async {
            await expectError(sentence) { _ = try await joiningNode.join("10.0.0.1:7420", with: token) }
        }
        let expired = try await testCluster.token(seconds: 60)
        testCluster.clock.move(by: .seconds(61))
        await refused("has expired", expired)
        await refused("unknown join token", try await BootstrappedCluster().token())
        let revoked = try await testCluster.token()
        let tokens: TokensDocument = try ClusterAdministrator.decode(
            try await testCluster.firstMember.perform(.tokens, .null))
        #expect(tokens.tokens.count == 2 && tokens.tokens.allSatisfy { $0.token == nil })
        let id = try #require(tokens.tokens.last?.id)
        _ = try await testCluster.firstMember.perform(.revokeToken(id), .null)
        await refused("unknown join token", revoked)
        await expectError("unknown join token; see") {
            _ = try await testCluster.firstMember.perform(.revokeToken(id), .null)
        }
        #expect(testCluster.control.proposals.isEmpty)
    }

    @Test("A response from another cluster's member is rejected even if it has the token")
    func foreignMemberIsRejected() async throws {
        let testCluster = try BootstrappedCluster()
        let token = try await testCluster.token()
        // Set up a second cluster that has stolen the token's key but uses its own certificate authority.
        let other = try BootstrappedCluster()
        _ = try other.firstMember.directory.changeTokens {
            try $0.add(
                JoinTokenTable.Entry(
                    id: token.id, memberKey: token.memberKey, expiresAt: Sample.now + .seconds(60),
                    usesMax: 1), at: Sample.now)
        }
        testCluster.network.add(other.firstMember, at: "10.0.0.9:7420")
        let joiningNode = try testCluster.joiningNode(2)
        await expectError("is not from a member that knows the token") {
            _ = try await joiningNode.join("10.0.0.9:7420", with: token)
        }
        #expect(joiningNode.directory.membership == nil)
    }

    @Test("Tokens and their use counts survive a restart in a file that only its owner can read")
    func tokensAreDurable() async throws {
        let testCluster = try BootstrappedCluster()
        let token = try await testCluster.token(uses: 1)
        _ = try await testCluster.joiningNode(2).join("10.0.0.1:7420", with: token)
        let copy = testCluster.scratch.copy("n1", to: "copy")
        let directory = try MemberDirectory.open(copy)
        #expect(directory.tokens.entries.map(\.stores.count) == [1])
        var status = stat()
        #expect(stat(copy + "/cluster/tokens", &status) == 0 && status.st_mode & 0o777 == 0o600)
        let bytes = try Data(contentsOf: URL(filePath: copy + "/cluster/tokens"))
        #expect(!bytes.contains(Data(token.text.utf8)))
    }

    @Test("A member that cannot admit nodes directs the caller to the bootstrap node")
    func memberRefersToBootstrapNode() async throws {
        let testCluster = try BootstrappedCluster()
        let token = try await testCluster.token(uses: 2)
        let second = try testCluster.joiningNode(2)
        _ = try await second.join("10.0.0.1:7420", with: token)
        second.attach(testCluster.control)
        testCluster.network.add(second, at: "10.0.0.2:7420")
        await expectError("node 1 at 10.0.0.1:7420: send the command to that node") {
            _ = try await testCluster.joiningNode(3).join("10.0.0.2:7420", with: token)
        }
    }

    @Test("A member can admit nodes with the cluster's saved authority key, but not with a foreign key")
    func takesOverAuthority() async throws {
        let testCluster = try BootstrappedCluster()
        let token = try await testCluster.token()
        do { _ = try await testCluster.joiningNode(2).join("10.0.0.1:7420", with: token) }
        func copyAuthority(_ testCluster: BootstrappedCluster, to directory: String) throws {
            for name in ["authority.key", "authority.pem"] {
                let saved = try Data(
                    contentsOf: URL(filePath: testCluster.scratch.subpath("n1") + "/cluster/" + name))
                let path = directory + "/cluster/" + name
                try saved.write(to: URL(filePath: path))
                try FileManager.default.setAttributes([.posixPermissions: 0o600], ofItemAtPath: path)
            }
        }
        try copyAuthority(try BootstrappedCluster(), to: testCluster.scratch.subpath("n2"))
        expectError("authority.key is not this cluster's authority key") {
            _ = try MemberDirectory.open(testCluster.scratch.subpath("n2"))
        }
        try copyAuthority(testCluster, to: testCluster.scratch.subpath("n2"))
        let second = try testCluster.joiningNode(2)
        #expect(second.directory.canAdmitNodes)
        second.attach(testCluster.control)
        testCluster.network.add(second, at: "10.0.0.2:7420")
        let document: TokensDocument.Token = try ClusterAdministrator.decode(
            try await second.perform(.createToken, .null))
        let third = try await testCluster.joiningNode(3).join(
            "10.0.0.2:7420", with: try JoinToken(text: document.token ?? ""))
        #expect(third.record.node == NodeID(rawValue: 3))
        try third.credentials.certificate.check(
            issuedBy: try #require(testCluster.firstMember.directory.authority).certificate, at: Sample.now)
    }

    @Test("Join errors are temporary if the seed is unreachable, starting or not yet a member")
    func unavailableSeedErrorsAreTemporary() async throws {
        let testCluster = try BootstrappedCluster(isRunning: false)
        let token = try JoinToken(for: try #require(testCluster.firstMember.directory.authority).certificate)
        let joiningNode = try testCluster.joiningNode(2)
        let idle = try testCluster.joiningNode(3)
        testCluster.network.add(idle, at: "10.0.0.3:7420")
        let seeds: [(String, Bool, String)] = [
            ("10.0.0.1:7420", true, "not reached the control plane"),
            ("10.0.0.3:7420", true, "not a cluster member yet"),
            ("10.0.0.4:7420", true, "no valid response"),
        ]
        for (seed, isTemporary, sentence) in seeds {
            do throws(MembershipError) {
                _ = try await joiningNode.join(seed, with: token)
                Issue.record("joined at \(seed)")
            } catch {
                #expect(error.isTemporary == isTemporary && "\(error)".contains(sentence), "\(error)")
            }
        }
        testCluster.firstMember.attach(testCluster.control)
        do throws(MembershipError) { _ = try await joiningNode.join("10.0.0.1:7420", with: token) } catch {
            #expect(!error.isTemporary)
        }
    }

    @Test("A release that is too old or too new for the cluster gets an explanatory error")
    func incompatibleReleaseIsExplained() async throws {
        let testCluster = try BootstrappedCluster()
        let token = try await testCluster.token()
        func ask(_ details: [UInt8], version: UInt8? = nil) async throws {
            let request = try JoinRequest(with: token, key: PrivateKey(), details: details)
            var bytes = request.encoded
            if let version { bytes[0] = version }
            let body = ClusterRequest.Admission(data: Data(bytes).base64EncodedString())
            _ = try await testCluster.firstMember.perform(.admit, try ClusterAdministrator.json(body))
        }
        let old = JoinDetails(
            store: StoreID(high: 1, low: 2), profile: Sample.profile,
            formats: FormatVersions(journal: 0, map: 1))
        await expectError("this program is too old") { try await ask(old.encoded()) }
        await expectError("newer release than this member") { try await ask(old.encoded(), version: 2) }
        await expectError("newer release than this member") { try await ask([4] + old.encoded().dropFirst()) }
        #expect(testCluster.control.proposals.isEmpty)
    }

    @Test("Waiting for membership returns after the join or on cancellation")
    func waitEndsOnJoinOrCancellation() async throws {
        let testCluster = try BootstrappedCluster()
        let token = try await testCluster.token()
        let joiningNode = try testCluster.joiningNode(2)
        async let awaited = joiningNode.membership()
        let given = Task { await joiningNode.membership() }
        given.cancel()
        #expect(await given.value == nil)
        let made = try await joiningNode.join("10.0.0.1:7420", with: token)
        #expect(await awaited?.record == made.record)
        #expect(await joiningNode.membership()?.record == made.record)
    }

    @Test("An unattended join waits for the token file and the seed, and logs its progress")
    func unattendedJoinWaitsForTokenAndSeed() async throws {
        let testCluster = try BootstrappedCluster(isRunning: false)
        let joiningNode = try testCluster.joiningNode(2)
        let file = testCluster.scratch.subpath("token")
        let token = try JoinToken(for: try #require(testCluster.firstMember.directory.authority).certificate)
        let lines = Mutex<[String]>([])
        let pauses = Mutex(0)
        try await UnattendedJoin(seed: "10.0.0.1:7420", tokenFile: file).run(joiningNode) { line in
            lines.withLock { $0.append(line) }
        } sleep: { _ in
            // Between join attempts, first create an empty token file, then write the token, and finally let
            // the seed node accept it.
            let pause = pauses.withLock { count in
                count += 1
                return count
            }
            switch pause {
            case 2: try Data().write(to: URL(filePath: file))
            case 4: try Data("\(token.text)\n".utf8).write(to: URL(filePath: file))
            case 6:
                _ = try testCluster.firstMember.directory.changeTokens {
                    try $0.add(
                        JoinTokenTable.Entry(
                            id: token.id, memberKey: token.memberKey,
                            expiresAt: Sample.now + .seconds(60), usesMax: 1), at: Sample.now)
                }
                testCluster.firstMember.attach(testCluster.control)
            default: break
            }
        }
        let loggedLines = lines.withLock { $0 }
        #expect(
            loggedLines.count == 4 && loggedLines[0].hasPrefix("waiting for the join token in"),
            "\(loggedLines)")
        #expect(
            loggedLines[1].contains("attempt 1 of 60") && loggedLines[1].contains("control plane"),
            "\(loggedLines)")
        #expect(loggedLines[3].hasSuffix("as node 2") && pauses.withLock { $0 } == 6, "\(loggedLines)")
        #expect(joiningNode.directory.membership != nil)
    }

    @Test(
        "A node with a restored backup or a share cannot join an empty cluster, and keeps its data",
        arguments: [nil, RestoreShare(plan: 9, number: 1, count: 2)])
    func restoredNodeCannotJoinLater(share: RestoreShare?) async throws {
        let testCluster = try BootstrappedCluster()
        let staged = StagedBackup(directory: testCluster.scratch.subpath("n2"))
        let ring: HashRing = try #require(HashRing(partitionCount: 4, seed: (1, 2)))
        var origin = StagedBackup.Origin(cluster: ClusterID(high: 7, low: 8), ring: ring)
        origin.share = share
        try staged.stage(origin, [:])
        let stateStore: [UInt8] = try StagedBackup.emptyStateStore(scratchDirectory: NSTemporaryDirectory())
        try StoreFile.replace(staged.path(of: PartitionID(0)), with: stateStore)
        let file = testCluster.scratch.subpath("token")
        try Data(try await testCluster.token().text.utf8).write(to: URL(filePath: file))
        let joiningNode = try testCluster.joiningNode(2)
        await expectError(share == nil ? "has a backup to restore" : "the cluster waits for no share") {
            try await UnattendedJoin(seed: "10.0.0.1:7420", tokenFile: file).run(joiningNode) { _ in
            } sleep: { _ in
                Issue.record("the node waited instead of failing")
            }
        }
        #expect(joiningNode.directory.membership == nil && testCluster.control.map?.nodes.count == 1)
        #expect(try staged.origin() == origin)
        #expect(try StoreFile.read(staged.path(of: PartitionID(0))) == stateStore)
    }

    @Test("An unattended join fails on a permanent error or at the attempt limit")
    func unattendedJoinGivesUp() async throws {
        let testCluster = try BootstrappedCluster()
        let joiningNode = try testCluster.joiningNode(2)
        let file = testCluster.scratch.subpath("token")
        try Data("apus-join-1-nonsense".utf8).write(to: URL(filePath: file))
        await expectError("invalid join token") {
            try await UnattendedJoin(seed: "10.0.0.1:7420", tokenFile: file).run(joiningNode) { _ in
            } sleep: { _ in
            }
        }
        try Data(try await BootstrappedCluster().token().text.utf8).write(to: URL(filePath: file))
        await expectError("unknown join token") {
            try await UnattendedJoin(seed: "10.0.0.1:7420", tokenFile: file).run(joiningNode) { _ in
            } sleep: { _ in
                Issue.record("waited for what cannot come")
            }
        }
        let pauses = Mutex(0)
        await expectError("no valid response") {
            try await UnattendedJoin(seed: "nowhere:1", tokenFile: file).run(joiningNode) { _ in
            } sleep: { _ in
                pauses.withLock { $0 += 1 }
            }
        }
        #expect(pauses.withLock { $0 } == UnattendedJoin.attemptsMax - 1)
    }
}
