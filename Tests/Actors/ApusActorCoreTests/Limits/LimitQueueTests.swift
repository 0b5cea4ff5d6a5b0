import ApusActorCore
import ApusBase
import ApusProtocol
import Testing

/// Drives a `LimitQueue` with in-memory storage and a manual clock. Steps are identified by their message
/// numbers.
private struct Harness {
    var queue = LimitQueue(key: "api")
    var storedItems: [[UInt8]: [UInt8]] = [:]
    var now: UInt64 = 1_000_000_000
    var deadline: UInt64?
    var isCongested = false

    static func id(_ number: UInt64) -> LimitEntry.ID {
        .init(source: PartitionID(Int(number % 3)), number: number)
    }

    static func entry(_ number: UInt64, cost: UInt64 = 1, since: UInt64 = 5) throws -> LimitEntry {
        let address = try #require(ActorAddress(path: "job/\(number)"))
        return LimitEntry(
            id(number), actor: ActorID(rawValue: 7), address: address, step: "ask", cost: cost, since: since)
    }

    @discardableResult
    mutating func acquire(_ number: UInt64, _ rule: LimitRule, cost: UInt64 = 1) throws -> [UInt64] {
        try queue.acquire(Self.entry(number, cost: cost, since: now), declaring: rule)
        return advance()
    }

    @discardableResult
    mutating func acquire(_ number: UInt64, _ demand: LimitDemand) throws -> [UInt64] {
        var entry = try Self.entry(number, since: now)
        entry.demand = demand
        try queue.acquire(entry, declaring: demand.rule)
        return advance()
    }

    @discardableResult
    mutating func release(_ number: UInt64, pauseSeconds: UInt64 = 0) -> [UInt64] {
        do { try queue.release(Self.id(number), pauseMicros: pauseSeconds * 1_000_000, at: now) } catch {
            Issue.record(error)
        }
        return advance()
    }

    @discardableResult
    mutating func advance(seconds: UInt64 = 0) -> [UInt64] {
        now += seconds * 1_000_000
        let progress = queue.advance(at: now) { [isCongested] _ in !isCongested }
        queue.assertInvariants()
        for case .ofPartition(let operation) in progress.operations {
            if case .put(.limit, let id, let value) = operation { storedItems[id] = value }
            if case .delete(.limit, let id) = operation { storedItems[id] = nil }
        }
        deadline = progress.deadline
        return progress.grants.map(\.id.number)
    }

    mutating func reload() throws {
        queue =
            try LimitQueue.restore(storedItems.map { ($0.key, $0.value) }).values.first
            ?? LimitQueue(key: "api")
    }
}

private func rate(_ count: UInt64, perSeconds seconds: UInt64) -> LimitRule {
    LimitRule(rate: .init(count: count, periodMicros: seconds * 1_000_000))
}

private func demand(
    _ concurrency: UInt64?, _ rates: (count: UInt64, seconds: UInt64, cost: UInt64)...
) -> LimitDemand {
    var demand = LimitDemand(concurrency: concurrency)
    for rate in rates {
        demand.add(.init(count: rate.count, periodMicros: rate.seconds * 1_000_000), cost: rate.cost)
    }
    return demand
}

/// A reference implementation of `LimitQueue` that stores every grant instead of counting grants in time
/// buckets. The two agree exactly because the tests use whole seconds and periods below 64 s.
private struct Model {
    typealias Step = (number: UInt64, demand: LimitDemand)
    var declaredRule: LimitRule = LimitRule()
    var override: LimitRule = LimitRule()
    var waitingSteps: [Step] = []
    var holders: [Step] = []
    var grants: [(time: UInt64, costs: [UInt64])] = []
    /// The groups with waiting steps, in round-robin order.
    var rotation: [LimitDemand.Group] = []

    private mutating func nextStep() -> Step? {
        let present = waitingSteps.map(\.demand.group)
        rotation.removeAll { !present.contains($0) }
        for group in present where !rotation.contains(group) { rotation.append(group) }
        let ranks = rotation.map { $0.priority + ($0.isCompensation ? 100 : 0) }
        let group = ranks.firstIndex { $0 == ranks.max() }.map { rotation[$0] }
        return waitingSteps.first { $0.demand.group == group }
    }

