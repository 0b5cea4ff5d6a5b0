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

    package var isComplete: Bool { !lacksTokens && partitions.values.allSatisfy(\.losses.isEmpty) }

    /// Returns the possible losses and their times, then the partitions' conditions, and then the details.
    package func lines(listingStaleActors: Bool) -> [String] {
        var lines: [String] = summary
        lines += RecoveredPartition.Condition.allCases.flatMap(describe)
        for fate in PartitionLosses.Fate.allCases where fate != .stale || listingStaleActors {
            lines += partitions.values.flatMap { actorLines(fate, in: $0) }.sorted()
        }
        return lines + messageLosses + notes
    }

    private var summary: [String] {
        var lines: [String] = []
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
        guard lines.isEmpty else { return lines }
        guard messageLosses.isEmpty else { return ["messages between partitions may be lost or repeated"] }
        return ["no data was found to be lost"]
    }

    private static func lossStart(_ partition: RecoveredPartition) -> UInt64? {
        guard let time = partition.intactUntil?.time, time > 0 else { return nil }
        return time
    }

    private func describe(_ condition: RecoveredPartition.Condition) -> [String] {
        let selected = partitions.filter { $0.value.condition == condition }.sorted { $0.key < $1.key }
        var line: String = Self.label("\(condition)") + "\(selected.count) of \(partitions.count) partitions"
        if let newest = selected.map(\.value.end.time).max(), newest > 0 {
            line += ", newest record at \(Timeline.formattedSecond(newest))Z"
        }
        guard condition != .complete, !selected.isEmpty else { return [line] }
        let numbers: String = selected.map { String($0.key.rawValue) }.joined(separator: " ")
        return [line, Self.label("") + numbers]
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
