import ApusBase
import ApusClusterCore
import ApusProtocol
import Testing

@Suite("Tokens in the map")
struct AccessGrantTests {
    private static func bootstrappedState(mapFormat: UInt8) -> ClusterState {
        guard
            case .initialize(var constants, let settings, let store, let profile) =
                ControlPlane.initialization()
        else { return ClusterState() }
        constants.formats.map = mapFormat
        var state = ClusterState()
        let command = Command.initialize(constants, settings, store: store, profile)
        _ = state.apply(ClusterEntry(time: Timestamp(rawValue: 1), commands: [command]), at: 1)
        return state
    }

    private static func grant(_ byte: UInt8, expiresAt: UInt64? = nil) -> AccessGrant {
        AccessGrant(
            digest: [UInt8](repeating: byte, count: 32), name: "n\(byte)", scopes: .call,
            keys: [KeyPattern("org-1/*")].compactMap { $0 }, createdAt: Timestamp(rawValue: 1),
            expiresAt: expiresAt.map(Timestamp.init(rawValue:)))
    }

    @Test("Access grants reach every node")
    func accessGrantsReachEveryNode() throws {
        var state = Self.bootstrappedState(mapFormat: FormatVersions.mapWithAccessTokens)
        var follower = MapFollower()
        let first = MapUpdate.snapshot(try #require(state.map))
        #expect(follower.applyUpdate(try MapUpdate.decode(first.encoded())) == .followed)
        let steps: [(time: UInt64, Command, names: [String])] = [
            (2, .grantAccess(Self.grant(9, expiresAt: 100)), ["n9"]),
            (3, .grantAccess(Self.grant(4)), ["n4", "n9"]),
            (4, .revokeAccess(digest: [1, 2]), ["n4", "n9"]),
            // Adding a grant removes expired grants.
            (100, .grantAccess(Self.grant(7)), ["n4", "n7"]),
            (101, .revokeAccess(digest: Self.grant(4).digest), ["n7"]),
        ]
        for (index, (time, command, names)) in steps.enumerated() {
            let entry = ClusterEntry(time: Timestamp(rawValue: time), commands: [command])
            let applied = state.apply(try ClusterEntry.decode(entry.encoded()), at: UInt64(index + 2))
            #expect(applied.outcomes == [.accepted])
            if let update = applied.update {
                #expect(follower.applyUpdate(try MapUpdate.decode(update.encoded())) == .followed)
            }
            #expect(state.map?.access.grants.map(\.name) == names)
            #expect(follower.map == state.map)
            #expect(try ClusterState.decode(state.encoded()) == state)
        }
    }

    @Test("An older map format rejects grants, so that older nodes can still read it")
    func olderMapRejectsGrants() throws {
        var state = Self.bootstrappedState(mapFormat: 1)
        let before = try #require(state.map)
        let entry = ClusterEntry(time: Timestamp(rawValue: 2), commands: [.grantAccess(Self.grant(4))])
        #expect(state.apply(entry, at: 2).outcomes == [.refused(.invalid)])
        #expect(state.map == before)
    }
}
