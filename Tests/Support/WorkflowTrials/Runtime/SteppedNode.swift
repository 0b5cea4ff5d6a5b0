import Apus
import ApusBase
import ApusProtocol
import ApusTesting
import Logging
import Synchronization
import Testing

@testable import ApusExecutor
@testable import ApusRuntime

/// A node without threads, so that a test can act between any two rounds. It restarts after a crash.
final class SteppedNode {
    private final class Collected<Value: Sendable>: Sendable { let values = Mutex<[Value]>([]) }

    private struct Handler: LogHandler {
        let lines: Collected<String>
        var logLevel: Logger.Level = .warning
        var metadata: Logger.Metadata = [:]

        subscript(metadataKey key: String) -> Logger.MetadataValue? {
            get { metadata[key] }
            set { metadata[key] = newValue }
        }

        func log(event: LogEvent) { lines.values.withLock { $0.append("\(event.message)") } }
    }

    private(set) var clock: ManualClock
    private(set) var store = MemoryStore(crashAfter: ForcedDisturbance.recordsBeforeCrash)
    private(set) var roundCount = 0
    /// Called before each round.
    var beforeRound: (SteppedNode) throws -> Void = { _ in }
    /// Called after a test has submitted a request.
    var afterSubmit: (SteppedNode, ActorRequest) -> Void = { _, _ in }
    /// Whether `perform` repeats a refused command with the options that it lacks, as a terminal does.
    var confirmsPlans: Bool = true
    private(set) var host: ActorHost
    private var kinds: [any ActorKindDefinition]
    private let makeHost: ([any ActorKindDefinition], MemoryStore, ManualClock) -> ActorHost
    private let lines = Collected<String>()
    /// The unanswered requests, which a restart repeats.
    private var requests: [(ActorRequest, Collected<Result<ActorReply, ActorError>>)] = []
    private var requestCount = 0

    init(_ registry: some Registry, configure: (inout HostSettings) -> Void = { _ in }) throws {
        kinds = try RegistryReader.kinds(of: registry)
        var settings = HostSettings(shards: 2)
        settings.steppedSeed = 1
        settings.replayAudit = ForcedDisturbance.makeReplayAudit()
        configure(&settings)
        let logger = Logger(label: "stepped") { [lines] _ in Handler(lines: lines) }
        clock = ManualClock()
        makeHost = { [settings] kinds, store, clock in
            ActorHost(kinds: kinds, store: store, clock: clock, settings: settings, logger: logger) { _ in }
        }
        host = makeHost(kinds, store, clock)
    }

    deinit { host.crashAndTearDown() }

    func logLines(with text: String) -> [String] { lines.values.withLock { $0.filter { $0.contains(text) } } }

    /// Crashes now, and again after `records` more records.
    func restart(crashingAfter records: Int? = nil) {
        ForcedDisturbance.reportRestart(from: store)
        let keepsForcedCrash: Bool = records == nil && ForcedDisturbance.recordsBeforeCrash != nil
        let reopened = keepsForcedCrash ? store.reopened() : store.reopened(crashAfter: records)
        store.crash()
        host.crashAndTearDown()
        store = reopened
        host = makeHost(kinds, store, clock)
        requests.removeAll { !$1.values.withLock(\.isEmpty) }
        for (request, results) in requests { submit(request, results) }
    }

    /// Crashes now, and restarts with another program.
    func deploy(_ registry: some Registry) throws {
        kinds = try RegistryReader.kinds(of: registry)
        restart()
    }

    /// Returns a function that crashes the node, and restarts it with the data and the time that it has now.
    func snapshot() -> () -> Void {
        let saved: MemoryStore = store.reopened(crashAfter: nil)
        let time: UInt64 = clock.reading().wall.rawValue
        return { [self] in
            restore(saved.reopened(crashAfter: nil), at: time)
        }
    }

    /// Crashes the node, and restarts it with other data.
    func restore(_ restored: MemoryStore, at time: UInt64) {
        store.crash()
        host.crashAndTearDown()
        forgetRequests()
        store = restored
        clock = ManualClock(start: time)
        host = makeHost(kinds, store, clock)
    }

    /// Keeps a restart from repeating the unanswered requests.
    func forgetRequests() { requests = [] }

    private func submit(_ request: ActorRequest, _ results: Collected<Result<ActorReply, ActorError>>) {
        host.submit(request) { [store] result in
            if !store.isCrashed { results.values.withLock { $0.append(result) } }
        }
    }

    /// Submits a request, and returns a function that reads its result.
    @discardableResult
    func submit(
        _ operation: ActorRequest.Operation, to path: String, key: String? = nil
    ) throws -> () -> Result<ActorReply, ActorError>? {
        requestCount += 1
        let target = try #require(ActorAddress(path: path))
        let request = ActorRequest(
            target: target, operation: operation, identity: .key(key ?? "\(requestCount)"))
        let results = Collected<Result<ActorReply, ActorError>>()
        requests.append((request, results))
        submit(request, results)
        afterSubmit(self, request)
        return { results.values.withLock(\.first) }
    }

    @discardableResult
    func perform(
        _ operation: ActorRequest.Operation, on path: String, key: String? = nil
    ) throws -> ActorReply {
        let result = try submit(operation, to: path, key: key)
        try run()
        let outcome: Result<ActorReply, ActorError> = try #require(result())
        guard confirmsPlans, case .failure(let error) = outcome,
            let confirmed = operation.confirmed(after: error)
        else { return try outcome.get() }
        let confirmedResult = try submit(confirmed, to: path)
        try run()
        return try #require(confirmedResult()).get()
    }

    func send(_ json: String, to queue: String, of path: String) throws {
        try perform(.send(queue: queue, body: Payload(json), options: MessageOptions()), on: path)
    }

    func command(_ command: Steering.Command, on path: String) throws {
        try perform(.steer(Steering(command, by: "ada")), on: path)
    }

    func describe(_ path: String) throws -> Payload {
        guard case .document(let document) = try perform(.describe, on: path) else { return .null }
        return document
    }

    func status(of path: String) throws -> String? { try describe(path)["run"]?["status"]?.string }

    /// Returns a member of the actor's description as JSON.
    func json(_ group: String, _ member: String, of path: String) throws -> String? {
        try describe(path)[group]?[member].map { String(decoding: $0.bytes, as: UTF8.self) }
    }

    /// Runs until the node is idle, and fires the timers that are due within `duration`.
    func run(for duration: Duration = .zero) throws {
        let end = (clock.reading().wall + duration).rawValue
        for _ in 0..<100_000 {
            try beforeRound(self)
            roundCount += 1
            let isBusy = host.step()
            if store.isCrashed {
                restart()
                continue
            }
            host.assertInvariants()
            if isBusy || (0..<host.shardCount).contains(where: host.hasWork) { continue }
            let now = clock.reading().wall.rawValue
            if host.shards.contains(where: { $0.partitions.walks.nextDueTime <= now }) { continue }
            let next = host.nextDeadline() ?? .max
            if now >= end, next > now { return }
            clock.advance(to: max(now, min(next, end)))
        }
        Issue.record("the node never became idle")
    }
}
