import Foundation
import Synchronization
import Testing

@Suite("The parallelism of this test program")
struct ParallelismTests {
    private static let runningCount = Atomic<Int>(0)

    @Test("No more tests run at once than CTestParallelism allows", arguments: 0..<100)
    func parallelismIsLimited(_ number: Int) async throws {
        let setting = ProcessInfo.processInfo.environment["SWT_EXPERIMENTAL_MAXIMUM_PARALLELIZATION_WIDTH"]
        let width = try #require(Int(setting ?? ""))
        let running = Self.runningCount.add(1, ordering: .relaxed).newValue
        defer { Self.runningCount.subtract(1, ordering: .relaxed) }
        #expect(running <= width)
        try await Task.sleep(for: .milliseconds(5))
    }
}
