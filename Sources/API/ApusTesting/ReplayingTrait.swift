/// Holds the callback through which a test's nodes report replay differences to ``ReplayingTrait``.
enum ReplayAuditSink {
    @TaskLocal static var report: (@Sendable (String) -> Void)?
}

#if canImport(Testing)
import Testing

/// A trait that replays each workflow after every operation, and records an issue if the replay differs.
public struct ReplayingTrait: TestTrait, SuiteTrait, TestScoping {
    /// Applies a suite's trait to each of its tests.
    public var isRecursive: Bool { true }

    @concurrent public func provideScope(
        for test: Test, testCase: Test.Case?,
        performing function: @concurrent @Sendable () async throws -> Void
    ) async throws {
        let (findings, sink) = AsyncStream<String>.makeStream(bufferingPolicy: .bufferingOldest(100))
        try await withThrowingDiscardingTaskGroup { group in
            // Record the issues in a child task, because a node's threads are not associated with the test.
            group.addTask { for await finding in findings { Issue.record("\(finding)") } }
            defer { sink.finish() }
            try await ReplayAuditSink.$report.withValue({ sink.yield($0) }) { try await function() }
        }
    }
}

extension Trait where Self == ReplayingTrait {
    /// Detects nondeterministic workflows by replaying each one after every operation. If a replay differs,
    /// for example because of `UUID()`, `Date()` or the order of a set, the test reports the operation.
    ///
    /// Steps still run once. The closure of a turn runs several times, but only one call takes effect.
    ///
    /// ```swift
    /// @Test(.replayingAfterEachOperation) func campaign() async throws { … }
    /// ```
    public static var replayingAfterEachOperation: Self { Self() }
}
#endif
