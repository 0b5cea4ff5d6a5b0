/// Counts the operations that workflow code calls after its execution has ended. Code that catches every
/// error would otherwise retry them endlessly.
struct LateCalls {
    private static let countMax: Int = 16
    private var count: Int = 0

    /// Counts a call, unless the limit is reached. Returns whether the call was counted.
    mutating func addWithinLimit() -> Bool {
        guard count < Self.countMax else { return false }
        count += 1
        return true
    }

    /// Counts a call, and returns by how many calls the limit is exceeded. Each branch has one extra call,
    /// with which it learns that it is closed.
    mutating func add(branchCount: Int) -> Int {
        count += 1
        return count - Self.countMax - branchCount
    }

    /// Discounts the extra call of a branch that has returned.
    mutating func branchEnded() { count = max(0, count - 1) }
}
