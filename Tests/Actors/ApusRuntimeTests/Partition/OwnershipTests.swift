import Apus
import ApusBase
import ApusExecutor
import ApusProtocol
import ApusRuntime
import ApusStorage
import Synchronization
import Testing

@testable import WorkflowTrials

@Suite("Partition takeover")
struct TakeoverTests {
    @Test("Requests fail before a partition is owned, and wait in order until it is served")
    func requestsWaitUntilPartitionIsServed() async throws {
        let node = try MovingNode()
        node.store.holdServing()
        #expect(try await node.perform(.add()) == "node.not_owner")
        #expect(try await node.perform(.describe) == "node.not_owner")
        node.store.becomeOwner(node.partition)
        try node.submit("made", .getOrCreate(input: nil))
        for number in 1...3 { try node.submit("\(number)", .add()) }
        try node.submit("count", .count)
        await node.settle()
        #expect(node.replies.all == [])
        // Other partitions are still not owned.
        #expect(try await node.perform(.add(), key: node.otherKey()) == "node.not_owner")
        #expect(await node.host.servedPartitions() == [])
        node.store.serve(node.partition)
        #expect(await node.replies(5) == ["made: created", "1: 1", "2: 2", "3: 3", "count: 3"])
        #expect(await node.host.servedPartitions() == [node.partition])
        #expect(await node.host.status().text.contains(#""partitionsServed":1,"#))
        try await node.host.stop()
    }

    @Test("The queue of an unserved partition is bounded, and expired or abandoned requests leave it")
    func waitQueueIsBounded() async throws {
        let node = try MovingNode(settings: HostSettings(shards: 1, arrivalsMax: 3))
        node.store.holdServing()
        node.store.becomeOwner(node.partition)
        try node.submit("short", .add(), timeLeftMillis: 1_000)
        let gone = try node.submit("gone", .add())
        try node.submit("patient", .add())
        try node.submit("much", .add())
        #expect(await node.replies(1) == ["much: node.overloaded"])
        node.clock.advance(by: .seconds(2))
        node.host.abandon(gone)
        try node.submit("later", .add())
        try node.submit("latest", .add())
        #expect(await node.replies(2).dropFirst() == ["short: request.deadline_exceeded"])
        node.store.serve(node.partition)
        #expect(await node.replies(5).dropFirst(2) == ["patient: 1", "later: 2", "latest: 3"])
        try await node.host.stop()
    }

    @Test("Turns wait until the state store has applied all earlier epochs")
    func turnsWaitForEarlierEpochs() async throws {
        let node = try MovingNode()
        await node.acquirePartition()
        #expect(try await node.perform(.add(5)) == "5")
        node.store.holdApplying()
        #expect(try await node.perform(.add(2)) == "7")
        node.store.standDown(node.partition)
        node.store.becomeOwner(node.partition)
        try node.submit("count", .count)
        await node.settle()
        #expect(node.replies.all == [])
        #expect(node.store.applyRequests == [node.partition])
        node.store.apply(node.partition)
        #expect(await node.replies(1) == ["count: 7"])
        try await node.host.stop()
    }

