import ApusBase
import ApusStorage
import Foundation

/// The findings of a salvage or a cluster's recovery, for the operator.
package struct RecoveryReport: Sendable {
    package var warnings: [String]
    package var partitions: [PartitionID: RecoveredPartition] = [:]
    /// Findings that are not losses.
    package var notes: [String] = []
    /// The partition of a salvaged set-aside copy, if the other partitions are empty.
    var onlyPartition: PartitionID?
    var messageLosses: [String] = []
    var lacksTokens: Bool = false
    /// Possible losses that the sources neither prove nor rule out.
    package var doubts: [String] = []
    /// The partitions that must not be listed as complete.
    var unproven: Set<PartitionID> = []
    /// Changes that a source has, but the result may lack.
    private(set) var omissions: [String] = []

    /// Whether the result can be written without `--accept-data-loss`. Omissions and doubts need no consent,
    /// because they also occur if no acknowledged change is lost.
    package var isComplete: Bool { !lacksTokens && partitions.values.allSatisfy(\.losses.isEmpty) }

    /// Returns the possible losses and their times, then the partitions' conditions, and then the details.
    package func lines(listingStaleActors: Bool) -> [String] {
        var lines: [String] = summary
        lines += conditionLines
        for fate in PartitionLosses.Fate.allCases where fate != .stale || listingStaleActors {
            lines += partitions.values.flatMap { actorLines(fate, in: $0) }.sorted()
        }
        return lines + messageLosses + notes
    }

    /// Records the changes in `sources` that the recovered partitions may lack (D302).
    mutating func addOmissions(from sources: [RecoverySource]) {
        for source in sources {
            guard let names = phrase(where: { $0.divergentSources.contains(source.path) }) else { continue }
            if source.kind == .backup { addMixture(with: source) }
            let command: String = source.onlyPartition == nil ? "apus cluster recover" : "apus salvage"
            omissions.append(
                """
                the result omits changes to \(names) in \(source.path), which may have been acknowledged; \
                keep that directory, and pass it alone to `\(command) --hold` to read them
                """)
        }
        unproven.formUnion(partitions.filter { !$0.value.divergentSources.isEmpty }.keys)
        for node in sources where node.kind == .directory {
            do {
                try addKeptChanges(of: node)
            } catch {
                omissions.append("the result may omit changes in \(node.path); keep that directory: \(error)")
                unproven.formUnion(partitions.keys)
            }
        }
    }

    /// A backup has only committed changes, so one that contradicts another source is from another history.
    private mutating func addMixture(with backup: RecoverySource) {
        guard let names = phrase(where: { $0.usedSources.contains(backup.path) }) else { return }
        omissions.append(
            """
            the result mixes two histories, because \(backup.path) contradicts the other sources but was \
            used for \(names); changes that an earlier restore discarded can return there; to avoid that, \
            restore the backup with the --cluster and --at of that restore, and repeat the recovery
            """)
    }

    private mutating func addKeptChanges(of node: RecoverySource) throws {
        // The contents of an unused copy can differ even if its log does not.
        let covered: Set<String> = Set(
            partitions.values.flatMap { $0.usedSources.union($0.divergentSources) })
        let copies: [String] = try node.setAsideFolders().filter { !covered.contains($0) }
        for copy in copies {
            omissions.append(
                "the result may omit changes in \(copy); keep it, and read it with `apus salvage --hold`")
        }
        let tails: [String] = try node.tailPaths()
        if !tails.isEmpty {
            omissions.append(
                """
                the result may omit the changes in \(node.path)/uncertain; keep and check those files if a \
                disk was restored or a promotion was forced
                """)
        }
        unproven.formUnion((copies + tails).compactMap(OldCopies.partition(ofCopy:)))
    }

    var summary: [String] {
        var lines: [String] = omissions
        let dated = partitions.values.filter { $0.condition == .stale }.compactMap(Self.lossStart)
        if let earliest = dated.min() {
            let count: String = "\(dated.count) of \(partitions.count) partitions"
            lines.append("changes after \(Timeline.formattedTime(earliest)) may be lost, in \(count)")
        }
        if let missing = phrase(where: { $0.condition == .missing && $0.end.position > .zero }) {
            lines.append("changes of any age may be lost in \(missing), for lack of an intact copy")
        }
        if let empty = phrase(where: { $0.condition == .missing && $0.end.position == .zero }) {
            lines.append("no source has data of \(empty); any actors there are lost")
        }
        if let new = phrase(where: { $0.condition == .stale && Self.lossStart($0) == nil }) {
            lines.append("changes after the backup may be lost in \(new), where the backup has no data")
        }
        if let unnamed = phrase(where: { $0.losses.mayLackUnnamedActors && !$0.isConsistent }) {
            lines.append("actors whose names are unreadable may be missing from \(unnamed)")
        }
        if let items = phrase(where: \.losses.lacksPartitionItems) {
            lines.append(
                """
                messages and calls in transit may be lost or repeated, and the state of limits is outdated \
                or reset, in \(items)
                """)
        }
        if lacksTokens {
            lines.append("the access tokens are damaged; create the tokens and revocations again")
        }
        if isComplete, !messageLosses.isEmpty {
            lines.append("messages between partitions may be lost or repeated")
        }
        lines += doubts
        return lines.isEmpty ? ["no data was found to be lost"] : lines
    }

    private static func lossStart(_ partition: RecoveredPartition) -> UInt64? {
        guard let time = partition.intactUntil?.time, time > 0 else { return nil }
        return time
    }

    private var conditionLines: [String] {
        let intact: [PartitionID: RecoveredPartition] = partitions.filter { $0.value.condition == .complete }
        let doubted: [PartitionID: RecoveredPartition] = intact.filter { unproven.contains($0.key) }
        var lines: [String] = [countLine("complete", intact.filter { !unproven.contains($0.key) })]
        if !doubted.isEmpty { lines += describe("unproven", doubted) }
        lines += describe("stale", partitions.filter { $0.value.condition == .stale })
        return lines + describe("missing", partitions.filter { $0.value.condition == .missing })
    }

    private func countLine(_ name: String, _ selected: [PartitionID: RecoveredPartition]) -> String {
        let line: String = Self.label(name) + "\(selected.count) of \(partitions.count) partitions"
        guard let newest = selected.values.map(\.end.time).max(), newest > 0 else { return line }
        return line + ", newest record at \(Timeline.formattedSecond(newest))Z"
    }

    private func describe(_ name: String, _ selected: [PartitionID: RecoveredPartition]) -> [String] {
        guard !selected.isEmpty else { return [countLine(name, selected)] }
        let numbers: String = RestoreReport.phrase(selected.keys.map { Int($0.rawValue) })
        return [countLine(name, selected), Self.label("") + numbers]
    }

    private func actorLines(_ fate: PartitionLosses.Fate, in partition: RecoveredPartition) -> [String] {
        var suffix: String = ""
        if fate == .stale || fate == .restored, let time = Self.lossStart(partition) {
            suffix = "  (may lack changes after \(Timeline.formattedTime(time)))"
        }
        let addresses = partition.losses.actors.filter { $0.value == fate }.keys
        return addresses.map { "\(Self.label(fate.rawValue))\($0)\(suffix)" }
    }

    private static func label(_ text: String) -> String {
        text.padding(toLength: 10, withPad: " ", startingAt: 0)
    }

    func phrase(where isAffected: (RecoveredPartition) -> Bool) -> String? {
        let numbers: [Int] = partitions.filter { isAffected($0.value) }.map { Int($0.key.rawValue) }
        return numbers.isEmpty ? nil : RestoreReport.phrase(numbers)
    }
}
