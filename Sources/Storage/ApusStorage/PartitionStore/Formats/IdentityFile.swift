import ApusBase

/// Encodes and decodes the `identity` file. Each line has a name and a value. The last line is the CRC-32C of
/// the preceding lines.
///
/// Version 1 is a single node. Version 2 is a cluster member, which a version 1 program must not open because
/// it would increment the incarnation itself. From version 3, the number is the directory's format version,
/// and the role has its own line.
package enum IdentityFile {
    static let newestVersion = Int(FormatVersion.current.rawValue)
    static let errorSubject = "the identity file"

    package static func encode(_ identity: StoreIdentity) -> [UInt8] {
        let seed = StoreID(high: identity.ring.seed.0, low: identity.ring.seed.1)
        var text = """
            apus-store \(identity.markedVersion.map { Int($0.rawValue) } ?? version(of: identity.role))
            cluster \(identity.cluster)
            node \(identity.node.rawValue)
            store \(identity.store)
            incarnation \(identity.incarnation.rawValue)
            partitions \(identity.ring.partitionCount)
            seed \(seed)

            """
        if identity.markedVersion != nil { text += roleLine(identity.role) + "\n" }
        let crc = CRC32C.checksum(Array(text.utf8))
        return Array((text + "crc32c \(crc)\n").utf8)
    }

    private static func version(of role: StoreIdentity.Role) -> Int {
        switch role {
        case .alone: 1
        case .member: 2
        }
    }

    private static func roleLine(_ role: StoreIdentity.Role) -> String {
        role == .member ? "role member" : "role single"
    }

    package static func decode(_ bytes: [UInt8]) throws(StoreError) -> StoreIdentity {
        guard let text = String(validating: bytes, as: UTF8.self) else {
            throw corruptionError("it is not text")
        }
        let lines = text.split(separator: "\n", omittingEmptySubsequences: false).map(String.init)
        guard let first = lines.first, first.hasPrefix("apus-store "),
            let found = Int(first.dropFirst("apus-store ".count))
        else { throw corruptionError("the first line is missing") }
        guard found <= newestVersion else {
            throw .newerFormat(what: errorSubject, found: found, newest: newestVersion)
        }
        let isMarked = found >= FormatVersion.v3.rawValue
        let count = isMarked ? 9 : 8
        guard lines.count == count + 1, lines[count].isEmpty else {
            throw corruptionError("it does not have \(count) lines")
        }
        let covered = lines[0..<count - 1].joined(separator: "\n") + "\n"
        guard lines[count - 1] == "crc32c \(CRC32C.checksum(Array(covered.utf8)))" else {
            throw corruptionError("the checksum does not match")
        }
        func value(_ line: Int, _ name: String) -> String? {
            lines[line].hasPrefix(name + " ") ? String(lines[line].dropFirst(name.utf8.count + 1)) : nil
        }
        guard let cluster = value(1, "cluster").flatMap({ ClusterID($0) }),
            let node = value(2, "node").flatMap({ UInt64($0) }),
            let store = value(3, "store").flatMap({ StoreID($0) }),
            let incarnation = value(4, "incarnation").flatMap({ UInt32($0) }),
            let partitions = value(5, "partitions").flatMap({ Int($0) }),
            let seed = value(6, "seed").flatMap({ StoreID($0) }),
            let ring = HashRing(partitionCount: partitions, seed: (seed.high, seed.low))
        else { throw corruptionError("a line cannot be parsed") }
        let isMember = isMarked ? lines[7] == roleLine(.member) : found == version(of: .member)
        var identity = StoreIdentity(
            isMember ? .member : .alone, cluster: cluster, node: NodeID(rawValue: node),
            store: store,
            incarnation: Incarnation(rawValue: incarnation), ring: ring)
        if isMarked { identity.markedVersion = FormatVersion(rawValue: UInt8(found)) }
        // Reject non-canonical numbers, such as "+7".
        guard encode(identity) == bytes else { throw corruptionError("a line is not in canonical form") }
        return identity
    }

    private static func corruptionError(_ detail: String) -> StoreError {
        .damaged(what: errorSubject, detail: detail)
    }
}