    mutating func advance(at now: UInt64) -> [UInt64] {
        var granted = [UInt64]()
        var rates = declaredRule.rates
        if let rate = override.rate { rates[rate.periodMicros == rates[1].periodMicros ? 1 : 0] = rate }
        let isDeclared = (waitingSteps + holders).contains { $0.demand.rule.concurrency != nil }
        let slots = override.concurrency ?? (isDeclared ? declaredRule.concurrency : nil) ?? .max
        while let step = nextStep(), holders.count < slots {
            for (index, rate) in rates.enumerated() {
                let used = grants.filter { $0.time + rate.periodMicros > now }.map { $0.costs[index] }
                let reserved = holders.filter(\.demand.isReserving).map { $0.demand.costs[index] }
                if (used + reserved).reduce(step.demand.costs[index], +) > rate.count { return granted }
            }
            waitingSteps.removeAll { $0.number == step.number }
            holders.append(step)
            rotation.removeAll { $0 == step.demand.group }
            if !step.demand.isReserving { grants.append((now, step.demand.costs)) }
            granted.append(step.number)
        }
        return granted
    }
}

@Suite struct LimitQueueTests {
    @Test("Grants slots in order of arrival across a restart")
    func grantsSlotsInOrderOfArrivalAcrossARestart() throws {
        var limit = Harness()
        #expect(try [9, 4, 7, 2, 5].flatMap { try limit.acquire($0, LimitRule(concurrency: 2)) } == [9, 4])
        try limit.reload()
        #expect(limit.release(2) == [])
        #expect(limit.release(4) == [7])
        #expect(limit.release(4) == [])
        #expect(limit.release(9) == [5])
        for number: UInt64 in [7, 5] { limit.release(number) }
        #expect(limit.queue.isIdle && limit.storedItems.isEmpty && limit.deadline == nil)
    }

    @Test("A cheap step does not overtake an expensive one")
    func aCheapStepDoesNotOvertakeAnExpensiveOne() throws {
        var limit = Harness()
        #expect(try limit.acquire(1, rate(10, perSeconds: 60), cost: 6) == [1])
        #expect(try limit.acquire(2, rate(10, perSeconds: 60), cost: 6) == [])
        #expect(try limit.acquire(3, rate(10, perSeconds: 60), cost: 1) == [])
        limit.release(1)
        #expect(limit.deadline == limit.now + 60_000_000)
        #expect(limit.advance(seconds: 59) == [])
        #expect(limit.advance(seconds: 1) == [2, 3])
    }

    @Test("A cost above the rate runs alone and preserves the average")
    func aCostAboveTheRateRunsAloneAndPreservesTheAverage() throws {
        var limit = Harness()
        #expect(try limit.acquire(1, rate(10, perSeconds: 10), cost: 30) == [1])
        try limit.acquire(2, rate(10, perSeconds: 10))
        #expect(limit.advance(seconds: 29) == [])
        #expect(limit.advance(seconds: 1) == [2])
    }

    @Test("A pause holds back waiting and later steps")
    func aPauseHoldsBackWaitingAndLaterSteps() throws {
        var limit = Harness()
        try limit.acquire(1, LimitRule(concurrency: 5))
        limit.release(1, pauseSeconds: 30)
        try limit.reload()
        #expect(try limit.acquire(2, LimitRule(concurrency: 5)) == [])
        #expect(limit.deadline == limit.now + 30_000_000)
        #expect(limit.advance(seconds: 30) == [2])
    }

    @Test("Overrides take precedence until they are reset")
    func overridesTakePrecedenceUntilTheyAreReset() throws {
        var limit = Harness()
        limit.queue.override(with: LimitRule(concurrency: 0), at: limit.now)
        limit.advance()
        try limit.reload()
        #expect(try (1...4).flatMap { try limit.acquire($0, LimitRule(concurrency: 3)) } == [])
        limit.queue.override(with: LimitRule(concurrency: 1), at: limit.now)
        #expect(limit.advance() == [1])
        limit.queue.reset(at: limit.now)
        #expect(limit.advance() == [2, 3])
        #expect(try limit.acquire(5, LimitRule(concurrency: 4)) == [4])
    }

    @Test("A step that declares only a rate keeps the concurrency of others")
    func aStepThatDeclaresOnlyARateKeepsTheConcurrencyOfOthers() throws {
        var limit = Harness()
        try limit.acquire(1, LimitRule(concurrency: 1))
        #expect(try limit.acquire(2, rate(100, perSeconds: 1)) == [])
    }

