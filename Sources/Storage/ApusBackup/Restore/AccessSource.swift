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
        let table = newest?.table ?? commonTokens(of: sources)
        var finding: String
        if let newest {
            finding = "access tokens are taken from the newest source, \(newest.name)"
        } else {
            finding =
                "no source is clearly the newest, so only the access tokens that all sources have are kept"
        }
        let omitted = grants.filter { table[$0.digest] == nil }
        if !omitted.isEmpty {
            let names = Set(omitted.map { $0.name.isEmpty ? $0.id : $0.name })
            finding += "; omitted: " + names.sorted().joined(separator: ", ")
        }
        return (table, [finding])
    }

    /// Returns the tokens that all sources have, and the revocations that any source has.
    private static func commonTokens(of sources: [AccessSource]) -> AccessTable {
        var table = AccessTable()
        for grant in sources.flatMap(\.table.grants).sorted(by: { $0.createdAt < $1.createdAt }) {
            let isRevocation = grant.scopes.isEmpty
            let isInAllSources = sources.allSatisfy { $0.table[grant.digest] != nil }
            if isRevocation || isInAllSources { table.add(grant) }
        }
        return table
    }
}
