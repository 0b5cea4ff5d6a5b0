import Apus
import ApusBase
import ApusHTTP
import ApusOutsideWorldServer
import ApusProtocol
import ApusRuntime
import Logging
import Synchronization
import TestTiers
import Testing
import WorkflowTrials

/// Calls a service repeatedly and ignores failures.
private struct Caller: DurableActor {
    static let callsPerActor = 4
    let url: String
    let isGroup: Bool
    /// Counts the calls that ended with and without a response.
    let ends: OutcomeCounts

    final class OutcomeCounts: Sendable {
        let successCount = Atomic<Int>(0)
        let others = Atomic<Int>(0)
    }

    func run(_ workflow: inout Workflow<Self>) async throws {
        for number in 0..<Self.callsPerActor {
            do {
                try await workflow.step("call \(number)", retry: .never, timeout: .milliseconds(60)) {
                    [url, isGroup] in
                    guard isGroup else {
                        try await HTTP.post(url)
                        return
                    }
                    try await withThrowingTaskGroup(of: Void.self) { group in
                        for _ in 0..<3 { group.addTask { try await HTTP.post(url) } }
                        group.addTask {
                            try await HTTP.post(url + "/broken", headers: ["Idempotency-Key": "b"])
                        }
                        try await group.waitForAll()
                    }
                }
                ends.successCount.add(1, ordering: .relaxed)
            } catch is StepFailure { ends.others.add(1, ordering: .relaxed) }
        }
    }
}

private struct Callers: Registry {
    let caller: Caller
    init() { self.init(Caller(url: "", isGroup: false, ends: Caller.OutcomeCounts())) }
    init(_ caller: Caller) { self.caller = caller }
}

@Suite("HTTP cancellation", .timeLimit(.minutes(2)))
struct CancellationTests {
    #if SYSTEM_TIER
    /// Cancels calls in two ways. If `isGroup` is true, a failing call cancels the others in its task group.
    /// Otherwise, the step times out just as the response arrives.
    @Test(
        "W15: 1,000 steps all finish, whenever their calls are cancelled", .systemTier,
        arguments: [false, true])
    func stepsFinishDespiteCancellation(isGroup: Bool) async throws {
        let world = try await OutsideWorldServer.start(port: 0)
        let delay: Int64 = isGroup ? 3 : 59
        world.fail(Fault(path: "/slow/broken", times: -1, status: 500, delayMs: delay))
        world.fail(Fault(path: "/slow", times: -1, status: 200, delayMs: delay))
        let ends = Caller.OutcomeCounts()
        let registry = Callers(
            Caller(url: "http://127.0.0.1:\(world.port)/slow", isGroup: isGroup, ends: ends))
        var logger = Logger(label: "calls")
        // Show a quarantine, which would keep steps from finishing.
        logger.logLevel = .error
        let host = ActorHost(
            kinds: try RegistryReader.kinds(of: registry), store: MemoryStore(), logger: logger
        ) { _ in }
        let callers = 1_000 / Caller.callsPerActor
        for number in 0..<callers {
            let address = ActorAddress(kind: try ActorKind("caller"), key: try ActorKey(["\(number)"]))
            _ = try await host.perform(ActorRequest(target: address, operation: .getOrCreate(input: nil)))
        }
        while true {
            let (answered, others) = (
                ends.successCount.load(ordering: .relaxed), ends.others.load(ordering: .relaxed)
            )
            if answered + others == 1_000 { break }
            try await Task.sleep(for: .milliseconds(20))
        }
        #expect(ends.others.load(ordering: .relaxed) > (isGroup ? 999 : 20))
        try await host.stop()
        // The client must still work afterward.
        world.clearFaults()
        // Retry until a request succeeds. On a slow machine, thousands of cancelled connections can still
        // fill the server's accept queue. The suite's time limit bounds this loop.
        var status: Int?
        while status == nil { status = try? await HTTP.post("http://127.0.0.1:\(world.port)/after").status }
        #expect(status == 200)
        try await world.stop()
    }
    #endif

    @Test("A cancelled call ends immediately at any stage")
    func cancelsAtAnyStage() async throws {
        let world = try await OutsideWorldServer.start(port: 0)
        world.fail(Fault(path: "/held", times: -1, status: 200, delayMs: 3_600_000))
        let url = "http://127.0.0.1:\(world.port)/held"
        for pause in [Duration.zero, .milliseconds(5)] {
            let task = Task { try await HTTP.get(url, timeout: nil) }
            if pause > .zero { try await Task.sleep(for: pause) }
            task.cancel()
            await #expect(throws: CancellationError.self) { try await task.value }
        }
        await #expect(throws: HTTPCallError.timedOut) {
            try await HTTP.get(url, timeout: .milliseconds(10))
        }
        try await world.stop()
    }
}
