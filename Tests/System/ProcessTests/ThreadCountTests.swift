#if os(Linux)
import ApusBase
import Foundation
import Logging
import TestSupport
import Testing

@testable import ApusExecutor
@testable import ApusRuntime

extension ProcessTests {
    @Suite("Thread count") struct ThreadCountTests {
        @Test("A node accepts a limit that fits the threads that it starts")
        func sufficientLimitIsAccepted() async throws {
            try await ProcessFixture.with { fixture in
                let environment: [String: String] = [
                    "APUS_SHARDS": "2", "APUS_CLIENT_THREADS": "1", "NIO_SINGLETON_GROUP_LOOP_COUNT": "2",
                ]
                let node = try await fixture.startNode(environment: environment)
                let threads = try FileManager.default.contentsOfDirectory(atPath: "/proc/\(node.pid)/task")
                let required = RequiredThreads(shardCount: 2, eventLoopCount: 3, isMember: false)
                let logger = Logger(label: "test") { _ in SwiftLogNoOpLogHandler() }
                #expect(throws: Never.self) {
                    try required.reserve(in: ThreadBudget(systemLimit: threads.count), logger: logger)
                }
            }
        }
    }
}
#endif
