import Apus
import ApusBase
import ApusExecutor
import ApusProtocol
import ApusRuntime
import ApusTesting
import Logging
import Synchronization
import TestSupport
import TestTiers
import Testing

@testable import WorkflowTrials

@Suite("Remote steps share commits")
struct SharedCommitTests {
    @Test("W230: a sequential remote step needs two commits", arguments: ["a", "b", "c", "d"])
    func stepNeedsTwoCommits(key: String) throws {
        let node = try JobNode()
        try node.connect("w")
        try node.create(key)
        let before = node.store.commitCount
        for _ in 1..<JobNode.stepCount {
            let offer = try #require(node.takeOffers().first)
            #expect(try node.start(offer) != nil)
            #expect(try node.finish(offer))
        }
        #expect(node.store.commitCount - before == 2 * (JobNode.stepCount - 1))
    }

    @Test("R17: the response to a result and the next offer wait for the result's commit")
    func outputWaitsForResult() throws {
        let node = try JobNode()
        try node.connect("w")
        try node.create("a")
        let offer = try #require(node.takeOffers().first)
        #expect(try node.start(offer) != nil)
        node.store.holdDurable()
        #expect(node.perform(.job(.finish(offer.lease, .output(Payload("1")))), at: offer.run) == nil)
        #expect(node.takeOffers().isEmpty)
        node.store.releaseDurable()
        #expect(node.takeOffers().count == 1)
    }

