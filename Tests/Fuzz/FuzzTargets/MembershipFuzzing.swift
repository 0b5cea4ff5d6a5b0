import ApusBase
import ApusClusterCore
import ApusProtocol

@testable import ApusMesh

/// Fuzz targets for membership files and join messages.
extension FuzzTarget {
    package static let membershipFile = FuzzTarget("MembershipFile", corpus: [1, 256].compactMap(membership))
    {
        bytes in
        checkVariants(of: bytes) { form in
            guard let record = try? MembershipFile.decode(form) else { return nil }
            return MembershipFile.encode(record) == form ? nil : "a membership has a second form"
        }
    }

    package static let peersFile = FuzzTarget(
        "PeersFile", corpus: [PeersFile.encode([]), PeersFile.encode(peers)]
    ) { bytes in
        guard let peers = try? PeersFile.decode(bytes) else { return nil }
        let again = try? PeersFile.decode(PeersFile.encode(peers))
        return again == peers ? nil : "the peers changed on their way: \(peers)"
    }

    package static let secretText = FuzzTarget(
        "SecretText", corpus: [Array("\u{FEFF} secret\r\n".utf8), [0xFF, 0xFE, 0x61, 0, 0x62, 0, 0x0A, 0]]
    ) { bytes in
        guard let secret = SecretText.decode(bytes) else { return nil }
        let isTrimmed = SecretText.trimmed(secret).utf8.elementsEqual(secret.utf8)
        return isTrimmed ? nil : "a secret has kept its padding: \(Array(secret.utf8))"
    }

    package static let tokenTable = FuzzTarget("TokenBook", corpus: [JoinTokenTable().encoded(), tokens]) {
        bytes in
        // Try the input both unchanged and with a corrected checksum.
        let sealed = bytes.dropLast(4)
        var writer = ByteWriter()
        writer.raw(sealed)
        writer.fixed(CRC32C.checksum(Array(sealed)))
        for form in [bytes, writer.bytes] {
            guard let table = try? JoinTokenTable.decode(form) else { continue }
            guard (try? JoinTokenTable.decode(table.encoded())) == table else {
                return "tokens changed: \(table)"
            }
        }
        return nil
    }

    package static let joinDetails = FuzzTarget("JoinDetails", corpus: details) { bytes in
        if let details = try? JoinDetails.decode(bytes),
            (try? JoinDetails.decode(details.encoded())) != details
        {
            return "the details of a request changed: \(details)"
        }
        if let details = try? AdmissionDetails.decode(bytes),
            (try? AdmissionDetails.decode(details.encoded())) != details
        {
            return "the details of an answer changed: \(details)"
        }
        return nil
    }

    private static func membership(_ partitions: Int) -> [UInt8]? {
        constants(partitions).map { constants in
            MembershipFile.encode(
                MembershipRecord(
                    origin: partitions == 1 ? .founded : .joined, constants: constants,
                    node: NodeID(rawValue: 3), store: StoreID(high: 5, low: 6)))
        }
    }

    private static func constants(_ partitions: Int) -> ClusterConstants? {
        HashRing(partitionCount: partitions, seed: (1, .max)).map { ring in
            ClusterConstants(
                cluster: ClusterID(high: 3, low: 4), ring: ring, formats: FormatVersions(journal: 1, map: 1))
        }
    }

    /// Runs `check` on the input, and again after replacing its last line with a valid checksum line.
    private static func checkVariants(of bytes: [UInt8], _ check: ([UInt8]) -> String?) -> String? {
        var lines = bytes.split(separator: UInt8(ascii: "\n"), omittingEmptySubsequences: false)
        if let complaint = check(bytes) { return complaint }
        guard lines.count > 2 else { return nil }
        let covered = Array(lines.dropLast(2).joined(separator: [UInt8(ascii: "\n")]))
        lines[lines.count - 2] = Array("crc32c \(CRC32C.checksum(covered + [UInt8(ascii: "\n")]))".utf8)[...]
        return check(Array(lines.joined(separator: [UInt8(ascii: "\n")])))
    }

    private static let peers = [
        Peer(node: NodeID(rawValue: 1), address: MeshAddress(host: "node.example", port: 7430)),
        Peer(node: NodeID(rawValue: .max), address: MeshAddress(host: "fe80::1", port: 1)),
    ]

    private static let tokens: [UInt8] = {
        var table = JoinTokenTable()
        var entry = JoinTokenTable.Entry(
            id: [1, 2, 3], memberKey: [4, 5], expiresAt: Timestamp(rawValue: .max), usesMax: 64)
        entry.stores = [StoreID(high: 1, low: 2), StoreID(high: 3, low: 4)]
        try? table.add(entry, at: Timestamp(rawValue: 0))
        return table.encoded()
    }()

    private static let details: [[UInt8]] =
        [
            JoinDetails(
                store: StoreID(high: 1, low: 2),
                profile: NodeProfile(meshAddress: "a:1", clientAddress: "b:2", zone: "z", weight: 1000),
                formats: FormatVersions(journal: 1, map: 1)
            ).encoded(),
            JoinDetails(
                store: StoreID(high: 1, low: 2),
                profile: NodeProfile(meshAddress: "a:1", clientAddress: "b:2"),
                formats: FormatVersions(.v10), share: RestoreShare(plan: 7, number: 2, count: 3),
                firstEra: MessageEra(ofNumber: 1 << 50)
            ).encoded(),
        ] + [1, 256].compactMap { constants($0)?.encodedAdmission }
}

extension ClusterConstants {
    fileprivate var encodedAdmission: [UInt8] {
        AdmissionDetails(
            constants: self,
            peers: [Peer(node: NodeID(rawValue: 1), address: MeshAddress(host: "a", port: 1))]
        ).encoded()
    }
}