    @Test("Grants wait for room in the outbox and in the record")
    func grantsWaitForRoomInTheOutboxAndInTheRecord() throws {
        var limit = Harness()
        limit.isCongested = true
        #expect(try (1...300).flatMap { try limit.acquire($0, LimitRule(concurrency: 1_000)) } == [])
        #expect(limit.deadline == limit.now + 50_000)
        limit.isCongested = false
        #expect(limit.advance() == Array(1...256))
        #expect(limit.deadline == limit.now)
        #expect(limit.advance() == Array(257...300))
    }

    @Test("Long-standing holders are audited less and less often")
    func longStandingHoldersAreAuditedLessAndLessOften() throws {
        var limit = Harness()
        for number: UInt64 in [1, 2] { try limit.acquire(number, LimitRule(concurrency: 1)) }
        #expect((1...8).map { _ in limit.advance(seconds: 60) } == [[1], [1], [], [1], [], [], [], [1]])
    }

    @Test("Holders are audited without waiters and at least every ten minutes")
    func holdersAreAuditedWithoutWaitersAndAtLeastEveryTenMinutes() throws {
        var limit = Harness()
        try limit.acquire(1, LimitRule(concurrency: 5))
        #expect(limit.advance(seconds: 86_400) == [1])
        #expect(limit.deadline == limit.now + 600_000_000)
    }

    @Test("A check repeats a grant or reports a lost request")
    func aCheckRepeatsAGrantOrReportsALostRequest() throws {
        var limit = Harness()
        for number: UInt64 in [1, 2] { try limit.acquire(number, LimitRule(concurrency: 1)) }
        func reply(_ number: UInt64, actor: UInt64 = 7) throws -> [UInt8]? {
            try limit.queue.reply(toCheckOf: Harness.id(number), by: ActorID(rawValue: actor))
        }
        #expect(try [reply(1), reply(2), reply(3), reply(2, actor: 8)] == [[], nil, [1], [1]])
    }

    @Test("Random traffic never exceeds a bound", arguments: 1...20 as ClosedRange<UInt64>)
    func randomTrafficNeverExceedsABound(seed: UInt64) throws {
        var random = SplitMix64(seed: seed)
        var limit = Harness()
        let rule = LimitRule(concurrency: 4, rate: .init(count: 20, periodMicros: 640_000_000))
        var costs = [UInt64: UInt64]()
        var holders = [UInt64]()
        var starts: [(number: UInt64, time: UInt64)] = []
        func note(_ grants: [UInt64]) {
            for number in grants where !holders.contains(number) {
                holders.append(number)
                starts.append((number, limit.now))
            }
            let recent = starts.filter { $0.time + 640_000_000 > limit.now }
            #expect(holders.count <= 4 && recent.reduce(0) { $0 + (costs[$1.number] ?? 0) } <= 20)
        }
        for number in 1...60 as ClosedRange<UInt64> {
            let cost = random.next() % 6
            costs[number] = cost
            note(try limit.acquire(number, rule, cost: cost))
            if random.next() % 4 == 0 { try limit.reload() }
            note(limit.advance(seconds: random.next() % 40))
            if random.next() % 4 > 0, let holder = holders.popLast() { note(limit.release(holder)) }
        }
        for _ in 0..<1_000 where !limit.queue.isIdle {
            if let holder = holders.popLast() {
                note(limit.release(holder))
            } else {
                limit.now = try #require(limit.deadline)
                note(limit.advance())
            }
        }
        #expect(starts.map(\.number) == Array(1...60))
        #expect(limit.storedItems.isEmpty)
    }

