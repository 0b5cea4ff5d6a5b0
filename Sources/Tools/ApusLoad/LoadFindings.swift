/// The violations that a load test found.
package struct LoadFindings: Hashable, Sendable {
    /// The number of findings whose text is kept. All findings are counted.
    package static let findingsMax = 10

    /// The number of acknowledged operations whose effect is missing.
    package private(set) var lost = 0
    /// The number of operations that took effect more often than requested.
    package private(set) var doubled = 0
    /// The number of timers that fired before they were due.
    package private(set) var early = 0
    /// The number of linearizability violations: responses that did not reflect a change that was
    /// acknowledged before their request.
    package private(set) var contradictions = 0
    /// The number of operations that could not be verified because their run did not complete.
    package private(set) var undecided = 0
    package private(set) var findings: [String] = []

    package init() {}

    package var isLinearizable: Bool { contradictions == 0 }
    package var isClean: Bool { lost == 0 && doubled == 0 && early == 0 && contradictions == 0 }

    mutating func recordLost(_ finding: String) {
        lost += 1
        storeMessage("lost: " + finding)
    }

    mutating func recordDuplicate(_ finding: String) {
        doubled += 1
        storeMessage("doubled: " + finding)
    }

    mutating func recordEarly(_ finding: String) {
        early += 1
        storeMessage("early: " + finding)
    }

    mutating func recordNonlinearizable(_ finding: String) {
        contradictions += 1
        storeMessage("not linearizable: " + finding)
    }

    mutating func recordUndecided(_ finding: String) {
        undecided += 1
        storeMessage("undecided: " + finding)
    }

    private mutating func storeMessage(_ finding: String) {
        if findings.count < Self.findingsMax { findings.append(finding) }
    }
}
