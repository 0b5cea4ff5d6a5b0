import Apus
import ApusBase
import ApusExecutor
import ApusProtocol
import ApusRuntime
import ApusTesting
import Logging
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

    @Test(
        "W93 W230 W231: losing a queue's records neither repeats nor loses a job, nor exceeds a bound",
        arguments: [false, true])
    func jobsSurviveLostOffers(startsNextJobs: Bool) throws {
        var lossCount = 0
        var nextJobCount = 0
        for seed in UInt64(1)...TestTier.choose(quick: 6, system: 60) {
            var scenario = try CrashScenario(seed: seed, startsNextJobs: startsNextJobs)
            for _ in 0..<50 {
                try scenario.performRandomEvent()
            }
            try scenario.complete()
            lossCount += scenario.lossCount
            nextJobCount += scenario.nextJobCount
        }
        #expect((nextJobCount > 0) == startsNextJobs)
        #expect(lossCount > 0, "a crash must lose deferred records")
    }
}

/// Workers that keep their offers and jobs through the crashes of a node.
private struct CrashScenario {
    private static let keys: [String] = ["a", "b", "c", "d"]

    private let node: JobNode
    private let seed: UInt64
    private let startsNextJobs: Bool
    private let concurrency: Int?
    private var random: SplitMix64
    private var uncreatedKeys: ArraySlice<String> = Self.keys[...]
    private var offers: [JobNode.Offer] = []
    private var running: [JobNode.Offer] = []
    private var startedSteps: Set<String> = []
    private(set) var lossCount: Int = 0
    private(set) var nextJobCount: Int = 0

    init(seed: UInt64, startsNextJobs: Bool) throws {
        self.seed = seed
        self.startsNextJobs = startsNextJobs
        random = SplitMix64(seed: seed)
        node = try JobNode(seed: seed)
        concurrency = seed.isMultiple(of: 3) ? 2 : nil
        if let concurrency { try node.setRule(#"{"concurrency":\#(concurrency)}"#) }
        // A waiting step prevents next jobs, so their runs arrive one at a time.
        for _ in 0..<(startsNextJobs ? 1 : Self.keys.count) {
            try createRun()
        }
    }

    private mutating func createRun() throws {
        if let key = uncreatedKeys.popFirst() { try node.create(key) }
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
        default:
            #expect(try node.count(of: "running") == running.count, "seed \(seed)")
            if running.isEmpty { try createRun() }
        }
    }

    /// Finishes all runs without the help of an expired lease or offer.
    mutating func complete() throws {
        try node.connect("last")
        repeat {
            try startJob()
            try finishJob()
            if running.isEmpty { try createRun() }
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
        guard let offer = offers.popLast(), !running.contains(where: { $0.lease == offer.lease }) else {
            return
        }
        guard let assignment = try node.start(offer) else { return }
        try run(offer, assignment)
    }

    private mutating func run(_ offer: JobNode.Offer, _ assignment: Payload) throws {
        let step = try #require(assignment["idempotencyKey"]?.string)
        let isFirstStart = startedSteps.insert(step).inserted
        #expect(isFirstStart, "seed \(seed)")
        running.append(offer)
        if let concurrency { #expect(running.count <= concurrency, "seed \(seed)") }
    }

    private mutating func finishJob() throws {
        guard let job = running.popLast() else { return }
        guard startsNextJobs, job.permitsNext else {
            #expect(try node.finish(job), "seed \(seed)")
            return
        }
        var next = try node.finishAndStartNext(job)
        if Bool.random(using: &random) {
            // The response is lost in a crash.
            try node.crash()
            try node.connect("last")
            let repeated = try node.finishAndStartNext(job)
            #expect(repeated?.job == next?.job, "seed \(seed)")
            next = repeated
        }
        guard let next else { return }
        nextJobCount += 1
        try run(next.job, next.assignment)
    }
}
