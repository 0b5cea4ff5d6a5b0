import ApusBase
import Logging
import Testing

@testable import ApusExecutor
@testable import ApusRuntime

@Suite("Required threads") struct RequiredThreadTests {
    private let threads: RequiredThreads = .init(shardCount: 16, eventLoopCount: 10, isMember: false)

    @Test("Optional threads leave room for required ones", arguments: [false, true])
    func optionalThreadsLeaveRoom(mayExceedLimit: Bool) throws {
        let budget = ThreadBudget(systemLimit: 48)
        try threads.reserve(in: budget, logger: Logger(label: "test"))
        let started: [Int] = (0..<16).filter { _ in
            budget.startThread(name: "test", mayExceedLimit: mayExceedLimit) {}
        }
        #expect(started.count == 6)
    }

    @Test("The error names a limit that is too low")
    func errorNamesLimit() {
        let error = #expect(throws: SetupError.self) {
            try threads.reserve(in: ThreadBudget(systemLimit: 24), logger: Logger(label: "test"))
        }
        #expect(error?.description.contains("24 threads") == true)
    }
}