    @Test("The encoding matches the golden bytes")
    func matchesGoldenBytes() throws {
        let rule = LimitRule(concurrency: 3, rate: .init(count: 10, periodMicros: 1_000))
        let messages: [(LimitMessage, [UInt8])] = [
            (.acquire(step: "a", rule: rule, cost: 2), [1, 1, 1, 97, 1, 3, 1, 10, 0xE8, 7, 2]),
            (.release(number: 9, pauseMicros: 4), [1, 2, 9, 4]),
            (.check(number: 9), [1, 3, 9]),
        ]
        for (message, bytes) in messages {
            #expect(message.encoded() == bytes)
            #expect(try LimitMessage.decode(bytes) == message)
        }
        let entry = try Harness.entry(4)
        let address: [UInt8] = [3, 106, 111, 98, 1, 1, 52]
        let claim = ClaimRecord(
            .ready, actor: entry.actor, address: entry.address, step: "a", limit: "b", number: 4)
        #expect(claim.encoded() == [[1, 2, 7], address, [1, 97, 1, 1, 98, 4]].flatMap { $0 })
        #expect(try ClaimRecord.decode(claim.encoded()) == claim)
        var limit = Harness()
        limit.now = 5
        try limit.acquire(4, rule)
        let key: [UInt8] = [3, 97, 112, 105]
        #expect(limit.storedItems[key] == [1, 1, 3, 1, 10, 0xE8, 7, 0, 0, 0, 1, 5, 0, 1])
        let holder: [UInt8] = [[1, 1, 0, 1, 4, 7], address, [3, 97, 115, 107, 1, 5]].flatMap { $0 }
        #expect(limit.storedItems[key + [0, 0, 0, 1, 0, 0, 0, 0, 0, 0, 0, 4]] == holder)
    }

    @Test(
        "Invalid overrides are rejected",
        arguments: [
            "{}", "[]", #"{"concurency":3}"#, #"{"concurrency":-1}"#, #"{"concurrency":"3"}"#, #"{"rate":5}"#,
            #"{"periodSeconds":5}"#, #"{"rate":5,"periodSeconds":0}"#, #"{"rate":5,"periodSeconds":1e300}"#,
        ])
    func invalidOverridesAreRejected(text: String) {
        #expect(throws: ActorError.self) { try LimitRule(document: Payload(text)) }
    }

    @Test(
        "Grants equal those of a reference model while the settings change",
        arguments: 1...10 as ClosedRange<UInt64>)
    func grantsMatchReferenceModel(seed: UInt64) throws {
        var random = SplitMix64(seed: seed)
        var limit = Harness()
        var model = Model()
        func pick(_ values: UInt64...) -> UInt64 { values[Int(random.next() % UInt64(values.count))] }
        for number in 1...400 as ClosedRange<UInt64> {
            var next = demand(
                pick(0, 1) == 0 ? nil : pick(2, 4), (pick(4, 8), 10, pick(1, 3)),
                (pick(9, 30), 40, pick(1, 4)))
            next.group.isCompensation = pick(0, 0, 0, 1) == 1
            next.group.priority = Int64(pick(0, 1, 1, 1, 1, 2)) - 1
            next.group.fairnessKey = "\(pick(0, 0, 1, 2))".exact
            next.isReserving = number > 1 && pick(0, 0, 1) == 1
            var grants: [UInt64] = []
            switch number == 1 ? 0 : random.next() % 15 {
            case 0...2, 12:
                model.declaredRule = next.rule.fallingBack(to: model.declaredRule)
                model.waitingSteps.append((number, next))
                grants = try limit.acquire(number, next)
            case 3...5:
                guard let step = model.holders.popLast() ?? model.waitingSteps.randomElement(using: &random)
                else {
                    break
                }
                model.waitingSteps.removeAll { $0.number == step.number }
                grants = limit.release(step.number)
            case 6:
                let rule =
                    pick(0, 1) == 0
                    ? LimitRule(concurrency: pick(0, 6)) : rate(pick(0, 5, 50), perSeconds: pick(2, 10, 40))
                model.override = rule.fallingBack(to: model.override)
                limit.queue.override(with: rule, at: limit.now)
            case 7:
                model.override = LimitRule()
                limit.queue.reset(at: limit.now)
            case 8:
                guard let step = model.waitingSteps.first else { break }
                if pick(0, 1) == 0 { next.group = step.demand.group }
                if next != step.demand { model.declaredRule = next.rule.fallingBack(to: model.declaredRule) }
                model.waitingSteps[0].demand = next
                if next.group != step.demand.group {
                    model.waitingSteps.append(model.waitingSteps.removeFirst())
                }
                try limit.queue.redeclare(Harness.id(step.number), as: next, at: limit.now)
            case 9: try limit.reload()
            case 13:
                guard let index = model.holders.firstIndex(where: \.demand.isReserving) else { break }
                model.holders[index].demand.isReserving = false
                model.grants.append((limit.now, model.holders[index].demand.costs))
                limit.queue.start(Harness.id(model.holders[index].number), at: limit.now)
            default: limit.now += pick(1, 3, 9) * 1_000_000
            }
            // Ignore grants to steps that already hold a slot, because the queue periodically resends them.
            grants = (grants + limit.advance()).filter { !model.holders.map(\.number).contains($0) }
            try #require(grants == model.advance(at: limit.now), "operation \(number)")
        }
        #expect(model.grants.count > 20)
    }

