import ApusBase
import Foundation

/// Writes a new state store for one partition from all sources.
///
/// Each actor, and the set of partition-level items, comes from the best candidate of the `RecoveryPlan` in
/// which it is intact. A further source only adds candidates and records, so it never makes the result worse
/// (D300).
package struct PartitionRecovery {
    private static let unknownEndMargin: UInt64 = 1 << 40

    /// Whether to keep what is readable of damaged actors, even on pages that fail their checksum.
    package var keepsDoubtful: Bool = false
    /// Whether absent nodes may have continued without all sources, so that no log's end is proven (D303).
    package var mayBeOutdated: Bool = false
    private let partition: PartitionID
    private let target: String
    private var version: FormatVersion = .v1
    private var result: RecoveredPartition = RecoveredPartition()
    private var scratch: String { target + ".work" }

    /// Prepares to write the file `target`. An empty partition gets no file.
    package init(of partition: PartitionID, into target: String) {
        self.partition = partition
        self.target = target
    }

    /// - Parameters:
    ///   - sources: the sources, whose directories the caller has locked.
    ///   - isInSync: returns whether a source whose log ends in an epoch had all acknowledged records before
    ///     any damage.
    package mutating func run(
        from sources: [RecoverySource], isInSync: (RecoverySource, Epoch) -> Bool
    ) throws -> RecoveredPartition {
        try StoreFile.createDirectory(scratch, syncName: false)
        defer {
            try? FileManager.default.removeItem(atPath: scratch)
            try? StoreFile.remove(target + "-wal")
        }
        do {
            let copies: [PartitionCopy] = try openCopies(in: sources)
            let plan: RecoveryPlan = makePlan(copies, isInSync: isInSync)
            try replay(plan)
            result.divergentSources = plan.divergentSources()
            // A backup without a file proves that the partition was empty at some time.
            let wasEmpty: Bool = copies.contains { $0.source.kind == .backup && $0.store == nil }
            if result.intactUntil?.position == .zero, !wasEmpty { result.intactUntil = nil }
            return result
        } catch let error as SQLiteError {
            throw StoreError(error, what: target, path: target)
        }
    }

    private mutating func openCopies(in sources: [RecoverySource]) throws -> [PartitionCopy] {
        var copies: [PartitionCopy] = []
        for (index, source) in sources.enumerated() {
            do {
                copies += try source.copies(of: partition, scratch: "\(scratch)/source-\(index).db")
            } catch {
                // The operator can correct any other problem of a named directory, such as its permissions.
                guard source.kind == .keptCopy || Self.isDamage(error) else { throw error }
                result.warnings.append("ignored partition \(partition.rawValue) in \(source.path): \(error)")
            }
        }
        for copy in copies where copy.isMisplaced {
            result.warnings.append(
                "ignored \(copy.path), whose actors belong to another partition or deployment")
        }
        let versions: [FormatVersion?] = copies.flatMap {
            [$0.source.identity?.markedVersion, $0.store?.version]
        }
        version = versions.compactMap { $0 }.max() ?? .v1
        return copies
    }

    private static func isDamage(_ error: any Error) -> Bool {
        if case StoreError.damaged = error { return true }
        return error is WireError
    }

    private mutating func makePlan(
        _ copies: [PartitionCopy], isInSync: (RecoverySource, Epoch) -> Bool
    ) -> RecoveryPlan {
        let plan = RecoveryPlan(copies, isInSync: isInSync)
        var requestedEnd: LogEnd?
        for case (let copy, let end?) in zip(copies, plan.ends) {
            if result.sourceEnds[copy.source.path] == nil { result.sourceEnds[copy.source.path] = end }
            if copy.source.onlyPartition != nil, isInSync(copy.source, end.epoch) { requestedEnd = end }
        }
        // The salvage of a set-aside copy must not return the log that has superseded the copy.
        guard let requestedEnd else { return plan }
        let older = zip(copies, plan.ends).filter { !LogEnd.isOlder(requestedEnd, than: $1 ?? .empty) }
        return RecoveryPlan(older.map(\.0), isInSync: isInSync)
    }

    private mutating func replay(_ plan: RecoveryPlan) throws {
        for candidate in plan.candidates where candidate.reach.link == plan.head.link {
            let isExported: Bool = try export(candidate)
            guard isExported else { continue }
            recordUse(of: candidate)
            result.end = plan.head
            result.intactUntil = plan.head
            if isCurrent(plan) { return }
            result.losses.mayLackUnnamedActors = true
            for address in try RawStateStore(path: target).addresses().values {
                result.losses.actors[address] = .stale
            }
            return
        }
        try rebuild(plan)
    }

    private func isCurrent(_ plan: RecoveryPlan) -> Bool { plan.isHeadProven && !mayBeOutdated }

    private mutating func recordUse(of candidate: RecoveryPlan.Candidate) {
        guard let copy = candidate.copy, let store = copy.store else { return }
        result.usedSources.insert(copy.source.path)
        // A restore has just verified its files.
        if copy.source.kind != .backup, store.version != nil, !store.hasChecksums {
            result.warnings.append(
                "some state stores have no page checksums, so their values cannot be verified")
        }
    }

    // MARK: An intact state store

    /// Copies a whole file and applies its records, which is much faster than copying rows.
    /// - Returns: false if the file is not provably intact.
    private mutating func export(_ candidate: RecoveryPlan.Candidate) throws -> Bool {
        guard candidate.reach.position > .zero else { return true }
        let records: [SealedRecord] = candidate.unapplied.map {
            SealedRecord(partition: partition, position: $0.end.position, hash: $0.end.hash, bytes: $0.bytes)
        }
        do throws(StoreError) {
            if let copy = candidate.copy {
                guard let store = copy.store, store.end != nil, store.hasChecksums else { return false }
                try copy.openVerifiedCopy(at: target).checkpoint(emptying: true)
            } else {
                let empty: [UInt8] = try StateFile.template(
                    scratch: target, hasChecksums: version >= .v6)
                try StoreFile.replace(target, with: empty, syncName: false)
            }
            try StagedBackup.replay(records, into: target, version: version)
            return true
        } catch {
            guard case .damaged(_, let detail) = error else { throw error }
            result.warnings.append("\(candidate.copy?.path ?? "the journal") is damaged (\(detail))")
            for suffix in ["", "-wal"] { try StoreFile.remove(target + suffix) }
            return false
        }
    }

    // MARK: Damaged state stores

    /// Starts from the best candidate, and fills its gaps from the others in their order.
    private mutating func rebuild(_ plan: RecoveryPlan) throws {
        let best: RecoveryPlan.Candidate = plan.candidates[0]
        var salvage = try PartitionSalvage(best, log: plan.log, version: version, path: target)
        recordUse(of: best)
        result.intactUntil = best.reach
        let equals: [RecoveryPlan.Candidate] = plan.candidates.filter { $0.reach.link == best.reach.link }
        for candidate in equals.dropFirst() where salvage.hasGaps {
            try fill(&salvage, from: candidate, as: .exact, plan)
        }
        result.isConsistent = !salvage.hasGaps && plan.log.end <= best.reach.position
        for candidate in equals where keepsDoubtful && salvage.hasGaps && candidate.copy?.isMisplaced == false
        {
            try fill(&salvage, from: candidate, as: .doubtful, plan)
        }
        for candidate in plan.candidates where salvage.hasGaps && candidate.reach.link != best.reach.link {
            try fill(&salvage, from: candidate, as: .older, plan)
            result.intactUntil = candidate.reach
        }
        result.end = plan.log.end > best.reach.position ? plan.log.lastRecord ?? best.reach : best.reach
        result.losses = salvage.losses(isCurrent: isCurrent(plan) && best.reach.link == plan.head.link)
        try salvage.wakeAffectedRuns()
        try salvage.finish(at: newEnd(plan, lastID: salvage.lastID))
    }

    private mutating func fill(
        _ salvage: inout PartitionSalvage, from candidate: RecoveryPlan.Candidate,
        as quality: PartitionSalvage.Quality,
        _ plan: RecoveryPlan
    ) throws {
        let path: String = scratch + "/\(UUID().uuidString).db"
        defer { for suffix in ["", "-wal"] { try? StoreFile.remove(path + suffix) } }
        let other = try PartitionSalvage(
            candidate, log: plan.log, version: version, path: path, keepsDoubtful: quality == .doubtful)
        try other.finish(at: candidate.reach)
        try salvage.fill(from: other, as: quality)
        recordUse(of: candidate)
    }

    /// Returns an end from which the partition reuses no known actor ID.
    private func newEnd(_ plan: RecoveryPlan, lastID: ActorID) -> LogEnd {
        var end: LogEnd = plan.head
        end.position = max(end.position, LogPosition(rawValue: lastID.rawValue))
        // The true end is unknown, and the idempotency keys of steps contain the IDs of deleted actors too.
        if plan.isHeadUnknown { end.position.rawValue += Self.unknownEndMargin }
        // A later recovery must not take this file for the state at `head`.
        if !result.isConsistent || result.end.link != plan.head.link { end.hash = ~end.hash }
        return end
    }
}
