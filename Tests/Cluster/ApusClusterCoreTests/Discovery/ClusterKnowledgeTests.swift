import ApusBase
import Testing

@testable import ApusClusterCore

@Suite("A node's knowledge of its cluster") struct ClusterKnowledgeTests {
    private static func id(_ number: Int) -> NodeID { NodeID(rawValue: UInt64(number)) }
    private static func address(_ number: Int) -> MeshAddress { MeshAddress(host: "n\(number)", port: 1) }
    private static func peer(_ number: Int, at place: Int? = nil) -> Peer {
        Peer(node: id(number), address: address(place ?? number))
    }

    /// Returns a map in which each of the nodes votes, and advertises the address with its own number.
    private static func map(_ version: UInt64, _ nodes: [Int], format: FormatVersion = .v9) -> ClusterMap {
        var map = ControlPlane(nodes: 4).map
        map.version = MapVersion(rawValue: version)
        map.constants.formats = FormatVersions(format)
        map.nodes.removeAll { !nodes.contains(Int($0.id.rawValue)) }
        for index in map.nodes.indices {
            map.nodes[index].profile.meshAddress = "\(address(Int(map.nodes[index].id.rawValue)))"
        }
        map.voters = VoterList(voters: map.nodes.map(\.replica))
        map.partitions = map.partitions.map { _ in PartitionState(inSync: [map.nodes[0].replica]) }
        return map
    }

    private static let first = map(1, [1])
    private static let replaced = map(50, [2, 3, 4])

    private static func start(
        at place: Int = 2, peers: [Peer] = [peer(1)], saved: ClusterMap? = nil, logged: ClusterMap? = nil
    ) throws -> ClusterKnowledge {
        var log: Raft.PersistentState?
        if let logged {
            let state = ClusterState(map: logged)
            let voters = try #require(Raft.Configuration(voters: logged.voters.voters))
            log = Raft.PersistentState(founding: voters, state: state.encoded())
            #expect(try log?.latestMap() == logged)
        }
        let savedMap = try saved.map { map in
            let hasChecksum: Bool = map.formatVersion >= .v9
            let bytes: [UInt8] = hasChecksum ? SavedMap.encode(map) : MapUpdate.snapshot(map).encoded()
            return try #require(SavedMap(decoding: bytes))
        }
        let stored = StoredKnowledge(peers: peers, savedMap: savedMap, log: log)
        return ClusterKnowledge(of: id(2), at: address(place), stored: stored)
    }

    private static func connect(_ node: Int, _ places: Int...) -> ClusterKnowledge.DialChange {
        .connect(id(node), places.map(address))
    }

    @Test("D320: an older map is neither reported, saved nor dialed")
    func olderMapIsIgnored() throws {
        var knowledge = try Self.start(saved: Self.replaced)
        #expect(knowledge.takeDialChanges() == [Self.connect(3, 3), Self.connect(4, 4)])
        #expect(knowledge.follow(Self.first, isRegistered: false) == nil)
        #expect(knowledge.reportedMap == Self.replaced && knowledge.isRemembered)
        #expect(knowledge.takeDialChanges().isEmpty)
        #expect(knowledge.voters(group: .empty).map(\.rawValue) == [2, 3, 4])
    }

    @Test("Without a verified map, the control log supplies addresses, and older maps are not reported")
    func controlLogSuppliesAddresses() throws {
        var knowledge = try Self.start(saved: Self.map(2, [1, 2], format: .v8), logged: Self.replaced)
        #expect(knowledge.follow(Self.first, isRegistered: false) == nil && knowledge.reportedMap == nil)
        #expect(knowledge.takeDialChanges() == [Self.connect(1, 1), Self.connect(3, 3), Self.connect(4, 4)])
        #expect(knowledge.voters(group: .empty).map(\.rawValue) == [1, 2, 3, 4])
        #expect(knowledge.follow(Self.replaced, isRegistered: false)?.map == Self.replaced)
        #expect(knowledge.takeDialChanges() == [.disconnect(Self.id(1))])
    }

