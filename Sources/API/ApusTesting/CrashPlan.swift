import Synchronization

/// After how many records the nodes of a test crash for the first time.
final class CrashPlan: Sendable {
    /// What the running test is to suffer.
    @TaskLocal static var current: CrashPlan?

    let records: Int
    private let reached = Atomic<Bool>(false)

    init(records: Int) { self.records = records }

    /// Whether a node has had so many records.
    var isReached: Bool { reached.load(ordering: .relaxed) }
    func reach() { reached.store(true, ordering: .relaxed) }
}

#if canImport(Testing)
import Testing

/// A trait that runs a test once without crashes, and once with a crash after each record.
public struct CrashingTrait: TestTrait, TestScoping {
    /// More records than that are a test that does not end.
    private static let recordsMax = 1_000

    @concurrent public func provideScope(
        for test: Test, testCase: Test.Case?,
        performing function: @concurrent @Sendable () async throws -> Void
    ) async throws {
        try await function()
        for records in 0..<Self.recordsMax {
            let plan = CrashPlan(records: records)
            let when: Comment = "the test's nodes crashed after \(records) records"
            let naming = IssueHandlingTrait.compactMapIssues { issue in
                var issue = issue
                issue.comments.append(when)
                return issue
            }
            try await CrashPlan.$current.withValue(plan) {
                try await naming.provideScope(for: test, testCase: testCase, performing: function)
            }
            if !plan.isReached { return }
        }
        Issue.record("the test writes more than \(Self.recordsMax) records")
    }
}

extension Trait where Self == CrashingTrait {
    /// Runs the test once without crashes, and once with a crash after each record that its nodes write.
    ///
    /// ```swift
    /// @Test(.crashingAfterEachRecord) func campaign() async throws { … }
    /// ```
    public static var crashingAfterEachRecord: Self { Self() }
}
#endif