    @Test("D43: a sleep ends on time in a partition that is hours ahead", arguments: [1, 1_000])
    func timersRunAheadOfTheClock(idleSeconds: Int) async throws {
        let settings = HostSettings(shards: 1, idleOverride: .seconds(idleSeconds))
        let node = try MovingNode(settings: settings) { workflow, _ in
            try await workflow.sleep("nap", for: .seconds(99))
        }
        node.store.becomeOwner(node.partition, time: (node.clock.reading().wall + .hours(8)).rawValue)
        #expect(try await node.perform(.getOrCreate(input: nil)) == "created")
        func isCompleted() async -> Bool {
            (try? await node.perform(.describe))?.contains(#""status":"completed""#) == true
        }
        for seconds in [1, 2, 96] {
            node.clock.advance(by: .seconds(seconds))
            await node.settle()
        }
        #expect(await !isCompleted())
        node.clock.advance(by: .seconds(1))
        await node.waitUntil(isCompleted)
        try await node.host.stop()
    }

    @Test("An epoch begins with its start record, and partition time continues from the log's end")
    func partitionTimeContinuesFromLog() async throws {
        let node = try MovingNode()
        let hour: UInt64 = 3_600_000_000
        let later = node.clock.reading().wall.rawValue + hour
        node.store.holdCommits()
        node.store.becomeOwner(node.partition, time: later)
        await node.settle()
        #expect(node.store.uncommittedCount(node.partition) == 1)
        node.store.resumeCommits()
        try node.submit("made", .getOrCreate(input: nil))
        #expect(await node.replies(1) == ["made: created"])
        let address = try MovingNode.address("a")
        let stored = node.store.base.actor(at: address, in: node.partition)
        #expect(stored?.id.rawValue == 2)
        #expect(stored?.createdAt == later)
        #expect(await node.host.metrics().first { $0.name == "apus_clock_offset_seconds" }?.value == 3_600)
        #expect(node.store.base.logEnd(of: node.partition).epoch == Epoch(rawValue: 1))
        try await node.host.stop()
    }

    @Test("R17 W3: replies, events and step effects wait for the partition's commit")
    func outputWaitsForCommit() async throws {
        let node = try MovingNode { workflow, log in
            try await workflow.step("first") { log.record("first") }
        }
        await node.acquirePartition()
        _ = try node.host.subscribe(to: "changed", of: MovingNode.address("a")) { [replies = node.replies] in
            replies.note("event \($0.payload.text)")
        }
        node.store.holdCommits()
        try node.submit("made", .getOrCreate(input: nil))
        try node.submit("one", .add())
        await node.settle()
        #expect(node.replies.all == [])
        #expect(node.effectCount("first") == 0)
        node.store.commit(node.partition, 1)
        #expect(await node.replies(1) == ["made: created"])
        node.store.commit(node.partition, 1)
        #expect(await node.replies(3).dropFirst() == ["event 1", "one: 1"])
        await node.waitUntil { node.effectCount("first") == 1 }
        node.store.resumeCommits()
        try await node.host.stop()
    }

    @Test(
        "Reads require a confirmation of ownership, but writes do not"
    )
    func readsNeedOwnershipConfirmation() async throws {
        let node = try MovingNode()
        await node.acquirePartition()
        _ = try await node.perform(.add(4))
        node.store.setConfirmation(.no)
        let reads: [ActorRequest.Operation] = [
            .count, .describe, .history, .getOrCreate(input: nil), .create(input: nil),
            .action("refuse", input: Payload("1")),
        ]
        for read in reads {
            let told = try await node.perform(read)
            #expect(told == "node.moved", "\(read)")
        }
        let absent = try node.otherKeyOfPartition()
        #expect(try await node.perform(.describe, key: absent) == "node.moved")
        await #expect(throws: ActorError.moved) { try await node.host.list(kind: nil, after: nil, limit: 5) }
        #expect(try await node.perform(.add()) == "5")
        node.store.setConfirmation(.held)
        try node.submit("count", .count)
        await node.settle()
        #expect(node.replies.all == [])
        #expect(node.store.pendingConfirmationCount == 1)
        #expect(try await node.perform(.add()) == "6")
        // The query returns 5, not 6, because it read the count before the last `add`.
        node.store.completeConfirmations(true)
        #expect(await node.replies(1) == ["count: 5"])
        node.store.setConfirmation(.yes)
        #expect(try await node.perform(.count) == "6")
        try await node.host.stop()
    }

    @Test("A12: a read waits for both its commit and its ownership confirmation")
    func readWaitsForCommitAndConfirmation() async throws {
        let node = try MovingNode()
        await node.acquirePartition()
        _ = try await node.perform(.add(4))
        for proofFirst in [true, false] {
            let before = node.replies.all.count
            node.store.setConfirmation(.held)
            node.store.holdCommits()
            try node.submit("add", .add())
            try node.submit("count", .count)
            // The read must not wait for this later write.
            try node.submit("later", .add())
            await node.settle()
            if proofFirst {
                node.store.completeConfirmations(true)
            } else {
                node.store.commit(node.partition, 1)
            }
            await node.settle()
            #expect(!node.replies.all.dropFirst(before).contains { $0.hasPrefix("count") })
            if proofFirst {
                node.store.commit(node.partition, 1)
            } else {
                node.store.completeConfirmations(true)
            }
            await node.settle()
            let count = proofFirst ? 5 : 7
            #expect(node.replies.all.dropFirst(before).sorted() == ["add: \(count)", "count: \(count)"])
            node.store.resumeCommits()
            await node.settle()
        }
        node.store.setConfirmation(.yes)
        try await node.host.stop()
    }

    @Test(
        "A95: a list is an error until every partition is served",
        arguments: [nil, ActorAddress.limitKind, ActorAddress.taskKind])
    func incompleteListIsAnError(kind: String?) async throws {
        let node = try MovingNode()
        for number in 0..<node.store.identity.ring.partitionCount {
            await #expect(throws: ActorError.moved) {
                try ActorPage(await node.host.list(kind: kind, after: nil, limit: 5)).requiringAllPartitions()
            }
            node.store.becomeOwner(PartitionID(rawValue: UInt32(number)))
            await node.waitUntil { await node.host.servedPartitions().count == number + 1 }
        }
        #expect(
            try ActorPage(await node.host.list(kind: kind, after: nil, limit: 5)).requiringAllPartitions()
                .actors.isEmpty)
        try await node.host.stop()
    }

    @Test("Only owned partitions are listed, and a stop fails requests to unserved partitions")
    func listsOnlyOwnedPartitions() async throws {
        let node = try MovingNode()
        let other = try node.otherKey()
        let others = node.store.identity.ring.partition(of: try MovingNode.address(other))
        await node.acquirePartition()
        node.store.becomeOwner(others)
        await node.waitUntil { await node.host.servedPartitions().count == 2 }
        _ = try await node.perform(.add())
        _ = try await node.perform(.add(), key: other)
        func listed() async throws -> [Bool] {
            let list = try await node.host.list(kind: nil, after: nil, limit: 10).text
            return [#"["a"]"#, #"["\#(other)"]"#].map { list.contains($0) }
        }
        #expect(try await listed() == [true, true])
        node.store.standDown(others)
        #expect(try await listed() == [true, false])
        node.store.holdCommits()
        node.store.becomeOwner(others)
        try node.submit("waits", .add(), key: other)
        await node.settle()
        #expect(node.replies.all == [])
        try await node.host.stop()
        #expect(node.replies.all == ["waits: node.stopping"])
    }
}

extension MovingNode {
    /// Returns an unused key in the partition of "a".
    fileprivate func otherKeyOfPartition() throws -> String {
        for number in 0..<1_000 {
            let key = "absent\(number)"
            if store.identity.ring.partition(of: try Self.address(key)) == partition { return key }
        }
        throw ConditionNotMet()
    }
}
