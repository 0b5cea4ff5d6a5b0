#if SYSTEM_TIER
import Apus
import ApusActorCore
import ApusBase
import ApusProtocol
import Synchronization
import Testing

@testable import ApusExecutor
@testable import ApusRuntime
@testable import ApusTesting
@testable import WorkflowTrials

/// One release of a workflow whose only step is local or remote.
struct TwinCode: Sendable {
    var isRemote: Bool
    var retries: Int
    var isInRace: Bool
    var task: String = "render"
    var input: String = "small"
    /// Whether the code does not match the histories of other releases.
    var diverges: Bool = false
    var removesStep: Bool = false

    func script(_ attempts: TwinAttempts) -> LabActor.Script {
        { workflow, _ in
            try await workflow.turn(diverges ? "other" : "before") { $0.state.count += 1 }
            if isInRace {
                _ = try await workflow.race(
                    "race", Branch("job") { try await step(in: &$0, attempts) },
                    Branch("stop") { try await $0.next("wait", from: \.numbers).body })
            } else {
                _ = try await step(in: &workflow, attempts)
            }
            _ = try await workflow.next("end", from: \.jobs)
        }
    }

    private func step(in workflow: inout Workflow<LabActor>, _ attempts: TwinAttempts) async throws -> Int {
        let retry = RetryPolicy(retries: retries, initial: .hours(1), cap: .hours(1))
        let limit = StepLimit.concurrency("api", 1)
        var output = "removed"
        if removesStep {
            try await workflow.removed("work", was: .step)
        } else if isRemote {
            output = try await workflow.step(
                "work", on: RemoteTask<String, String>(task), input: input, progress: TwinAttempts.stream,
                limit: limit, retry: retry)
        } else {
            output = try await workflow.step("work", limit: limit, retry: retry, timeout: nil) { attempt in
                try await attempts.run("\(task) \(input)", attempt)
            }
        }
        try await workflow.turn("note") { [output] in $0.state.notes.append(output) }
        return 0
    }
}

/// Numbers all attempts, and runs the local ones. Each emits its number, stores a blob, and waits.
final class TwinAttempts: Sendable {
    private struct State {
        var log: [String] = []
        var running: Set<Int> = []
        var blocked: [Int: AsyncStream<Bool>.Continuation] = [:]
    }

    static let stream: DurableStream<Int> = DurableStream("progress")
    private let state: Mutex<State> = Mutex(State())

    var log: [String] { state.withLock { $0.log } }
    /// The number of waiting attempts, or nil while one is busy.
    var blockedCount: Int? { state.withLock { $0.running == Set($0.blocked.keys) ? $0.running.count : nil } }

    func begin(_ work: String, attempt: Int) -> Int {
        state.withLock {
            $0.log.append("\(work), attempt \(attempt)")
            return $0.log.count
        }
    }

    func run(_ work: String, _ attempt: StepAttempt) async throws -> String {
        let serial = begin(work, attempt: attempt.number)
        state.withLock { _ = $0.running.insert(serial) }
        defer {
            state.withLock {
                $0.running.remove(serial)
                $0.blocked[serial] = nil
            }
        }
        try await attempt.emit(serial, to: Self.stream)
        _ = try await attempt.blobs.store("hi".utf8, name: "\(serial)")
        let (outcomes, continuation) = AsyncStream<Bool>.makeStream()
        state.withLock { $0.blocked[serial] = continuation }
        for await succeeds in outcomes where succeeds { return "\(work) \(serial)" }
        throw Oops("failed")
    }

    func end(succeeding: Bool) {
        for continuation in state.withLock({ exchange(&$0.blocked, with: [:]) }).values {
            continuation.yield(succeeding)
            continuation.finish()
        }
    }

    /// Forgets the attempts of a node that is about to crash.
    func abandon() -> [AsyncStream<Bool>.Continuation] {
        state.withLock {
            $0.running = []
            return Array(exchange(&$0.blocked, with: [:]).values)
        }
    }
}

/// Drives a `TwinCode` run, and acts as its workers.
final class TwinRun {
    let node: HarnessNode<Lab>
    private(set) var code: TwinCode
    /// The results that must not depend on where the step runs.
    private(set) var observations: [String] = []
    private let attempts: TwinAttempts
    /// The started jobs, including those whose leases have ended.
    private var jobs: [(job: TestJob, output: String)] = []

