import Apus
import ApusBase
import ApusExecutor
import ApusProtocol
import ApusRuntime
import ApusTesting
import Logging
import Synchronization
import TestSupport
import Testing

@testable import WorkflowTrials

/// A node without threads, whose runs perform remote steps that are never retried.
final class JobNode {
    static let stepCount: Int = 4

    struct Offer: Equatable {
        let lease: Lease
        let run: ActorAddress
        let permitsNext: Bool
    }

    struct Jobs: DurableActor {
        func run(_ workflow: inout Workflow<Self>) async throws -> Int {
            // The key selects what happens at the second step.
            let key = workflow.key.parts[0]
            var sum = 0
            for number in 0..<JobNode.stepCount {
                let variant = number == 1 ? key : ""
                let task: RemoteTask<Int, Int> = RemoteTask(variant == "other-task" ? "other" : "render")
                if variant == "sleep" { try await workflow.sleep("pause", for: .seconds(1)) }
                sum += try await workflow.step(
                    "job-\(number)", on: task, input: number,
                    limit: variant == "limit" ? .concurrency("api", 1) : nil, retry: .never)
            }
            return sum
        }
    }

    struct Kinds: Registry {
        let jobs: Jobs = Jobs()
    }

    private final class Received<Value: Sendable>: Sendable {
        private let values: Mutex<[Value]> = Mutex([])

        func add(_ value: Value) { values.withLock { $0.append(value) } }
        func take() -> [Value] { values.withLock { exchange(&$0, with: []) } }
    }

    private(set) var store: HeldStore
    private var host: ActorHost
    private let seed: UInt64
    private let clock: ManualClock
    private let offers: Received<Offer> = Received()

    init(seed: UInt64 = 1, hasSingleJournal: Bool = true) throws {
        let store = HeldStore(hasSingleJournal: hasSingleJournal)
        self.seed = seed
        self.store = store
        clock = ManualClock()
        host = try Self.makeHost(on: store, clock: clock, seed: seed)
        settle()
    }

    deinit { host.abandon() }

    private static func makeHost(on store: HeldStore, clock: ManualClock, seed: UInt64) throws -> ActorHost {
        var settings = HostSettings(shards: 1)
        settings.steppedSeed = seed
        if seed.isMultiple(of: 2) { settings.residentWaitersMax = 1 }
        return ActorHost(
            kinds: try RegistryReader.kinds(of: Kinds()), store: store, clock: clock,
            settings: settings, logger: quietLogger()
        ) { _ in }
    }

    private static func run(_ key: String) throws -> ActorAddress {
        ActorAddress(kind: try ActorKind("jobs"), key: try ActorKey([key]))
    }

    func queue() throws -> ActorAddress { try #require(ActorAddress(task: "render")) }

    private func settle() {
        while host.step() || host.hasWork(0) {}
    }

    func advance(by duration: Duration) {
        clock.advance(by: duration)
        settle()
    }

    /// Restarts the node without its deferred records.
    func crash() throws {
        store = HeldStore(store.base.reopened(), hasSingleJournal: store.hasSingleJournal)
        host.abandon()
        host = try Self.makeHost(on: store, clock: clock, seed: seed)
        settle()
    }

    /// Returns nil if the request still waits when the node is idle.
    func perform(
        _ operation: ActorRequest.Operation, at target: ActorAddress, stream: ReplyChannel? = nil
    ) -> Result<ActorReply, ActorError>? { submit(operation, at: target, stream: stream)() }

    /// Returns a function that takes the reply, if there is one.
    func submit(
        _ operation: ActorRequest.Operation, at target: ActorAddress, stream: ReplyChannel? = nil
    ) -> () -> Result<ActorReply, ActorError>? {
        let replies: Received<Result<ActorReply, ActorError>> = Received()
        var request = ActorRequest(target: target, operation: operation)
        request.stream = stream
        host.submit(request) { replies.add($0) }
        settle()
        return { replies.take().first }
    }

    /// Returns nil if the lease is lost.
    func payload(of operation: ActorRequest.Operation, at target: ActorAddress) throws -> Payload? {
        switch try #require(perform(operation, at: target)) {
        case .success(.output(let payload)), .success(.document(let payload)): return payload
        case .success: return Payload.null
        case .failure(let error) where error == .leaseLost: return nil
        case .failure(let error): throw error
        }
    }

    func create(_ key: String) throws { _ = try payload(of: .getOrCreate(input: nil), at: Self.run(key)) }
    func output(of key: String) throws -> Payload? { try payload(of: .awaitRun, at: Self.run(key)) }
    func setRule(_ json: String) throws { _ = perform(.action("set", input: Payload(json)), at: try queue()) }
    func start(_ offer: Offer) throws -> Payload? {
        try payload(of: .job(.start(offer.lease)), at: offer.run)
    }

    func finish(_ offer: Offer) throws -> Bool {
        try payload(of: .job(.finish(offer.lease, .output(Payload("1")))), at: offer.run) != nil
    }

    /// Returns nil unless the response starts the run's next job.
    func finishAndStartNext(_ job: Offer) throws -> (job: Offer, assignment: Payload)? {
        let finish: JobRequest = .finish(job.lease, .output(Payload("1")), startsNext: true)
        guard let next = try payload(of: .job(finish), at: job.run)?["next"] else { return nil }
        let lease = try #require(Lease(next["lease"]?.string ?? ""))
        return (Offer(lease: lease, run: job.run, permitsNext: true), next)
    }

    func count(of state: String) throws -> Int? {
        try payload(of: .describe, at: queue())?["task"]?[state]?.integer.map { Int($0) }
    }

    func connect(_ worker: String) throws {
        let channel = ReplyChannel(StreamStart(credit: 1 << 30)) { [offers] part in
            guard case .value(let event, _) = part, event["type"]?.string == "offer",
                let lease = Lease(event["lease"]?.string ?? ""), let key = event["key"]?.strings?.first,
                let run = try? Self.run(key)
            else { return }
            offers.add(Offer(lease: lease, run: run, permitsNext: event["next"] != nil))
        }
        _ = perform(.job(.work(worker: worker, slots: 1)), at: try queue(), stream: channel)
    }

    func takeOffers() -> [Offer] {
        settle()
        return offers.take()
    }
}
