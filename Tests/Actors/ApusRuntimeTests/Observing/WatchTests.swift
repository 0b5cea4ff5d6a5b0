import Apus
import ApusBase
import ApusProtocol
import ApusRuntime
import Foundation
import Logging
import Synchronization
import Testing

@testable import WorkflowTrials

/// A log handler that signals a semaphore when a message starts with `expectedText`.
private struct ReleasingLog: LogHandler {
    let lines: Lines
    var expectedText = "the effect of step"
    var logLevel = Logger.Level.warning
    var metadata: Logger.Metadata = [:]

    final class Lines: Sendable {
        let all = Mutex<[String]>([])
        let writeSignal = DispatchSemaphore(value: 0)
    }

    subscript(metadataKey key: String) -> Logger.MetadataValue? {
        get { metadata[key] }
        set { metadata[key] = newValue }
    }

    func log(event: LogEvent) {
        // Ignore other warnings: on a busy machine, any code may appear to block.
        guard "\(event.message)".hasPrefix(expectedText) else { return }
        lines.all.withLock { $0.append("\(event.message)") }
        lines.writeSignal.signal()
    }
}

@Suite("The shard watchdog")
struct WatchTests {
    @Test("A step that blocks its thread is named in the log, and the shard continues meanwhile")
    func blockingStepIsLogged() async throws {
        let lines = ReleasingLog.Lines()
        let lab = Lab(EffectLog()) { workflow, _ in
            // Block until the warning is logged, so that the test does not depend on timing.
            try await workflow.step("grind", timeout: nil) { lines.waitUntilWritten() }
            try await workflow.turn("ground") { $0.state.count += 10 }
        }
        let host = ActorHost(
            kinds: try RegistryReader.kinds(of: lab), store: MemoryStore(),
            settings: HostSettings(shards: 1, blockedLimit: .milliseconds(20)),
            logger: Logger(label: "watch") { _ in ReleasingLog(lines: lines) }
        ) { _ in }
        let address = ActorAddress(kind: try ActorKind("lab"), key: try ActorKey(["a", "b"]))
        _ = try await host.perform(ActorRequest(target: address, operation: .create(input: nil)))
        let reply = try await host.perform(
            ActorRequest(target: address, operation: .action("add", input: Payload("1"))))
        #expect(reply == .output(Payload("1")))
        while try await host.perform(
            ActorRequest(target: address, operation: .action("count", input: .null)))
            != .output(Payload("11"))
        { try await Task.sleep(for: .milliseconds(1)) }
        let told = lines.all.withLock { $0 }
        #expect(told.count == 1)
        #expect(told.first?.contains(#"step "grind" of lab/a/b"#) ?? false, "\(told)")
        try await host.stop()
    }
}

extension WatchTests {
    @Test("Newly started shards are not reported as blocked")
    func newShardsAreNotReported() async throws {
        let lines = ReleasingLog.Lines()
        for _ in 0..<5 {
            let host = ActorHost(
                kinds: [], store: MemoryStore(), settings: HostSettings(blockedLimit: .seconds(60)),
                logger: Logger(label: "watch") { _ in ReleasingLog(lines: lines, expectedText: "apus-shard") }
            ) { _ in }
            try await Task.sleep(for: .milliseconds(40))
            try await host.stop()
        }
        #expect(lines.all.withLock { $0 } == [])
    }
}

extension ReleasingLog.Lines {
    /// Wraps the blocking `wait`, which Swift does not allow directly in asynchronous code.
    fileprivate func waitUntilWritten() { writeSignal.wait() }
}

/// A resource whose deinitializer blocks until the test releases it.
private final class SlowToClose: Sendable {
    final class Gate: Sendable {
        let hasStartedClosing: Atomic<Bool> = Atomic(false)
        let closePermit = DispatchSemaphore(value: 0)
    }

    let gate: Gate
    let uses = Atomic<Int>(0)

    init(_ gate: Gate) { self.gate = gate }

    deinit {
        gate.hasStartedClosing.store(true, ordering: .relaxed)
        gate.closePermit.wait()
    }
}

extension WatchTests {
    @Test(
        "A slow deinitializer after a timed-out step does not block the shard", .timeLimit(.minutes(1)),
        arguments: [false, true])
    func slowDeinitDoesNotBlockShard(blocksThread: Bool) async throws {
        final class Flag: Sendable { let isSet: Atomic<Bool> = Atomic(false) }
        let lines = ReleasingLog.Lines()
        let mayEnd = Flag()
        let gate = SlowToClose.Gate()
        let lab = Lab(EffectLog()) { workflow, _ in
            _ = try? await workflow.step("late", retry: .never, timeout: .milliseconds(5)) {
                [resource = SlowToClose(gate)] in
                // After a suspension, only the task retains the step.
                await Task.yield()
                while !mayEnd.isSet.load(ordering: .relaxed) {
                    if blocksThread { usleep(1_000) } else { await Task.yield() }
                }
                resource.uses.add(1, ordering: .relaxed)
            }
            try await workflow.turn("go on") { $0.state.count += 1 }
        }
        let host = ActorHost(
            kinds: try RegistryReader.kinds(of: lab), store: MemoryStore(),
            settings: HostSettings(shards: 1),
            logger: Logger(label: "watch") { _ in ReleasingLog(lines: lines) }
        ) { _ in }
        let address = ActorAddress(kind: try ActorKind("lab"), key: try ActorKey(["a"]))
        _ = try await host.perform(ActorRequest(target: address, operation: .create(input: nil)))
        func count() async throws -> ActorReply {
            try await host.perform(ActorRequest(target: address, operation: .action("count", input: .null)))
        }
        while try await count() != .output(Payload("1")) { try await Task.sleep(for: .milliseconds(1)) }
        mayEnd.isSet.store(true, ordering: .relaxed)
        while !gate.hasStartedClosing.load(ordering: .relaxed) { await Task.yield() }
        // The shard must still respond while the deinitializer blocks.
        #expect(try await count() == .output(Payload("1")))
        gate.closePermit.signal()
        // Give the watchdog time to detect a trap.
        try await Task.sleep(for: .milliseconds(100))
        #expect(lines.all.withLock { $0 } == [])
        try await host.stop()
    }
}
