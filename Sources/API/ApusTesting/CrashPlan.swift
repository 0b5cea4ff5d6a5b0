import Synchronization

/// The crash point for one execution of a test: each node crashes once, after writing `recordsBeforeCrash`
/// records.
final class CrashPlan: Sendable {
    /// The plan for the current test.
    @TaskLocal static var current: CrashPlan?

    let recordsBeforeCrash: Int
    private let reachedFlag = Atomic<Bool>(false)

    init(records: Int) { self.recordsBeforeCrash = records }

    /// Whether any node reached the crash point.
    var isReached: Bool { reachedFlag.load(ordering: .relaxed) }
    func markReached() { reachedFlag.store(true, ordering: .relaxed) }
}

#if canImport(Testing)
import Testing

/// A trait that runs a test once without crashes, and once with a crash after each record.
public struct CrashingTrait: TestTrait, TestScoping {
    /// The maximum number of crash points. A test that writes more records is assumed never to finish.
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
