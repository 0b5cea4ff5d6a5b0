import ApusBase
import ApusClusterCore
import ApusStorage
import Foundation
import Testing

@testable import ApusMesh

@Suite("Clusters below the oldest writable format version") struct OlderClusterTests {
    /// The format version in each file of a stopped member, or nil if the file records none.
    struct Versions: Sendable {
        var joined: FormatVersion = .v9
        var marked: FormatVersion?
        var saved: FormatVersion?
        var logged: FormatVersion?
    }

    private let scratch: TempDirectory = TempDirectory()
    private var path: String { scratch.subpath("member") }

    private func writeMember(_ versions: Versions) throws {
        let directory = try MemberDirectory.open(path)
        let membership: Membership = try directory.bootstrap(
            BootstrapOptions(partitionCount: 1), profile: Sample.profile, at: Sample.now)
        let files = MemberFiles(path)
        var record: MembershipRecord = membership.record
        record.constants.formats = FormatVersions(versions.joined)
        try files.write(record)
        var identity: StoreIdentity = record.storeIdentity
        identity.markedVersion = versions.marked
        try StoreFile.replace(path + "/identity", with: IdentityFile.encode(identity))
        if let version = versions.saved {
            let map: ClusterMap = try #require(Self.state(at: version, of: record).map)
            try StoreFile.replace(files.mapPath, with: SavedMap.encode(map))
        }
        var log = Raft.PersistentState()
        if let version = versions.logged {
            let voters = try #require(Raft.Configuration(voters: [membership.replica]))
            log = Raft.PersistentState(founding: voters, state: Self.state(at: version, of: record).encoded())
        }
        try files.removeIfPresent(files.controlPath)
        _ = try ConsensusStore.open(directory: files.controlPath, replica: membership.replica, creating: log)
    }

    private static func state(at version: FormatVersion, of record: MembershipRecord) -> ClusterState {
        var constants: ClusterConstants = record.constants
        constants.formats = FormatVersions(version)
        let command: Command = .initialize(constants, ClusterSettings(), store: record.store, Sample.profile)
        var state = ClusterState()
        _ = state.apply(ClusterEntry(time: Sample.now, commands: [command]), at: 1)
        return state
    }

    @Test(
        "A member starts if any of its files shows the raise to version 10",
        arguments: [
            Versions(joined: .v10), Versions(joined: .v1, marked: .v10, saved: .v10),
            Versions(marked: .v10, saved: .v9, logged: .v10), Versions(saved: .v10, logged: .v9),
            Versions(marked: .v10), Versions(marked: .v11, saved: .v9),
        ])
    func raisedMemberStarts(versions: Versions) throws {
        try writeMember(versions)
        #expect(try MemberDirectory.open(path).membership != nil)
    }

    @Test(
        "A member does not start before the raise, even if its directory is marked for it",
        arguments: [
            Versions(), Versions(joined: .v1, marked: .v9), Versions(joined: .v1, marked: .v9, saved: .v9),
            Versions(marked: .v10, saved: .v9), Versions(marked: .v10, logged: .v9),
        ])
    func memberOfOlderClusterIsRefused(versions: Versions) throws {
        try writeMember(versions)
        let refusal: MembershipError = .olderCluster(directory: path, version: .v9)
        let error = #expect(throws: MembershipError.self) { try MemberDirectory.open(path) }
        #expect(error?.description == refusal.description)
        #expect(try MemberExamination(of: path, identity: nil) == .cannotStart(reason: refusal.description))
    }

    @Test("A node does not join an older cluster, and names the entry that its attempt has left")
    func olderClusterIsNotJoined() async throws {
        let cluster = try BootstrappedCluster()
        let record: MembershipRecord = try #require(cluster.firstMember.directory.membership).record
        let control = FakeControlPlane(Self.state(at: .v9, of: record))
        try control.start(record.node)
        cluster.firstMember.attach(control)
        let token: JoinToken = try await cluster.token()
        let node: ClusterAdministrator = try cluster.joiningNode(2)
        let error = await #expect(throws: MembershipError.self) {
            try await node.join("10.0.0.1:7420", with: token)
        }
        for command in ["`apus cluster leave 2`", "`apus cluster upgrade`", "`apus cluster recover`"] {
            #expect(error?.description.contains(command) == true)
        }
        #expect(error?.isTemporary == false)
        #expect(node.directory.membership == nil)
        #expect(try PartitionStore.storedIdentity(in: node.directory.path) == nil)
    }
}
