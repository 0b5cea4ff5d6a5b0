import Apus
import ApusBase
import ApusProtocol
import ApusStorage
import TestTiers
import Testing

@testable import ApusExecutor
@testable import ApusRuntime

@Suite("Loading actors that are not cached")
struct ActorLoaderTests {
    private enum Change { case write, describe, destroy, forward, plan }

    private struct Submission {
        let number: Int
        let actor: Int
        let change: Change
    }

    /// The actor that sends all messages. Actors 0 and 1 are deleted, and 2 and 3 get messages and timers.
    private static let sender: Int = 4

    @Test(
        "D231: delayed loads lose, repeat and reorder nothing, despite deletions, handovers and lost epochs")
    func generatedSchedulesMatchModel() throws {
        for seed in 1...UInt64(TestTier.choose(quick: 16, system: 120)) {
            var random = SplitMix64(seed: seed)
            let cold = try ColdNode(seed: seed, reportsHits: !seed.isMultiple(of: 4))
            var submissions: [Submission] = []
            for number in 0..<80 {
                submissions.append(try submit(number, to: cold, &random))
                for _ in 0..<random.next() % 5 { disturb(cold, &random) }
            }
            cold.handOver(.cancel)
            for _ in 0..<6 {
                cold.completeAllReads()
                cold.advance(seconds: 30)
            }
            cold.completeAllReads()
            for actor in 0..<Self.sender {
                try check(actor, after: submissions.filter { $0.actor == actor }, in: cold, "seed \(seed)")
            }
            let partition = try #require(cold.node.host.shards[0].partitions[cold.node.partition])
            #expect(partition.actors.allSlots.isEmpty && !partition.loader.isBusy, "seed \(seed)")
            #expect(!cold.node.host.isStarting, "seed \(seed)")
        }
    }

    private func submit(_ number: Int, to cold: ColdNode, _ random: inout SplitMix64) throws -> Submission {
        let actor = Int(random.next() % 4)
        let changes: [Change] =
            actor < 2 ? [.write, .write, .describe, .destroy] : [.write, .forward, .plan]
        let change = try #require(changes.randomElement(using: &random))
        switch change {
        case .write: try cold.write(number, to: actor)
        case .describe: try cold.submit(number, .describe, to: actor)
        case .destroy: try cold.submit(number, .destroy, to: actor)
        case .plan: try cold.submit(number, .action("plan", input: Payload("\(number)")), to: actor)
        case .forward:
            let letter = Payload(encoding: Daybook.Letter(key: cold.keys[actor], number: number))
            try cold.submit(number, .action("forward", input: letter), to: Self.sender)
        }
        return Submission(number: number, actor: actor, change: change)
    }

    private func disturb(_ cold: ColdNode, _ random: inout SplitMix64) {
        switch random.next() % 50 {
        case 0: cold.beginEpoch()
        case 1: cold.handOver(.begin {})
        case 2..<6: cold.handOver(.cancel)
        case 6: cold.disk.setAvailable(random.next() % 4 > 0)
        case 7..<14: cold.node.clock.advance(by: .seconds(11))
        case 14..<20:
            cold.runUntilIdle()
            cold.disk.evict()
        case 20..<36 where cold.disk.pendingCount > 0:
            cold.disk.complete(Int.random(in: 0..<cold.disk.pendingCount, using: &random))
        default: cold.node.host.step()
        }
    }

    /// Compares an actor with a model that performs the accepted requests in the order of their submission.
    private func check(
        _ actor: Int, after submissions: [Submission], in cold: ColdNode, _ seed: Comment
    ) throws {
        let rejections = [ActorError.moved, .notOwner].map { "\($0.group).\($0.code)" }
        var model = Daybook.State()
        for submission in submissions {
            let replies = cold.replies(to: submission.number)
            try #require(replies.count == 1, seed)
            if rejections.contains(replies[0]) { continue }
            switch submission.change {
            case .write:
                model.written.append(submission.number)
                try #require(replies[0] == Payload(encoding: model.written).text, seed)
            case .describe, .destroy:
                try #require((replies[0] == "actor.not_found") == model.written.isEmpty, seed)
                if submission.change == .destroy { model.written = [] }
            case .forward: model.received.append(submission.number)
            case .plan: model.reminders.append(submission.number)
            }
        }
        let stored = try cold.storedState(of: actor)
        #expect(stored.written == model.written, seed)
        #expect(stored.received == model.received, seed)
        #expect(stored.reminders.sorted() == model.reminders, seed)
    }