    @Test("An operator's addresses are dialed, and are not overwritten before registration")
    func correctedAddressesSurvive() throws {
        var knowledge = try Self.start(peers: [Self.peer(3, at: 8)], saved: Self.replaced)
        #expect(knowledge.takeDialChanges().contains(Self.connect(3, 3, 8)))
        let newer = Self.map(51, [2, 3, 4])
        let early = knowledge.follow(newer, isRegistered: false)
        #expect(early?.map == newer && early?.peers == nil && !knowledge.isRemembered)
        #expect(knowledge.follow(newer, isRegistered: true)?.peers == [2, 3, 4].map { Self.peer($0) })
        #expect(knowledge.follow(newer, isRegistered: true) == nil)
    }

    @Test("A member is dialed where it was found, until it advertises another address")
    func foundAddressIsDialed() throws {
        // The peers file has an address of node 3 that now belongs to node 2.
        var knowledge = try Self.start(peers: [Self.peer(3, at: 2)], saved: Self.replaced)
        _ = knowledge.follow(Self.replaced, isRegistered: true)
        _ = knowledge.takeDialChanges()
        knowledge.recordFound(Self.peer(3, at: 4))
        knowledge.recordFound(Self.peer(1, at: 3))
        #expect(knowledge.takeDialChanges() == [Self.connect(3, 4, 3)])
        var moved = Self.map(51, [2, 3, 4])
        moved.nodes[1].profile.meshAddress = "\(Self.address(9))"
        _ = knowledge.follow(moved, isRegistered: true)
        #expect(knowledge.takeDialChanges() == [Self.connect(3, 9)])
    }

    @Test("A node that has moved looks for the others at its former address")
    func formerAddressIsDialed() throws {
        var knowledge = try Self.start(at: 3, peers: [], saved: Self.replaced)
        #expect(knowledge.takeDialChanges() == [Self.connect(3, 3, 2, 4), Self.connect(4, 4, 2)])
    }

    @Test("A lost node is not dialed at the address that its replacement has taken over")
    func ownAddressOfLostNodeIsNotDialed() throws {
        var map = Self.replaced
        map.nodes[1].liveness = .down
        var knowledge = try Self.start(at: 3)
        _ = knowledge.follow(map, isRegistered: true)
        #expect(knowledge.takeDialChanges() == [Self.connect(3), Self.connect(4, 4)])
    }

    @Test("The saved map has a checksum from format version 9, which detects every flipped bit")
    func savedMapHasChecksum() {
        let older = Self.map(50, [2, 3, 4], format: .v8)
        #expect(SavedMap(decoding: MapUpdate.snapshot(older).encoded())?.isVerified == false)
        let body = MapUpdate.snapshot(Self.replaced).encoded()
        let checksum = CRC32C.checksum(body)
        let bytes = SavedMap.encode(Self.replaced)
        #expect(bytes == body + (0..<4).map { UInt8(truncatingIfNeeded: checksum >> (8 * $0)) })
        #expect(SavedMap(decoding: bytes)?.isVerified == true)
        for bit in 0..<bytes.count * 8 {
            var damaged = bytes
            damaged[bit / 8] ^= 1 << (bit % 8)
            #expect(SavedMap(decoding: damaged)?.isVerified != true)
        }
    }

    @Test("The mesh reports a member at another's address, and tries the next address without a backoff")
    func meshReportsFoundMember() {
        var mesh = VirtualMesh(count: 3)
        let addresses = [VirtualMesh.address(2), VirtualMesh.address(1)]
        mesh.handle(.connect(mesh.id(1), addresses, lanes: [.data]), at: 0)
        mesh.run()
        #expect(mesh.events[0].contains(.found(Peer(node: mesh.id(2), address: addresses[0]))))
        mesh.advance(by: .milliseconds(100))
        #expect(mesh.wire(0, 1) != nil)
    }
}

extension ClusterState {
    fileprivate init(map: ClusterMap) {
        self.init()
        self.map = map
        appliedIndex = map.version.rawValue
        lastNodeID = 4
    }
}
