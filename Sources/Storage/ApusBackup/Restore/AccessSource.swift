import ApusProtocol
import ApusStorage

/// The access tokens of one source of a recovery: the surviving nodes, or a restored backup (D70).
package struct AccessSource: Sendable {
    var name: String
    var table: AccessTable
    /// The version of the partition map from which the tokens were read, if it is known.
    var mapVersion: UInt64?
    /// The time of the source's newest record.
    var time: UInt64

    /// Describes the surviving nodes, or the restored backup in `directory`.
    package init(directory: String?, tokens: [UInt8], mapVersion: UInt64?, time: UInt64) throws {
        let stored = try directory.flatMap { try StoreFile.read(Self.versionFile(in: $0)) }
        name = directory ?? "the surviving nodes"
        table = try AccessTable.decode(tokens)
        self.time = time
        self.mapVersion = mapVersion ?? stored.flatMap { UInt64(String(decoding: $0, as: UTF8.self)) }
    }

    /// The file in which a restore stores the map version of its tokens.
    static func versionFile(in directory: String) -> String { directory + "/restore/map-version" }

    /// Map versions start again in each timeline, so they count only if the records do not contradict them.
    private func isNewer(than other: AccessSource) -> Bool {
        guard let mapVersion, let version = other.mapVersion else { return time > other.time }
        return mapVersion > version && time >= other.time
    }

    /// Chooses the tokens of the newest source. If no source is clearly the newest, keeps only the tokens
    /// that all sources allow, and every revocation of a JWT subject.
    /// - Returns: The tokens, or nil without sources, and a finding for the operator if sources differ.
    package static func newestTokens(of sources: [AccessSource]) -> (table: AccessTable?, findings: [String])
    {
        let sourcesDiffer = Set(sources.map(\.table)).count > 1
        guard sourcesDiffer else { return (sources.first?.table, []) }
        let newest = sources.first { candidate in
            sources.allSatisfy { $0.table == candidate.table || candidate.isNewer(than: $0) }
        }
        let grants = sources.flatMap(\.table.grants)
        let table = newest?.table ?? commonTokens(of: sources.map(\.table))
        var finding: String
        if let newest {
            finding = "access tokens are taken from the newest source, \(newest.name)"
        } else {
            finding =
                "no source is clearly the newest, so only the access tokens that all sources have are kept"
        }
        if let omitted = names(of: grants, missingFrom: table) { finding += "; omitted: " + omitted }
        return (table, [finding])
    }

    /// Lists the grants that `table` lacks, or returns nil if it has all.
    static func names(of grants: [AccessGrant], missingFrom table: AccessTable) -> String? {
        let omitted: [AccessGrant] = grants.filter { table[$0.digest] == nil }
        let names: Set<String> = Set(omitted.map { $0.name.isEmpty ? $0.id : $0.name })
        return names.isEmpty ? nil : names.sorted().joined(separator: ", ")
    }

    /// Returns the tokens that all tables have, and each JWT subject's latest revocation in any table.
    static func commonTokens(of tables: [AccessTable]) -> AccessTable {
        var common = AccessTable()
        for token in tables.first?.grants ?? [] where !token.scopes.isEmpty {
            if tables.allSatisfy({ $0[token.digest] != nil }) { common.add(token) }
        }
        // If the table becomes full, the oldest revocations are dropped, which are the first to expire.
        let revocations: [AccessGrant] = Set(tables).flatMap(\.grants).filter(\.scopes.isEmpty)
        for revocation in revocations.sorted(by: { $0.createdAt > $1.createdAt }) {
            if common[revocation.digest] == nil { common.add(revocation) }
        }
        return common
    }
}
