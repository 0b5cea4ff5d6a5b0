import ApusActorCore
import ApusBase
import ApusProtocol

extension FuzzTarget {
    /// Checks that a decoded limit message, claim or override is unchanged after encoding and decoding again.
    package static let limitMessage = FuzzTarget("LimitMessage", corpus: limitMessages) { bytes in
        if let message = try? LimitMessage.decode(bytes),
            (try? LimitMessage.decode(message.encoded())) != message
        {
            return "a message changed: \(message)"
        }
        if let claim = try? ClaimRecord.decode(bytes), (try? ClaimRecord.decode(claim.encoded())) != claim {
            return "a claim changed: \(claim)"
        }
        // Use the input as the summary of a claim backlog, and as its only claim.
        for summary in [bytes, [1, 1, 0, 5, 1]] {
            let items: [PagedItems.Item] = [([0], summary), ([1] + [UInt8](repeating: 0, count: 16), bytes)]
            var backlog = ClaimBacklog(
                PagedItems(.claimBacklog) { from, _ in items.filter { !$0.id.lexicographicallyPrecedes(from) }
                })
            try? backlog.restore()
            if let entries = try? backlog.entries(of: .partition), entries.count > 1 {
                return "a claim appeared twice"
            }
        }
        guard let rule = try? LimitRule(document: Payload(bytes)) else { return nil }
        return (try? LimitRule(document: Payload(encoding: rule.document))) == rule
            ? nil : "a rule changed: \(rule)"
    }

    /// Restores a `LimitQueue` in which the input replaces one stored item. Checks that advancing the queue
    /// does not trap, and that its description is valid JSON.
    package static let limitQueue = FuzzTarget("LimitQueue", corpus: limitItems.map(\.value)) { bytes in
        for replaced in limitItems {
            let items = limitItems.map { (id: $0.id, value: $0.id == replaced.id ? bytes : $0.value) }
            guard var queue = (try? LimitQueue.restore(items))?.values.first else { continue }
            for time: UInt64 in [10, 1 << 50] {
                _ = queue.advance(at: time) { _ in true }
                let document = queue.document(at: time, stepsMax: 5).bytes
                if (try? JSONScanner.validate(document.span)) == nil { return "a description is not JSON" }
            }
        }
        return nil
    }

    private static let limitRule = LimitRule(concurrency: 1, rate: .init(count: 10, periodMicros: 1_000_000))

    private static let limitDemand: LimitDemand = {
        var demand = LimitDemand(concurrency: 1)
        for period: UInt64 in [1_000_000, 60_000_000] {
            demand.add(.init(count: 10, periodMicros: period), cost: 2)
        }
        demand.group.priority = -1
        demand.group.fairnessKey = "acme".exact
        demand.isReserving = true
        return demand
    }()

    private static let claimOfSeveralLimits: ClaimRecord = {
        var claim = ClaimRecord(.waiting, actor: .partition, address: limitUser, step: "ask", limit: "a")
        claim.remainingLimits = ["b", "c"].map { LimitRequest(key: $0, demand: limitDemand) }
        _ = claim.advanceToNextLimit()
        return claim
    }()

    private static let leasedClaim: ClaimRecord = {
        var claim = ClaimRecord(
            .leased, actor: .partition, address: limitUser, step: "ask", limit: "apus:task/t")
        claim.job = JobRecord(secret: "7-a")
        claim.job?.streamAttempts = ["progress".exact: 2]
        return claim
    }()

    private static let pagedClaim: [UInt8] = {
        var backlog = ClaimBacklog(PagedItems(.claimBacklog) { _, _ in [] })
        var place = [UInt8]?.none
        backlog.set(
            .init(sequence: 4, record: claimOfSeveralLimits, group: limitDemand.group, isInherited: false),
            exists: true, place: &place
        )
        guard case .ofPartition(.put(_, _, let value))? = backlog.items.operations.first else { return [] }
        return value
    }()

    private static let limitMessages: [[UInt8]] = [
        pagedClaim,
        leasedClaim.encoded(), LimitMessage.queueJob(step: "ask", limitDemand, secret: "7-a").encoded(),
        LimitMessage.startJob(number: 300, worker: "w").encoded(),
        LimitMessage.nextJob(number: 300, step: "ask").encoded(),
        LimitMessage.endJob(number: 300, .workerLost).encoded(),
        LimitMessage.demand(step: "ask", limitDemand).encoded(),
        LimitMessage.redeclare(number: 300, limitDemand).encoded(),
        LimitMessage.acquire(step: "ask", rule: limitRule, cost: 3).encoded(),
        LimitMessage.release(number: 300, pauseMicros: 1_000).encoded(),
        LimitMessage.start(number: 300).encoded(), claimOfSeveralLimits.encoded(),
        LimitMessage.check(number: 300).encoded(),
        ClaimRecord(.ready, actor: .partition, address: limitUser, step: "ask", limit: "api", number: 4)
            .encoded(),
        Array(#"{"concurrency":3,"rate":10,"periodSeconds":0.5}"#.utf8),
    ]

    private static let limitUser =
        ActorAddress(path: "job/a") ?? ActorAddress(kind: .unknown, key: ActorKey(unchecked: ["a"]))

    /// The stored items of a sample limit: its header, one step that holds a slot, one step that waits in
    /// memory, and one that waits on disk.
    private static let limitItems: [(id: [UInt8], value: [UInt8])] = {
        var queue = LimitQueue(key: "api")
        return [1, 2, 3].flatMap { (number: UInt64) in
            let id = LimitEntry.ID(source: PartitionID(3), number: number)
            try? queue.acquire(
                LimitEntry(id, actor: .partition, address: limitUser, step: "ask", cost: 2, since: 5),
                declaring: limitRule, isFull: true)
            queue.addReceipt(key: number, body: 1, at: 5)
            if number == 2 { try? queue.redeclare(id, as: limitDemand, at: 5) }
            return queue.advance(at: 5) { _ in true }.operations
        }.compactMap {
            if case .ofPartition(.put(.limit, let id, let value)) = $0 { (id, value) } else { nil }
        }
    }()
}