    @Test("W230: an offer waits for its commit under a bound, and in a cluster", arguments: [false, true])
    func offerWaitsIfNeeded(isSingleNode: Bool) throws {
        let node = try JobNode(hasSingleJournal: isSingleNode)
        if isSingleNode { try node.setRule(#"{"concurrency":1}"#) }
        try node.create("a")
        node.store.holdDurable()
        try node.connect("w")
        #expect(node.takeOffers().isEmpty)
        node.store.releaseDurable()
        #expect(node.takeOffers().count == 1)
    }

    @Test("W230: offers wait until the removal of a bound is committed")
    func offerWaitsForReset() throws {
        let node = try JobNode()
        try node.setRule(#"{"concurrency":0}"#)
        try node.create("a")
        node.store.holdDurable()
        try node.setRule("null")
        try node.connect("w")
        #expect(node.takeOffers().isEmpty)
        node.store.releaseDurable()
        #expect(node.takeOffers().count == 1)
    }

    @Test("W93 W230: crashes that lose a queue's records neither repeat nor lose a job, nor exceed a bound")
    func jobsSurviveLostOffers() throws {
        var lossCount = 0
        for seed in UInt64(1)...TestTier.choose(quick: 6, system: 60) {
            var scenario = try CrashScenario(seed: seed)
            for _ in 0..<50 {
                try scenario.performRandomEvent()
            }
            try scenario.complete()
            lossCount += scenario.lossCount
        }
        #expect(lossCount > 0, "a crash must lose deferred records")
    }
}

/// Workers that keep their offers and jobs through the crashes of a node.
private struct CrashScenario {
    private static let keys: [String] = ["a", "b", "c", "d"]

    private let node: JobNode
    private let seed: UInt64
    private let concurrency: Int?
    private var random: SplitMix64
    private var offers: [JobNode.Offer] = []
    private var running: [JobNode.Offer] = []
    private var startedSteps: Set<String> = []
    private(set) var lossCount: Int = 0

    init(seed: UInt64) throws {
        self.seed = seed
        random = SplitMix64(seed: seed)
        node = try JobNode(seed: seed)
        concurrency = seed.isMultiple(of: 3) ? 2 : nil
        if let concurrency { try node.setRule(#"{"concurrency":\#(concurrency)}"#) }
        for key in Self.keys {
            try node.create(key)
        }
    }

    mutating func performRandomEvent() throws {
        offers += node.takeOffers()
        offers.shuffle(using: &random)
        running.shuffle(using: &random)
        switch Int.random(in: 0..<10, using: &random) {
        case 0...2: try startJob()
        case 3...4: try finishJob()
        case 5...6: try node.connect("w\(Int.random(in: 0..<3, using: &random))")
        case 7...8:
            if node.store.hasDeferredRecords { lossCount += 1 }
            try node.crash()
        default: #expect(try node.count(of: "running") == running.count, "seed \(seed)")
        }
    }

    /// Finishes all runs without the help of an expired lease or offer.
    mutating func complete() throws {
        try node.connect("last")
        repeat {
            try startJob()
            try finishJob()
            offers += node.takeOffers()
        } while !offers.isEmpty || !running.isEmpty
        #expect(startedSteps.count == Self.keys.count * JobNode.stepCount, "seed \(seed)")
        #expect(try node.count(of: "running") == 0, "seed \(seed)")
        #expect(try node.count(of: "waiting") == 0, "seed \(seed)")
        for key in Self.keys {
            #expect(try node.output(of: key)?.text == "\(JobNode.stepCount)", "seed \(seed)")
        }
    }

    private mutating func startJob() throws {
        guard let offer = offers.popLast(), !running.contains(offer) else { return }
        guard let assignment = try node.start(offer) else { return }
        let step = try #require(assignment["idempotencyKey"]?.string)
        let isFirstStart = startedSteps.insert(step).inserted
        #expect(isFirstStart, "seed \(seed)")
        running.append(offer)
        if let concurrency { #expect(running.count <= concurrency, "seed \(seed)") }
    }

    private mutating func finishJob() throws {
        guard let job = running.popLast() else { return }
        #expect(try node.finish(job), "seed \(seed)")
    }
}

/// A node without threads, whose runs perform remote steps that are never retried.
private final class JobNode {
    static let stepCount: Int = 4

    struct Offer: Equatable {
        let lease: Lease
        let run: ActorAddress
    }

    struct Jobs: DurableActor {
        func run(_ workflow: inout Workflow<Self>) async throws -> Int {
            let task: RemoteTask<Int, Int> = RemoteTask("render")
            var sum = 0
            for number in 0..<JobNode.stepCount {
                sum += try await workflow.step("job-\(number)", on: task, input: number, retry: .never)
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
    private let offers: Received<Offer> = Received()

    init(seed: UInt64 = 1, hasSingleJournal: Bool = true) throws {
        let store = HeldStore(hasSingleJournal: hasSingleJournal)
        self.seed = seed
        self.store = store
        host = try Self.makeHost(on: store, seed: seed)
        settle()
    }

    deinit { host.abandon() }

    private static func makeHost(on store: HeldStore, seed: UInt64) throws -> ActorHost {
        var settings = HostSettings(shards: 1)
        settings.steppedSeed = seed
        if seed.isMultiple(of: 2) { settings.residentWaitersMax = 1 }
        return ActorHost(
            kinds: try RegistryReader.kinds(of: Kinds()), store: store, clock: ManualClock(),
            settings: settings, logger: quietLogger()
        ) { _ in }
    }

    private static func run(_ key: String) throws -> ActorAddress {
        ActorAddress(kind: try ActorKind("jobs"), key: try ActorKey([key]))
    }

    private func queue() throws -> ActorAddress { try #require(ActorAddress(task: "render")) }

    private func settle() {
        while host.step() || host.hasWork(0) {}
    }

    /// Restarts the node without its deferred records.
    func crash() throws {
        store = HeldStore(store.base.reopened(), hasSingleJournal: store.hasSingleJournal)
        host.abandon()
        host = try Self.makeHost(on: store, seed: seed)
        settle()
    }

    /// Returns nil if the request still waits when the node is idle.
    func perform(
        _ operation: ActorRequest.Operation, at target: ActorAddress, stream: ReplyChannel? = nil
    ) -> Result<ActorReply, ActorError>? {
        let replies: Received<Result<ActorReply, ActorError>> = Received()
        var request = ActorRequest(target: target, operation: operation)
        request.stream = stream
        host.submit(request) { replies.add($0) }
        settle()
        return replies.take().first
    }

    /// Returns nil if the lease is lost.
    private func payload(of operation: ActorRequest.Operation, at target: ActorAddress) throws -> Payload? {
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

    func count(of state: String) throws -> Int? {
        try payload(of: .describe, at: queue())?["task"]?[state]?.integer.map { Int($0) }
    }

    func connect(_ worker: String) throws {
        let channel = ReplyChannel(StreamStart(credit: 1 << 30)) { [offers] part in
            guard case .value(let event, _) = part, event["type"]?.string == "offer",
                let lease = Lease(event["lease"]?.string ?? ""), let key = event["key"]?.strings?.first,
                let run = try? Self.run(key)
            else { return }
            offers.add(Offer(lease: lease, run: run))
        }
        _ = perform(.job(.work(worker: worker, slots: 1)), at: try queue(), stream: channel)
    }

    func takeOffers() -> [Offer] {
        settle()
        return offers.take()
    }
}