    @Test("A changed rate cancels the debt of a costly step, but still counts its cost", arguments: 0..<3)
    func changedRateCancelsDebt(change: Int) throws {
        var limit = Harness()
        let declared = demand(nil, (change == 0 ? 2_500 : 2, 1, 1_000))
        if change == 0 { limit.queue.override(with: rate(2, perSeconds: 1), at: limit.now) }
        #expect(try (1...4).flatMap { try limit.acquire($0, declared) } == [1])
        switch change {
        case 0: limit.queue.reset(at: limit.now)
        case 1: limit.queue.override(with: rate(2_500, perSeconds: 1), at: limit.now)
        default: try limit.queue.redeclare(Harness.id(2), as: demand(nil, (2_500, 1, 1_000)), at: limit.now)
        }
        #expect([limit.advance(), limit.advance(seconds: 1)] == [[2], [3, 4]])
    }

    @Test("A long period counts the grants of a short override without slowing it down")
    func longPeriodCountsOverrideGrants() throws {
        var limit = Harness()
        limit.queue.override(with: rate(1, perSeconds: 1), at: limit.now)
        for number in 1...200 as ClosedRange<UInt64> {
            try #require(try limit.acquire(number, demand(nil, (201, 3_600, 1))) == [number])
            limit.release(number)
            limit.advance(seconds: 1)
        }
        try limit.reload()
        limit.queue.reset(at: limit.now)
        #expect(try [201, 202].flatMap { try limit.acquire($0, demand(nil, (201, 3_600, 1))) } == [201])
    }

    @Test("A rate delays steps only while one declares it, and keeps its usage meanwhile")
    func rateAppliesOnlyWhileDeclared() throws {
        var limit = Harness()
        try limit.acquire(1, demand(nil, (1, 60, 1)))
        #expect(try limit.acquire(2, demand(5)) == [])
        #expect(limit.release(1) == [2])
        #expect(try limit.acquire(3, demand(nil, (1, 60, 1))) == [])
    }

    @Test("The encodings of format version 4 match the golden bytes")
    func goldenBytesOfVersion4() throws {
        var limit = Harness()
        var demand = LimitDemand()
        for count: UInt64 in [8, 9] { demand.add(.init(count: count, periodMicros: 1_000), cost: count - 6) }
        let rule: [UInt8] = [0, 2, 8, 0xE8, 7, 9, 0xE8, 7]
        demand.group.priority = -2
        demand.group.fairnessKey = "t".exact
        let tail: [UInt8] = rule + [2, 3, 0, 3, 1, 116, 0]
        let messages: [(LimitMessage, [UInt8])] = [
            (.demand(step: "a", demand), [1, 4, 1, 97]), (.redeclare(number: 9, demand), [1, 5, 9]),
        ]
        for (message, head) in messages {
            #expect(message.encoded() == head + tail)
            #expect(try LimitMessage.decode(head + tail) == message)
        }
        limit.now = 5
        try limit.acquire(4, demand)
        let header: [[UInt8]] = [[2], rule, [0, 0, 0, 1, 5, 0, 2, 1, 5, 0, 3, 0]]
        let holder: [UInt8] = [2, 1, 0, 1, 4, 7, 3, 106, 111, 98, 1, 1, 52, 3, 97, 115, 107, 1, 5] + tail
        #expect(Set(limit.storedItems.values) == [Array(header.joined()), holder + [0]])
        #expect(try LimitMessage.decode([1, 6, 9]) == .start(number: 9))
        let head: [UInt8] = [2, 1, 7, 3, 106, 111, 98, 1, 1, 52, 1, 97, 1, 1, 98, 4, 1, 1, 97, 3, 1, 1, 99]
        let claim = try ClaimRecord.decode(head + tail)
        #expect(claim.keys == ["a", "b", "c"] && claim.encoded() == head + tail)
    }
}
