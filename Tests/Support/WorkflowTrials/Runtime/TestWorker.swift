import ApusBase
import ApusProtocol
import ApusTesting
import Synchronization
import TestSupport
import Testing

@testable import ApusExecutor
@testable import ApusRuntime

/// A job that was offered to a `TestWorker`.
struct TestJob: Hashable {
    let lease: Lease
    let key: String
}

/// The `work` stream of one worker. It reconnects after an injected crash, but ends with a node that the test
/// restarts itself.
final class TestWorker: Sendable {
    private final class Log: Sendable {
        let events = Mutex<[Payload]>([])
        let hasEnded = Atomic<Bool>(false)
        let isFrozen = Atomic<Bool>(false)
        let hasReconnected = Atomic<Bool>(false)
    }

    private struct Connection {
        let channel: ReplyChannel
        let store: MemoryStore
    }

    private let log = Log()
    private let request: ActorRequest
    private let connection: Mutex<Connection?> = Mutex(nil)

    init(_ name: String, task: String = "render", slots: Int = 1, at node: HarnessNode<Lab>) async throws {
        request = ActorRequest(
            target: try #require(ActorAddress(task: task)),
            operation: .job(.work(worker: name, slots: slots)))
        try await node.idle()
        connect(to: node)
        node.workers.withLock { $0.append(self) }
        try await node.idle()
    }

    private var isCutOffByCrash: Bool { connection.withLock { $0?.store.hasReachedCrashPoint == true } }
    fileprivate var needsReconnection: Bool { isCutOffByCrash && !hasEnded }
    /// Whether an injected crash has interrupted the stream. A node does not repeat the events of that time.
    var mayHaveMissedEvents: Bool { isCutOffByCrash || log.hasReconnected.load(ordering: .relaxed) }

    fileprivate func connect(to node: HarnessNode<Lab>) {
        let store: MemoryStore = node.store
        // A host keeps running for a moment after the crash of its store.
        let channel = ReplyChannel(StreamStart(credit: 1 << 30)) { [log] part in
            guard case .value(let event, _) = part, !store.isCrashed else { return }
            // A new stream repeats the open offers.
            log.events.withLock { if !$0.contains(event) { $0.append(event) } }
        }
        if isCutOffByCrash { log.hasReconnected.store(true, ordering: .relaxed) }
        connection.withLock { $0 = Connection(channel: channel, store: store) }
        var request: ActorRequest = request
        request.stream = channel
        node.host.submit(request) { [log] _ in
            if !store.isCrashed { log.hasEnded.store(true, ordering: .relaxed) }
        }
    }

    var hasEnded: Bool {
        log.hasEnded.load(ordering: .relaxed) || (log.isFrozen.load(ordering: .relaxed) && isCutOffByCrash)
    }
    var offers: [TestJob] { jobs("offer") }
    var cancelled: [Lease] { jobs("cancel").map(\.lease) }
    var reasons: [String] { log.events.withLock { $0 }.compactMap { $0["reason"]?.string } }

    /// Leaves the stream open, but never reconnects.
    func freeze() { log.isFrozen.store(true, ordering: .relaxed) }

    func close() { connection.withLock { $0.take() }?.channel.close() }

    private func jobs(_ type: String) -> [TestJob] {
        log.events.withLock { $0 }.filter { $0["type"]?.string == type }.compactMap { event in
            Lease(event["lease"]?.string ?? "").map {
                TestJob(lease: $0, key: event["key"]?.strings?.first ?? "")
            }
        }
    }
}

extension HarnessNode where R == Lab {
    /// Waits until all work that needs no time to pass is done, and all workers are connected.
    func idle(exceptAttempts blockedCount: () -> Int? = { 0 }) async throws {
        try await waitForQuiescence(exceptAttempts: blockedCount)
        while let worker = workers.withLock({ $0.first(where: \.needsReconnection) }) {
            worker.connect(to: self)
            try await waitForQuiescence(exceptAttempts: blockedCount)
        }
    }

