import ApusBase
import ApusProtocol
import Testing

@testable import ApusActorCore

@Suite("The queue of a remote task")
struct WorkerPoolTests {
    private static let key = "apus:task/t"

    private static func entry(_ number: UInt64) throws -> LimitEntry {
        var entry = LimitEntry(
            .init(source: PartitionID(1), number: number), actor: ActorID(rawValue: 7),
            address: try #require(ActorAddress(path: "job/a")), step: "s", cost: 1, since: 5)
        entry.demand = LimitDemand()
        entry.secret = "7-x"
        return entry
    }

    @Test(
        "No worker is offered more than its free slots, and no slot is idle while a step waits",
        arguments: UInt64(1)...10)
    func offersMatchFreeSlots(seed: UInt64) throws {
        var random = SplitMix64(seed: seed)
        var queue = LimitQueue(key: Self.key)
        var now = UInt64(5)
        var stored: [[UInt8]: [UInt8]] = [:]
        var open = [UInt64]()
        var slots = [String: Int]()
        var offered = [UInt64: String]()
        var running = [UInt64: String]()
        func connect(_ worker: String, _ count: Int?) {
            slots[worker] = count
            offered = offered.filter { $0.value != worker }
        }
        for number in UInt64(1)...300 {
            let worker = "w\(Int.random(in: 0..<4, using: &random))"
            let step = open.randomElement(using: &random) ?? 0
            let id = LimitEntry.ID(source: PartitionID(1), number: step)
            switch Int.random(in: 0..<12, using: &random) {
            case 0...2:
                try queue.acquire(Self.entry(number), declaring: LimitRule())
                open.append(number)
            case 3, 4:
                connect(worker, [nil, 0, 1, 3, 3].randomElement(using: &random) ?? nil)
                queue.connectWorker(worker, slots: slots[worker], offerMicros: 10)
            case 5...7 where open.contains(step) && running[step] == nil:
                // Sometimes a worker starts an offer that has expired, or that a crash has lost.
                running[step] =
                    offered.removeValue(forKey: step).flatMap { number % 4 == 0 ? nil : $0 } ?? worker
                try queue.startJob(id, on: running[step] ?? "", at: now)
            case 8, 9:
                if number % 2 == 0 {
                    try queue.release(id, pauseMicros: 0, at: now)
                } else {
                    try queue.endJob(id, as: .finished, at: now)
                }
                offered[step] = nil
                running[step] = nil
                open = open.filter { $0 != step }
            case 10 where number % 3 == 0:
                queue =
                    try LimitQueue.restore(stored.map { ($0.key, $0.value) }).values.first
                    ?? LimitQueue(key: Self.key)
                slots = [:]
                offered = [:]
            default: now += 3
            }
            func used(_ worker: String) -> Int { [offered, running].joined().count { $0.value == worker } }
            let progress = queue.advance(at: now) { _ in true }
            queue.assertInvariants()
            for case .ofPartition(let operation) in progress.operations {
                if case .put(_, let id, let value) = operation { stored[id] = value }
                if case .delete(_, let id) = operation { stored[id] = nil }
            }
            for (worker, event) in progress.workerEvents {
                if event == .disconnect { connect(worker, nil) }
                guard case .offer(let entry) = event else { continue }
                #expect(
                    used(worker) < slots[worker] ?? 0 && offered[entry.id.number] == nil
                        && running[entry.id.number] == nil)
                offered[entry.id.number] = worker
            }
            #expect(
                offered.count + running.count == open.count || slots.allSatisfy { used($0.key) >= $0.value })
            let task = try #require(queue.task(at: now))
            #expect(task.running == running.count && task.waiting == open.count - running.count)
        }
    }

    /// Runs 24 steps with four attempts each. The workers whose names begin with `broken` fail at once.
    private func runBacklog(on workers: [String], seed: UInt64) throws -> (failed: Int, named: [String]) {
        var random = SplitMix64(seed: seed)
        var queue = LimitQueue(key: Self.key)
        var attempts: [String: Int] = [:]
        var ends: [(time: UInt64, job: LimitEntry, end: JobEnd)] = []
        var number: UInt64 = 0
        var failedCount = 0
        func enqueue(_ step: String) throws {
            number += 1
            attempts[step, default: 0] += 1
            var entry = try Self.entry(number)
            entry.step = step
            try queue.acquire(entry, declaring: LimitRule())
        }
        for worker in workers.shuffled(using: &random) {
            queue.connectWorker(worker, slots: Int.random(in: 1...3, using: &random), offerMicros: 10_000_000)
        }
        for step in 0..<24 { try enqueue("\(step)") }
        var now: UInt64 = 5
        for _ in 0..<2_000 where queue.holderCount + queue.waitingCount > 0 {
            for (time, job, end) in ends where time <= now {
                try queue.endJob(job.id, as: end, at: now)
                guard end == .failed else { continue }
                if attempts[job.step] == 4 { failedCount += 1 } else { try enqueue(job.step) }
            }
            ends.removeAll { $0.time <= now }
            let progress = queue.advance(at: now) { _ in true }
            queue.assertInvariants()
            for case (let worker, .offer(let job)) in progress.workerEvents {
                try queue.startJob(job.id, on: worker, at: now)
                let isBroken = worker.hasPrefix("broken")
                let micros = isBroken ? 1_000 : UInt64.random(in: 1_000_000...10_000_000, using: &random)
                ends.append((now + micros, job, isBroken ? .failed : .finished))
            }
            now = (ends.map(\.time) + [progress.deadline].compactMap { $0 }).min() ?? now
        }
        #expect(queue.holderCount + queue.waitingCount == 0, "every step is offered")
        let named = queue.task(at: now)?.workers.filter { $0.consecutiveFailures != nil }.map(\.name)
        return (failedCount, named ?? [])
    }

    @Test("W122: broken workers do not use up retries, and never block a step", arguments: UInt64(1)...10)
    func brokenWorkersDoNotFailTheBacklog(seed: UInt64) throws {
        for broken in [["broken"], ["broken-1", "broken-2"]] {
            #expect(try runBacklog(on: broken + ["a", "b"], seed: seed) == (0, broken))
            #expect(try runBacklog(on: broken, seed: seed) == (24, broken))
        }
    }

    @Test("Free workers receive offers in turn")
    func workersTakeTurns() throws {
        var queue = LimitQueue(key: Self.key)
        for worker in ["a", "b", "c"] { queue.connectWorker(worker, slots: 5, offerMicros: 10) }
        for number in UInt64(1)...6 { try queue.acquire(Self.entry(number), declaring: LimitRule()) }
        let progress = queue.advance(at: 5) { _ in true }
        #expect(progress.workerEvents.map(\.worker).joined() == "abcabc" && progress.grants.isEmpty)
    }

    @Test("The encodings of jobs match the golden bytes")
    func goldenBytesOfVersion5() throws {
        let demand: [UInt8] = [0, 0, 0, 0, 0, 0]
        let address: [UInt8] = [3, 106, 111, 98, 1, 1, 97]
        let messages: [(LimitMessage, [UInt8])] = [
            (.queueJob(step: "s", LimitDemand(), secret: "x"), [1, 7, 1, 115] + demand + [1, 120]),
            (.startJob(number: 9, worker: "w"), [1, 8, 9, 1, 119]),
            (.endJob(number: 9, .workerLost), [1, 9, 9, 1]), (.endJob(number: 9, .timedOut), [1, 9, 9, 2]),
            (.endJob(number: 9, .failed), [1, 9, 9, 4]), (.endJob(number: 9, .declined), [1, 9, 9, 5]),
        ]
        for (message, bytes) in messages {
            #expect(try message.encoded() == bytes && LimitMessage.decode(bytes) == message)
        }
        var entry = try Self.entry(4)
        entry.worker = "w"
        let entryParts: [[UInt8]] = [
            [3, 0, 0, 1, 4, 7], address, [1, 115, 1, 5], demand, [0, 3, 55, 45, 120, 1, 1, 119],
        ]
        #expect(
            try entry.encoded() == Array(entryParts.joined()) && LimitEntry.decode(entry.encoded()) == entry)
        let claimParts: [[UInt8]] = [
            [3, 4, 7], address, [1, 115, 1, 1, 116, 4],
            [1, 120, 1, 119, 1, 107, 1, 115, 2, 30, 0, 5, 1, 1, 112, 3], [0, 0],
        ]
        let claim = try ClaimRecord.decode(Array(claimParts.joined()))
        #expect(
            claim.stage == .leased && claim.job?.valueCount == 5
                && claim.encoded() == Array(claimParts.joined()))
    }

    @Test("The encodings of a next job match the golden bytes")
    func goldenBytesOfNextJobs() throws {
        let message: LimitMessage = .nextJob(number: 9, step: "s")
        #expect(
            try message.encoded() == [1, 10, 9, 1, 115] && LimitMessage.decode(message.encoded()) == message)
        let head: [UInt8] = [4, 4, 7, 3, 106, 111, 98, 1, 1, 97, 1, 115, 1, 1, 116, 4]
        let job: [UInt8] = [1, 120, 1, 119, 1, 107, 1, 115, 2, 30, 0, 0, 0, 6]
        let claim = try ClaimRecord.decode(head + job + [0, 0])
        #expect(claim.job?.number == 6 && claim.encoded() == head + job + [0, 0])
    }
}
