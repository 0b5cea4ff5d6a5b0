import ApusBase
import ApusStorage
import Foundation

/// The findings of a salvage, for the operator.
package struct SalvageReport: Sendable {
    package let partitionCount: Int
    package var losses: [PartitionID: PartitionLosses] = [:]
    package var warnings: [String] = []
    var lacksTokens: Bool = false

    package init(partitionCount: Int) { self.partitionCount = partitionCount }

    package var isComplete: Bool { !lacksTokens && losses.values.allSatisfy(\.isEmpty) }

    /// One line for each affected actor, followed by the losses that belong to no known actor.
    package var lines: [String] {
        var lines: [String] = []
        for fate in PartitionLosses.Fate.allCases {
            let addresses = losses.values.flatMap { $0.actors.filter { $0.value == fate }.keys }
            let label: String = fate.rawValue.padding(toLength: 10, withPad: " ", startingAt: 0)
            lines += addresses.map { "\(label)\($0)" }.sorted()
        }
        if let partitions = phrase(where: \.mayLackUnnamedActors) {
            lines.append("actors whose names are unreadable may be missing from \(partitions)")
        }
        if let partitions = phrase(where: \.lacksPartitionItems) {
            lines.append(
                """
                messages and calls in transit may be lost or repeated, and the state of limits is reset, in \
                \(partitions)
                """)
        }
        if lacksTokens {
            lines.append("the access tokens are damaged; create the tokens and revocations again")
        }
        return lines
    }

    private func phrase(where isAffected: (PartitionLosses) -> Bool) -> String? {
        let numbers: [Int] = losses.filter { isAffected($0.value) }.map { Int($0.key.rawValue) }
        return numbers.isEmpty ? nil : RestoreReport.phrase(numbers)
    }
}
