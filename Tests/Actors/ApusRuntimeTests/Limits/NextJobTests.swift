import Apus
import ApusBase
import ApusProtocol
import ApusRuntime
import Testing

@testable import WorkflowTrials

@Suite("A job's result starts the run's next job")
struct NextJobTests {
    private func startFirstJob(of key: String = "a", on node: JobNode) throws -> JobNode.Offer {
        try node.connect("w")
        try node.create(key)
        let offer = try #require(node.takeOffers().first)
        #expect(try node.start(offer) != nil)
        return offer
    }

    private func holder(on node: JobNode) throws -> String? {
        try node.payload(of: .describe, at: node.queue())?["holders"]?.elements?.first?["step"]?.string
    }

    @Test("W231: a next job needs one commit and no offer", arguments: [false, true])
    func nextJobNeedsOneCommit(isSingleNode: Bool) throws {
        let node = try JobNode(hasSingleJournal: isSingleNode)
        var job = try startFirstJob(on: node)
        #expect(job.permitsNext)
        let before = node.store.commitCount
        for number in 1..<JobNode.stepCount {
            let next = try #require(try node.finishAndStartNext(job))
            #expect(next.assignment["input"]?.text == "\(number)" && next.assignment["attempt"]?.text == "1")
            job = next.job
        }
        #expect(node.store.commitCount - before == JobNode.stepCount - 1)
        #expect(try node.count(of: "running") == 1)
        #expect(try node.finishAndStartNext(job) == nil)
        #expect(try node.output(of: "a")?.text == "\(JobNode.stepCount)")
        #expect(try node.count(of: "running") == 0)
        #expect(node.takeOffers().isEmpty)
    }

    @Test("R17: the next job waits for the commit of the result")
    func nextJobWaitsForCommit() throws {
        let node = try JobNode()
        let job = try startFirstJob(on: node)
        node.store.holdDurable()
        let reply = node.submit(
            .job(.finish(job.lease, .output(Payload("1")), startsNext: true)), at: job.run)
        #expect(reply() == nil)
        node.store.releaseDurable()
        node.advance(by: .zero)
        guard case .output(let output)? = try reply()?.get() else {
            Issue.record("the finish has no output")
            return
        }
        #expect(output["next"] != nil)
    }

    @Test("W93: only a repeated finish returns the next job, also after a crash", arguments: [false, true])
    func repeatedFinishReturnsTheSameJob(crashes: Bool) throws {
        let node = try JobNode()
        let first = try startFirstJob(on: node)
        let second = try #require(try node.finishAndStartNext(first))
        if crashes { try node.crash() }
        #expect(try node.finishAndStartNext(first)?.assignment == second.assignment)
        #expect(try node.start(first) == nil)
        #expect(try !node.finish(first))
        #expect(try node.finish(second.job))
        #expect(try node.finishAndStartNext(first) == nil)
    }

    @Test("W231: a crash between any two records runs each job once, and leaks no slot", arguments: 0...3)
    func crashBetweenRecords(keptCount: Int) throws {
        let node = try JobNode()
        let first = try startFirstJob(on: node)
        node.store.holdDurable()
        node.store.loseRecords(after: keptCount)
        _ = node.submit(.job(.finish(first.lease, .output(Payload("1")), startsNext: true)), at: first.run)
        try node.crash()
        var inputs: [String?] = []
        if let next = try node.finishAndStartNext(first) {
            inputs.append(next.assignment["input"]?.text)
            #expect(try node.finish(next.job))
        }
        try node.connect("w")
        while let offer = node.takeOffers().first {
            inputs.append(try node.start(offer)?["input"]?.text)
            #expect(try node.finish(offer))
        }
        #expect(inputs == ["1", "2", "3"])
        #expect(try node.output(of: "a")?.text == "\(JobNode.stepCount)")
        #expect(try node.count(of: "running") == 0)
    }

    @Test("No job starts in a kept slot before the format version is raised")
    func olderFormatHasNoNextJobs() throws {
        let node = try JobNode()
        node.store.formatVersion = .v10
        #expect(try node.finishAndStartNext(startFirstJob(on: node)) == nil)
        #expect(node.takeOffers().count == 1)
    }

    @Test(
        "A step that needs more than the same task returns the slot",
        arguments: ["other-task", "limit", "sleep"])
    func otherStepReturnsTheSlot(key: String) throws {
        let node = try JobNode()
        let job = try startFirstJob(of: key, on: node)
        #expect(try node.finishAndStartNext(job) == nil)
        #expect(try node.count(of: "running") == 0)
        #expect(node.takeOffers().count == (key == "limit" ? 1 : 0))
    }

    @Test("W231: a permit ends after 250 ms, and with its epoch", arguments: [false, true])
    func permitEnds(crashes: Bool) throws {
        let node = try JobNode()
        let first = try startFirstJob(on: node)
        node.advance(by: .milliseconds(249))
        let second = try #require(try node.finishAndStartNext(first))
        if crashes { try node.crash() } else { node.advance(by: .milliseconds(1)) }
        #expect(try node.finishAndStartNext(second.job) == nil)
        if crashes { try node.connect("w") }
        #expect(node.takeOffers().count == 1)
    }

    @Test("A bound or a waiting step prevents a permit", arguments: [false, true])
    func contentionPreventsPermits(isBounded: Bool) throws {
        let node = try JobNode()
        if isBounded { try node.setRule(#"{"concurrency":5}"#) } else { try node.create("b") }
        try node.create("a")
        try node.connect("w")
        #expect(node.takeOffers().map(\.permitsNext) == [false])
    }

    @Test("W231: the response to a new bound waits until all permits have ended")
    func boundWaitsForPermits() throws {
        let node = try JobNode()
        let job = try startFirstJob(on: node)
        let reply = node.submit(.action("set", input: Payload(#"{"concurrency":0}"#)), at: try node.queue())
        node.advance(by: .milliseconds(249))
        #expect(reply() == nil)
        node.advance(by: .milliseconds(1))
        #expect(try reply()?.get() != nil)
        #expect(try node.finishAndStartNext(job) == nil)
        #expect(node.takeOffers().isEmpty)
    }

    @Test("The task lists the step of a next job after its first beat")
    func beatNamesTheStep() throws {
        let node = try JobNode()
        let next = try #require(try node.finishAndStartNext(startFirstJob(on: node))).job
        #expect(try holder(on: node) == "job-0")
        #expect(try node.payload(of: .job(.beat(next.lease, JobRequest.Beat())), at: next.run) != nil)
        #expect(try holder(on: node) == "job-1")
    }

    @Test("A cancellation ends a next job, and frees its slot")
    func cancellationEndsNextJob() throws {
        let node = try JobNode()
        let next = try #require(try node.finishAndStartNext(startFirstJob(on: node))).job
        _ = try node.payload(of: .destroy, at: next.run)
        #expect(try !node.finish(next))
        #expect(try node.count(of: "running") == 0)
    }
}