    init(_ node: HarnessNode<Lab>, code: TwinCode, attempts: TwinAttempts) {
        self.node = node
        self.code = code
        self.attempts = attempts
    }

    func settle(seconds: Int = 0) async throws {
        try await node.idle { attempts.blockedCount }
        guard seconds > 0 else { return }
        node.clock.advance(by: .seconds(seconds))
        try await node.idle { attempts.blockedCount }
    }

    /// Starts the attempt that is due, if any.
    func startAttempt() async throws {
        try await node.override("null")
        try await settle()
        guard code.isRemote else {
            node.host.recordRunningAttempts()
            try await settle()
            return
        }
        let worker = try await TestWorker("w", task: code.task, at: node)
        defer { worker.close() }
        guard let job = worker.offers.first else { return }
        let start = try await node.send("start", job)
        guard let number = start["attempt"]?.integer, let input = start["input"]?.string else { return }
        let work = "\(code.task) \(input)"
        #expect(
            [nil, work].contains(start["checkpoint"]?.string), "a checkpoint belongs to its task and input")
        let serial = attempts.begin(work, attempt: Int(number))
        jobs.append((job, "\(work) \(serial)"))
        // A local attempt has no checkpoint that would keep its value, so the job saves its own first.
        try await node.send("beat", job, #""checkpoint":"\#(work)""#)
        try await node.send("beat", job, #""values":[\#(serial)],"offset":0"#)
        let blob = #""id":"\#(Blob.randomID())","name":"\#(serial)","bytes":"aGk=","size":2"#
        try await node.send("blob", job, #""op":"write",\#(blob)"#)
    }

    /// Reports the outcome of every attempt that has started, oldest first.
    func endAttempts(succeeding: Bool) async throws {
        for (job, output) in exchange(&jobs, with: []) {
            let error = JobRequest.Outcome.error(
                type: "Oops", message: "", isRetryable: true, retryAfterMillis: nil)
            let outcome: JobRequest.Outcome = succeeding ? .output(Payload("\"\(output)\"")) : error
            _ = try await node.errorCode("lab", "a", .job(.finish(job.lease, outcome)))
            try await settle()
        }
        attempts.end(succeeding: succeeding)
        try await settle()
    }

    func send(_ commands: Steering.Command...) async throws {
        for command in commands {
            observations.append(try await node.manage("lab", "a", command))
            try await settle()
        }
    }

    func deploy(pausing: Set<String> = [], _ change: (inout TwinCode) -> Void) async throws {
        change(&code)
        try await restart { try node.deploy(Lab(node.effects, code.script(attempts)), pausing: pausing) }
    }

    /// Restarts the node on a copy of its store whose leases are revoked, as `MessageRepair` does.
    func restore(_ backup: MemoryStore) async throws {
        try backup.mutableState.withLock { state in
            for (partition, items) in state.tables.partitionItems {
                state.tables.partitionItems[partition]?[.claim] = try items[.claim]?.mapValues { bytes in
                    var claim = try ClaimRecord.decode(bytes)
                    claim.job?.revoke()
                    return claim.encoded()
                }
            }
        }
        try await restart { node.replaceStore(by: backup) }
    }

    func restart(by crash: () throws -> Void) async throws {
        let abandoned = attempts.abandon()
        try crash()
        for continuation in abandoned { continuation.finish() }
        try await settle(seconds: 2)
    }

    /// Lets all further attempts succeed, ends the run, and records its results.
    func finish() async throws {
        for seconds in [0, 7_200] {
            try await settle(seconds: seconds)
            try await startAttempt()
            try await endAttempts(succeeding: true)
        }
        observations.append(
            try await node.errorCode("lab", "a", .send(queue: "jobs", body: Payload("\"\""))) ?? "")
        try await settle(seconds: 1)
        let description = try await node.describe("lab", "a")
        try #require(["completed", "failed", "cancelled"].contains(description.status), "\(description)")
        let blobs = try await node.perform("lab", "a", .blob(.list(after: ""))).blobOutput["blobs"]?.elements
        let names = (blobs ?? []).compactMap { $0["name"]?.string }.sorted()
        observations += [description.status, description.state, "blobs \(names)"] + attempts.log
        if !attempts.log.isEmpty { observations += try await node.progressEvents() }
        #expect(node.storedItems(in: .claim, .claimBacklog) == 0)
        #expect(try await node.queue() == "|")
    }
}
#endif
