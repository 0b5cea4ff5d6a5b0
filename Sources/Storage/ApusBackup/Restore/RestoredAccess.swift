import ApusProtocol
import ApusTransport

/// The access tokens of a restore point, without those that the folder's later backups have revoked (D313).
///
/// The newest table alone is not used, because it can have a token that an intruder has created.
struct RestoredAccess {
    /// The tokens, or nil if the backup has no table and the folder has no revocation.
    var table: AccessTable?
    var warnings: [String] = []
}

extension RestorePoint {
    /// A backup of the cluster: an on-demand backup, or a whole continuous one.
    private struct Witness {
        var writer: String
        var period: ClosedRange<UInt64>
        /// The tokens at the end of the period, if the backup has a readable table.
        var tokens: AccessTable?
    }

    private static let secondMicros: UInt64 = 1_000_000

    private var time: UInt64 { continuousBackup?.time ?? Self.parseTime(name) ?? 0 }

    /// Decides which tokens a restore of this point keeps. Damage to another backup only causes a warning.
    func restoredAccess() async throws(OperatorFailure) -> RestoredAccess {
        var access = RestoredAccess(table: try manifest.accessTable())
        let (witnesses, unreadable) = try await witnesses()
        access.warnings = unreadable.map {
            "cannot read \($0), so tokens that it has revoked may be valid again"
        }
        let later: [AccessTable] = laterTables(among: witnesses)
        let original: AccessTable = access.table ?? AccessTable()
        let common: AccessTable = AccessSource.commonTokens(of: [original] + later)
        guard common != original else { return access }
        access.table = common
        if let omitted = AccessSource.names(of: original.grants, missingFrom: common) {
            access.warnings.append(
                "these access tokens are omitted, because a later backup lacks them: \(omitted)")
        }
        return access
    }

    /// Returns the tables of this deployment's later backups, and of its successors' backups.
    ///
    /// A successor began after the deployment's last backup. Any other timeline ran beside the deployment, so
    /// its revocations concern only itself.
    private func laterTables(among witnesses: [Witness]) -> [AccessTable] {
        let writer: String = timeline ?? manifest.cluster
        let byWriter: [String: [Witness]] = Dictionary(grouping: witnesses, by: \.writer)
        let end: UInt64 = byWriter[writer]?.map(\.period.upperBound).max() ?? time
        var tables: [AccessTable] = []
        for (other, backups) in byWriter {
            // The name of an on-demand backup omits the fraction of its second.
            let isSuccessor: Bool = backups.allSatisfy { $0.period.lowerBound + Self.secondMicros > end }
            guard other == writer || isSuccessor else { continue }
            let later: [Witness] = backups.filter { other != writer || $0.period.upperBound > time }
            tables += later.compactMap(\.tokens)
        }
        return tables
    }

    /// Returns the backups of this cluster, and the names of the unreadable ones that may be later.
    private func witnesses() async throws(OperatorFailure) -> (all: [Witness], unreadable: [String]) {
        var all: [Witness] = []
        var unreadable: [String] = []
        for entry in try await folder.backups() {
            guard let time = Self.parseTime(entry.name) else { continue }
            do {
                let other: BackupManifest = try entry.manifest.get()
                guard other.cluster == manifest.cluster else { continue }
                let tokens: AccessTable? = try other.accessTable()
                all.append(Witness(writer: other.writer, period: time...time, tokens: tokens))
            } catch {
                if time > self.time { unreadable.append("backup \(entry.name)") }
            }
        }
        for timeline in try await Timeline.all(in: folder.store) where timeline.cluster == manifest.cluster {
            do {
                let catalog: Catalog = try await catalog(of: timeline)
                let end: UInt64 = max(catalog.startedAt, catalog.lastUpload)
                let tokens: AccessTable? = try catalog.metadata(at: .max)?.manifest.accessTable()
                all.append(
                    Witness(writer: timeline.name, period: catalog.startedAt...end, tokens: tokens))
            } catch {
                unreadable.append("the continuous backup \(timeline.name)")
            }
        }
        return (all, unreadable)
    }

    private func catalog(of timeline: Timeline) async throws -> Catalog {
        if let own = continuousBackup?.catalog, own.timeline.name == timeline.name { return own }
        return try await Catalog(timeline)
    }
}
