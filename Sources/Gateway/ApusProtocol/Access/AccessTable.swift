import ApusBase

/// The access tokens that a node or cluster has issued and not revoked. `AccessGate` looks up the token of
/// each request here.
package struct AccessTable: Hashable, Sendable {
    package static let grantsMax = 4096
    static let formatVersion: UInt8 = 1

    /// The grants, sorted by digest for binary search.
    package private(set) var grants: [AccessGrant] = []

    package init() {}

    /// Returns the grant of the token with this digest.
    package subscript(digest: [UInt8]) -> AccessGrant? {
        let insertionIndex = insertionIndex(of: digest)
        return insertionIndex < grants.count && grants[insertionIndex].digest == digest
            ? grants[insertionIndex] : nil
    }

    /// Returns the index of the first grant whose digest is not less than `digest`.
    private func insertionIndex(of digest: [UInt8]) -> Int {
        grants.prefixCount { $0.digest.lexicographicallyPrecedes(digest) }
    }

    /// Adds a grant, or replaces the grant of the same token.
    /// - Returns: `false` if the table is full.
    @discardableResult
    package mutating func add(_ grant: AccessGrant) -> Bool {
        let insertionIndex = insertionIndex(of: grant.digest)
        if insertionIndex < grants.count, grants[insertionIndex].digest == grant.digest {
            grants[insertionIndex] = grant
            return true
        }
        guard grants.count < Self.grantsMax else { return false }
        grants.insert(grant, at: insertionIndex)
        return true
    }

    @discardableResult
    package mutating func remove(_ digest: [UInt8]) -> Bool {
        let insertionIndex = insertionIndex(of: digest)
        guard insertionIndex < grants.count, grants[insertionIndex].digest == digest else { return false }
        grants.remove(at: insertionIndex)
        return true
    }

    /// Returns the grants with this ID or, if there are none, with this name.
    package func findGrants(matching text: String) -> [AccessGrant] {
        let known = grants.filter { $0.id == text.lowercased() }
        return known.isEmpty ? grants.filter { !$0.name.isEmpty && $0.name.exact == text.exact } : known
    }

    /// Returns the grants that have expired by `now`.
    package func expiredGrants(at now: Timestamp) -> [AccessGrant] {
        grants.filter { !$0.isUnexpired(at: now) }
    }
}

extension AccessTable {
    /// Returns the contents of the token file: a version, the grants and a checksum.
    package func encoded() -> [UInt8] {
        var writer = ByteWriter(version: Self.formatVersion)
        encode(into: &writer)
        writer.fixed(CRC32C.checksum(writer.bytes))
        return writer.bytes
    }

    package static func decode(_ bytes: [UInt8]) throws(WireError) -> AccessTable {
        let what = "the access token file"
        let crcBytes = 4
        guard let version = bytes.first, bytes.count > crcBytes else { throw .truncated }
        guard version == formatVersion else {
            throw .version(what: what, found: UInt64(version), newest: UInt64(formatVersion))
        }
        var end = ByteReader(bytes[(bytes.count - crcBytes)...])
        guard try end.fixed() == CRC32C.checksum(Array(bytes.dropLast(crcBytes))) else {
            throw .checksum(what: what)
        }
        var reader = ByteReader(bytes[1..<(bytes.count - crcBytes)])
        let table = try AccessTable(from: &reader)
        try reader.finish()
        return table
    }

    package init(from reader: inout ByteReader) throws(WireError) {
        for _ in 0..<(try reader.count("tokens", limit: Self.grantsMax)) {
            let grant = try AccessGrant(from: &reader)
            if let last = grants.last, !last.digest.lexicographicallyPrecedes(grant.digest) {
                throw .invalid("access tokens are not in order")
            }
            grants.append(grant)
        }
    }

    package func encode(into writer: inout ByteWriter) {
        writer.varint(grants.count)
        for grant in grants { grant.encode(into: &writer) }
    }
}
