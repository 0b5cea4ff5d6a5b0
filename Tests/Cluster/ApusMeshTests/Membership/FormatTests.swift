import ApusBase
import ApusClusterCore
import Testing

@testable import ApusMesh

@Suite("Membership formats") struct FormatTests {
    static let constants = ClusterConstants(
        cluster: ClusterID(high: 3, low: 4), ring: HashRing(partitionCount: 256, seed: (1, 2))!,
        formats: FormatVersions(journal: 1, map: 1))

    @Test("The membership file format is stable")
    func membershipFormatIsStable() throws {
        let record = MembershipRecord(
            origin: .joined, constants: Self.constants, node: NodeID(rawValue: 7),
            store: StoreID(high: 5, low: 6))
        let bytes = MembershipFile.encode(record)
        #expect(
            String(decoding: bytes, as: UTF8.self) == """
                apus-member 1
                origin 2
                cluster 00000000-0000-0003-0000-000000000004
                node 7
                store 00000000-0000-0005-0000-000000000006
                partitions 256
                seed 00000000-0000-0001-0000-000000000002
                formats 1 1
                crc32c 3399046050

                """)
        #expect(try MembershipFile.decode(bytes) == record)
        for index in bytes.indices {
            var broken = bytes
            broken[index] ^= 1
            #expect(throws: WireError.self) { try MembershipFile.decode(broken) }
            #expect(throws: WireError.self) { try MembershipFile.decode(Array(bytes[..<index])) }
        }
        #expect(throws: WireError.version(what: "the membership file", found: 2, newest: 1)) {
            try MembershipFile.decode(Array("apus-member 2\n".utf8))
        }
    }

    @Test("The join token encoding is stable")
    func tokenEncodingIsStable() throws {
        var table = JoinTokenTable()
        var entry = JoinTokenTable.Entry(
            id: [1, 2], memberKey: [3, 4, 5], expiresAt: Timestamp(rawValue: 0x0102), usesMax: 3)
        entry.stores = [StoreID(high: 6, low: 7)]
        try table.add(entry, at: Timestamp(rawValue: 1))
        let bytes = table.encoded()
        #expect(
            bytes.dropLast(4) == [
                1, 1, 2, 1, 2, 3, 3, 4, 5, 2, 1, 0, 0, 0, 0, 0, 0, 3, 1, 6, 0, 0, 0, 0, 0, 0, 0, 7, 0, 0, 0,
                0,
                0, 0, 0,
            ])
        #expect(try JoinTokenTable.decode(bytes) == table)
        for index in bytes.indices {
            var broken = bytes
            broken[index] ^= 1
            #expect(throws: WireError.self) { try JoinTokenTable.decode(broken) }
            #expect(throws: WireError.self) { try JoinTokenTable.decode(Array(bytes[..<index])) }
        }
        #expect(throws: WireError.version(what: "the join tokens", found: 9, newest: 1)) {
            try JoinTokenTable.decode([9] + bytes.dropFirst())
        }
    }

    @Test("The encoding of join and admission details is stable")
    func detailsEncodingIsStable() throws {
        let details = JoinDetails(
            store: StoreID(high: 5, low: 6),
            profile: NodeProfile(meshAddress: "a:1", clientAddress: "b:2", zone: "z", weight: 300),
            formats: FormatVersions(journal: 1, map: 2))
        let bytes = details.encoded()
        #expect(
            bytes == [1, 5, 0, 0, 0, 0, 0, 0, 0, 6, 0, 0, 0, 0, 0, 0, 0] + [3] + Array("a:1".utf8) + [3]
                + Array("b:2".utf8) + [1] + Array("z".utf8) + [0xAC, 0x02, 1, 2])
        #expect(try JoinDetails.decode(bytes) == details)
        var holder: JoinDetails = details
        holder.share = RestoreShare(plan: 7, number: 2, count: 3)
        let shareBytes: [UInt8] = holder.encoded()
        #expect(shareBytes.first == 2)
        holder.firstEra = MessageEra(of: Epoch(rawValue: 13), first: .zero)
        #expect(holder.encoded() == [3] + Array(shareBytes.dropFirst()) + [12])
        #expect(try JoinDetails.decode(holder.encoded()) == holder)
        let admission = AdmissionDetails(
            constants: Self.constants,
            peers: [Peer(node: NodeID(rawValue: 1), address: MeshAddress(host: "a", port: 1))])
        let answer = admission.encoded()
        #expect(
            answer == [1, 3, 0, 0, 0, 0, 0, 0, 0, 4, 0, 0, 0, 0, 0, 0, 0, 0x80, 0x02]
                + [1, 0, 0, 0, 0, 0, 0, 0, 2, 0, 0, 0, 0, 0, 0, 0, 1, 1, 1, 1, 3] + Array("a:1".utf8))
        #expect(try AdmissionDetails.decode(answer) == admission)
        for index in bytes.indices {
            #expect(throws: WireError.self) { try JoinDetails.decode(Array(bytes[..<index])) }
        }
        for index in answer.indices {
            #expect(throws: WireError.self) { try AdmissionDetails.decode(Array(answer[..<index])) }
        }
        #expect(throws: WireError.version(what: "the details of a join request", found: 4, newest: 3)) {
            try JoinDetails.decode([4])
        }
        var withShare = details
        withShare.share = RestoreShare(plan: 7, number: 2, count: 3)
        #expect(withShare.encoded() == [2] + bytes.dropFirst() + [7, 0, 0, 0, 0, 0, 0, 0, 2, 3])
        #expect(try JoinDetails.decode(withShare.encoded()) == withShare)
        #expect(throws: WireError.version(what: "the details of a join response", found: 0, newest: 1)) {
            try AdmissionDetails.decode([0])
        }
    }

    @Test(
        "A malformed peers file is rejected",
        arguments: [
            "", "apus-peers 1\nx", "apus-peers 1\n0 a:1", "apus-peers 1\n1 a", "apus-peers 1\n1 a:1 b",
            "apus-peers 1\n1 a:70000", "apus-peers 2\n", "peers\n",
        ])
    func malformedPeersFileIsRejected(_ text: String) {
        #expect(throws: WireError.self) { try PeersFile.decode(Array(text.utf8)) }
    }

    @Test("The token table is bounded and evicts tokens a day after they expire")
    func tokenTableIsBounded() throws {
        var table = JoinTokenTable()
        for number in 0..<JoinTokenTable.tokensMax {
            try table.add(
                JoinTokenTable.Entry(
                    id: [UInt8(number)], memberKey: [], expiresAt: Sample.now + .seconds(number),
                    usesMax: 1), at: Sample.now)
        }
        let one = JoinTokenTable.Entry(
            id: [255], memberKey: [], expiresAt: Sample.now + .seconds(1), usesMax: 2)
        #expect(throws: JoinTokenTable.Rejection.full) {
            try table.add(one, at: Sample.now + .seconds(86_399))
        }
        try table.add(one, at: Sample.now + .seconds(86_400))
        #expect(table.entries.count == JoinTokenTable.tokensMax && table.entries.first?.id == [1])
        let (a, b, c) = (StoreID(high: 1, low: 1), StoreID(high: 1, low: 2), StoreID(high: 1, low: 3))
        #expect(try table.use([255], by: a, at: Sample.now))
        #expect(try !table.use([255], by: a, at: Sample.now))
        #expect(try table.use([255], by: b, at: Sample.now))
        #expect(throws: JoinTokenTable.Rejection.usedUp) { try table.use([255], by: c, at: Sample.now) }
        #expect(try !table.use([255], by: b, at: Sample.now))
        #expect(throws: JoinTokenTable.Rejection.expired) {
            try table.use([255], by: b, at: Sample.now + .seconds(1))
        }
        #expect(throws: JoinTokenTable.Rejection.unknown) { try table.use([0], by: c, at: Sample.now) }
    }
}