    @Test("D230: an awake actor responds during a load, and a cached actor needs no reader")
    func onlyUncachedActorsWait() throws {
        let cold = try ColdNode()
        try cold.write(1, to: 0)
        cold.completeAllReads()
        cold.advance(seconds: 11)
        try cold.write(2, to: 0)
        try cold.write(3, to: 1)
        try cold.write(4, to: 0)
        cold.runUntilIdle()
        #expect(cold.node.replies.all == ["1: [1]", "2: [1,2]", "4: [1,2,4]"])
        cold.completeAllReads()
        #expect(cold.replies(to: 3) == ["[3]"])
    }

    @Test("A request does not wait for all timers that are due")
    func requestsAlternateWithTimers() throws {
        let cold = try ColdNode()
        for actor in 0..<4 { try cold.submit(actor, .action("plan", input: Payload("1")), to: actor) }
        cold.completeAllReads()
        cold.advance(seconds: 11)
        cold.disk.evict()
        cold.advance(seconds: 30)
        try cold.write(9, to: 4)
        for _ in 0..<3 {
            try #require(cold.disk.pendingCount == 1)
            cold.disk.complete()
            cold.runUntilIdle()
        }
        #expect(cold.replies(to: 9) == ["[9]"])
        #expect(cold.disk.pendingCount == 1)
    }

    @Test("A request that is cancelled, late or beyond the limit during a load has no effect")
    func unstartedRequestsHaveNoEffect() throws {
        let cold = try ColdNode(waitersMax: 1)
        cold.node.host.abandon(try cold.write(1, to: 0))
        let write = ActorRequest.Operation.action("write", input: Payload("2"))
        try cold.node.submit("2", write, key: cold.keys[1], kind: "diary", timeLeftMillis: 500)
        try cold.write(3, to: 2)
        try cold.write(4, to: 1)
        cold.runUntilIdle()
        cold.advance(seconds: 1)
        cold.completeAllReads()
        let late = ActorError.deadlineExceeded
        #expect(
            cold.node.replies.all == [
                "3: node.overloaded", "4: node.overloaded", "2: \(late.group).\(late.code)",
            ])
        for actor in 0..<3 { #expect(try cold.storedState(of: actor).written.isEmpty) }
    }

    @Test("A stop rejects the waiting requests without waiting for the disk")
    func stopDoesNotWait() throws {
        let cold = try ColdNode()
        try cold.write(1, to: 0)
        cold.node.host.beginStop()
        cold.runUntilIdle()
        let error = ActorError.stoppingBeforeStart
        #expect(cold.replies(to: 1) == ["\(error.group).\(error.code)"])
        cold.completeAllReads()
        #expect(try cold.storedState(of: 0).written.isEmpty)
    }

    @Test("A node is unhealthy while a read does not end")
    func stalledReadIsReported() throws {
        let cold = try ColdNode()
        cold.node.host.shards[0].executor.runningClock = .init { [clock = cold.node.clock] in
            clock.reading().monotonic
        }
        try cold.write(1, to: 0)
        cold.runUntilIdle()
        #expect(cold.node.host.healthProblem == nil)
        let shards: [Shard] = cold.node.host.shards
        var monitor = ReadMonitor()
        #expect(monitor.check(shards) == nil)
        cold.advance(seconds: 31)
        #expect(cold.node.host.healthProblem?.is(.nodeStandstill) == true)
        #expect(monitor.check(shards)?.hasSuffix("blocked for 31 s; check the disk") == true)
        #expect(monitor.check(shards) == nil)
        #expect(ReadMonitor.metrics(of: shards).map(\.value) == [1, 31])
        cold.completeAllReads()
        #expect(monitor.check(shards)?.hasSuffix("no longer blocked") == true)
        #expect(ReadMonitor.metrics(of: shards).map(\.value) == [0, 0])
        #expect(cold.node.host.healthProblem == nil)
    }
}