    private func waitForQuiescence(exceptAttempts blockedCount: () -> Int?) async throws {
        var progress = HostActivity().progressCount
        var rounds = 0
        var activity = HostActivity()
        try await waitUntil("the node is idle: \(activity)", every: nil) {
            host.retryMessages(to: PartitionID(0))
            guard let current = await activityUnlessCrashed() else {
                rounds = 0
                return false
            }
            activity = current
            let isQuiescent = blockedCount().map(activity.isQuiescent) == true
            let isIdle = !host.isStarting && isQuiescent && !activity.hasMessagesInFlight
            rounds = isIdle && activity.progressCount == progress ? rounds + 1 : 0
            progress = activity.progressCount
            return rounds >= 3
        }
    }

    func advance(seconds: Int) async throws {
        try await idle()
        clock.advance(by: .seconds(seconds))
        try await idle()
    }

    /// Advances the clock until `seconds` have passed on one host. The next host restarts the periods of
    /// leases, timeouts and hibernation, so an injected crash makes `period` pass again.
    /// - Parameter period: The default is `seconds`.
    func advanceOnOneHost(seconds: Int, period: Int? = nil) async throws {
        try await idle()
        let incarnation: Int = incarnationCount
        try await advance(seconds: seconds)
        if incarnationCount != incarnation { try await advance(seconds: period ?? seconds) }
    }

    /// Returns whether `job` is the only job that the worker was told to stop. A worker that was disconnected
    /// learns that from its next heartbeat instead.
    func hasCancelled(
        _ job: TestJob, of worker: TestWorker, as reason: String = "cancelled"
    ) async throws -> Bool {
        try await idle()
        if worker.cancelled.isEmpty, worker.mayHaveMissedEvents {
            return try await send("beat", job).text == "lease.lost"
        }
        return worker.cancelled == [job.lease] && worker.reasons == [reason]
    }

    /// Sends a job's request as JSON, and returns the output or the error code.
    @discardableResult
    func send(_ name: String, _ job: TestJob, _ members: String = "") async throws -> Payload {
        let input = Payload(#"{"lease":"\#(job.lease)"\#(members.isEmpty ? "" : ",")\#(members)}"#)
        var result: Payload
        do {
            // Convert the request back to JSON, as a node does to forward it.
            let parsed = try ActorRequest.Operation(calling: "apus:job-" + name, input: input)
            let forwarded = ActorRequest.Operation(forwarded: parsed.definition.action, input: parsed.input)
            result = try await perform("lab", job.key, forwarded).blobOutput
        } catch let error as ActorError { result = Payload("\(error.group).\(error.code)") }
        try await idle()
        return result
    }

    /// Ends a job, and returns whether the node has accepted the request. If the request is repeated after a
    /// crash, the node can report that the job has already ended.
    func finish(_ job: TestJob, _ members: String) async throws -> Bool {
        let incarnation: Int = incarnationCount
        let reply: String = try await send("finish", job, members).text
        return reply == "{}" || (reply == "lease.lost" && incarnationCount != incarnation)
    }

    /// Connects a worker with one slot, and starts the job that it is offered.
    func take(as name: String) async throws -> (worker: TestWorker, job: TestJob, start: Payload) {
        let worker = try await TestWorker(name, at: self)
        let job = try #require(worker.offers.first)
        return (worker, job, try await send("start", job))
    }

    func task() async throws -> Payload {
        guard case .document(let limit) = try await perform(ActorAddress.taskKind, "render", .describe) else {
            return .null
        }
        return limit["task"] ?? .null
    }

    /// Returns the events of the stream `progress` of the actor `a`, whose run must have ended.
    func progressEvents() async throws -> [String] {
        try await progressDocuments().map { $0["value"]?.text ?? $0["type"]?.string ?? $0.text }
    }

    func progressDocuments() async throws -> [Payload] {
        var events: [Payload] = []
        let (parts, continuation) = AsyncStream<Payload>.makeStream()
        var request = ActorRequest(
            target: try #require(ActorAddress(path: "lab/a")),
            operation: .readStream(Payload(#"{"name":"progress"}"#)))
        request.stream = ReplyChannel { if case .value(let event, _) = $0 { continuation.yield(event) } }
        host.submit(request) { _ in continuation.finish() }
        for await event in parts { events.append(event) }
        return events
    }
}
