/// The violations that a load test found.
package struct LoadFindings: Hashable, Sendable {
    /// The maximum number of messages in `findings`. Further violations are only counted.
    package static let findingsMax = 10

    /// The number of acknowledged operations whose effect is missing.
    package private(set) var lostCount = 0
    /// The number of operations that took effect more often than requested.
    package private(set) var duplicateCount = 0
    /// The number of timers that fired before they were due.
    package private(set) var earlyCount = 0
    /// The number of linearizability violations: responses that did not reflect a change that was
    /// acknowledged before their request.
    package private(set) var nonlinearizableCount = 0
    /// The number of operations that could not be verified because their run did not complete.
    package private(set) var undecidedCount = 0
    package private(set) var findings: [String] = []

    package var isLinearizable: Bool { nonlinearizableCount == 0 }
    package var isClean: Bool {
        lostCount == 0 && duplicateCount == 0 && earlyCount == 0 && nonlinearizableCount == 0
    }

    mutating func recordLost(_ finding: String) { record(\.lostCount, "lost: " + finding) }
    mutating func recordDuplicate(_ finding: String) { record(\.duplicateCount, "doubled: " + finding) }
    mutating func recordMismatch(_ finding: String, isLoss: Bool) {
        if isLoss { recordLost(finding) } else { recordDuplicate(finding) }
    }
    mutating func recordEarly(_ finding: String) { record(\.earlyCount, "early: " + finding) }
    mutating func recordUndecided(_ finding: String) { record(\.undecidedCount, "undecided: " + finding) }

    mutating func recordNonlinearizable(_ finding: String) {
        record(\.nonlinearizableCount, "not linearizable: " + finding)
    }

    private mutating func record(_ count: WritableKeyPath<Self, Int>, _ finding: String) {
        self[keyPath: count] += 1
        if findings.count < Self.findingsMax { findings.append(finding) }
    }
}
