/// One node's part of a restore that is divided among the nodes of a new cluster.
package struct RestoreShare: Hashable, Sendable, CustomStringConvertible {
    package static let countRange: ClosedRange<Int> = 2...4_096

    /// The digest of the plan. Only the shares of one plan are consistent with each other.
    package let plan: UInt64
    /// The share's number, from 1 to `count`.
    package let number: Int
    package let count: Int

    package init?(plan: UInt64, number: Int, count: Int) {
        guard Self.countRange.contains(count), (1...count).contains(number) else { return nil }
        self.plan = plan
        self.number = number
        self.count = count
    }

    /// The plan's digest as operators see it.
    package var planName: String { String(plan, radix: 16) }
    package var description: String { "share \(number) of \(count) of the restore plan \(planName)" }

    /// Returns the numbers of the share's partitions. Stored shares depend on this rule.
    package func partitions(among partitionCount: Int) -> [Int] {
        Array(stride(from: number - 1, to: partitionCount, by: count))
    }
}
