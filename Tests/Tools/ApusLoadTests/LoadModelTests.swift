import Testing

@testable import ApusLoad

@Suite("Verifying load test results")
struct LoadModelTests {
    private func model(_ changes: [(counter: Int, delta: Int, total: Int)], unknown: [Int] = []) -> LoadModel
    {
        var model = LoadModel()
        for (counter, delta, total) in changes {
            model.record(
                .increment(counter: counter, by: delta), .acknowledged(total: total),
                latency: .milliseconds(1))
        }
        for delta in unknown {
            model.record(.request(counter: 0, by: delta), .unknown("no answer"), latency: .seconds(60))
        }
        return model
    }

    private func finalFindings(_ model: LoadModel, _ totals: [Int: Int], of counters: Int = 2) -> LoadFindings
    {
        var model = model
        model.judge(counters: 0..<counters, totals)
        return model.violations
    }

    @Test("A13: contiguous increments pass in any order of responses")
    func contiguousIncrementsPass() {
        let verdict = finalFindings(model([(0, 3, 8), (1, 4, 4), (0, 5, 5), (0, 1, 9)]), [0: 9, 1: 4])
        #expect(verdict == LoadFindings())
        #expect(verdict.isClean)
    }

    @Test("R17: a missing increment is reported as lost, even if the final sum matches")
    func lostIncrementIsReported() {
        #expect(finalFindings(model([(0, 3, 3), (0, 5, 8)]), [0: 3]).lostCount == 1)
        #expect(finalFindings(model([(0, 3, 3)]), [:]).lostCount == 1)
        // The increment of 5 was acknowledged, lost, and applied again after the increment of 2. The final
        // total of 10 is correct, but the verifier must still report both errors.
        let hidden = finalFindings(model([(0, 3, 3), (0, 5, 8), (0, 2, 5)]), [0: 10])
        #expect(hidden.lostCount == 1)
        #expect(hidden.duplicateCount == 1)
    }

    @Test("A13: an increment that was applied twice is reported as doubled")
    func doubledIncrementIsReported() {
        #expect(finalFindings(model([(0, 3, 3), (0, 5, 13)]), [0: 13]).duplicateCount == 1)
        #expect(finalFindings(model([(0, 3, 3)]), [0: 6]).duplicateCount == 1)
        // Counter 1 received no requests, so its value of 2 counts as a duplicate.
        #expect(finalFindings(model([(0, 3, 3)]), [0: 3, 1: 2]).duplicateCount == 1)
    }

    @Test("A parked actor applies no rejected action, and a queued message at most once")
    func parkedActorAppliesNoRejectedAction() {
        var model = model([(0, 3, 3)])
        model.record(.increment(counter: 0, by: 4), .halted, latency: .zero)
        #expect(finalFindings(model, [0: 3]) == LoadFindings())
        #expect(finalFindings(model, [0: 7]).duplicateCount == 1)
        model.record(.request(counter: 0, by: 5), .halted, latency: .zero)
        #expect(finalFindings(model, [0: 3]) == LoadFindings())
        #expect(finalFindings(model, [0: 8]) == LoadFindings())
        #expect(finalFindings(model, [0: 13]).duplicateCount == 1)
        #expect(model.haltedCount == 2 && model.callCount == 3 && model.firstRejection == nil)
    }

    @Test("An increment with an unknown outcome may be applied at most once")
    func unknownOutcomeAppliesAtMostOnce() {
        for (end, changes) in [(3, [(0, 3, 3)]), (7, [(0, 3, 3)]), (7, [(0, 3, 7)])] {
            #expect(finalFindings(model(changes, unknown: [4]), [0: end]) == LoadFindings())
        }
        #expect(finalFindings(model([(0, 3, 3)], unknown: [4]), [0: 11]).duplicateCount == 1)
        #expect(finalFindings(model([(0, 3, 3)], unknown: [4]), [0: 2]).lostCount == 1)
        // The acknowledged total is 3, and increments of 4 and 8 have unknown outcomes. The final total can
        // therefore be 3, 7, 11 or 15, but not 9.
        #expect(finalFindings(model([(0, 3, 3)], unknown: [4, 8]), [0: 9]).duplicateCount == 1)
        #expect(finalFindings(model([(0, 3, 3)], unknown: [4, 8]), [0: 11]) == LoadFindings())
    }

    @Test("A12: a rejected increment must have no effect")
    func rejectedIncrementHasNoEffect() {
        var model = LoadModel()
        model.record(.increment(counter: 1, by: 2), .refused("no"), latency: .zero)
        #expect(finalFindings(model, [:]) == LoadFindings())
        #expect(finalFindings(model, [1: 2]).duplicateCount == 1)
    }

    @Test("A10: a response that misses an earlier acknowledged increment is not linearizable")
    func missedIncrementIsNotLinearizable() {
        var model = LoadModel()
        func add(_ amount: Int, total: Int, lowerBound: Int) {
            model.record(
                .increment(counter: 0, by: amount), .acknowledged(total: total), latency: .zero,
                lowerBound: lowerBound)
        }
        let lowerBound = model.begin(.increment(counter: 0, by: 1))
        add(4, total: 5, lowerBound: lowerBound)
        #expect(model.begin(.increment(counter: 0, by: 1)) == 5)
        var concurrent = model
        // Concurrent requests can apply in any order. A later request must see the earlier one.
        concurrent.record(
            .increment(counter: 0, by: 1), .acknowledged(total: 1), latency: .zero, lowerBound: lowerBound)
        #expect(finalFindings(concurrent, [0: 5]) == LoadFindings())
        add(1, total: 1, lowerBound: 5)
        let stale = finalFindings(model, [0: 5])
        #expect(!stale.isLinearizable && !stale.isClean && stale.nonlinearizableCount == 1)
        #expect(stale.lostCount == 0 && stale.duplicateCount == 0)
    }

    @Test("The first ten findings are kept, with the actor and the expected and actual values")
    func firstTenFindingsAreKept() {
        let changes = (0..<30).map { (counter: $0, delta: 3, total: 3) }
        let verdict = finalFindings(model(changes), [:], of: 30)
        #expect(verdict.lostCount == 30 && verdict.findings.count == 10)
        #expect(verdict.findings[7] == "lost: counter/load/7: expected 3 or more, found nothing")
    }

    @Test("W31: an order's decision and its effects must apply exactly once")
    func orderEffectsApplyOnce() {
        var model = LoadModel()
        model.record(.decide(order: 0, isApproved: true), .acknowledged(total: 0), latency: .zero)
        func verdict(
            _ run: String?, _ status: String = "", left: Int = 0, effects: [String: String]? = nil
        ) -> LoadFindings {
            let end = run.map { LoadModel.FinalOrderState(runStatus: $0, status: status, messagesLeft: left) }
            var judged = model
            var outside = effects.map { calls in
                EffectModel(calls.map { .init(path: $0.value, idempotencyKey: $0.key) })
            }
            judged.judge(orders: end.map { [0: $0] } ?? [:], &outside)
            return judged.violations
        }
        #expect(verdict("completed", "fulfilled") == LoadFindings())
        #expect(verdict("completed", "cancelled").lostCount == 1)
        #expect(verdict("completed", "fulfilled", left: 1).duplicateCount == 1)
        #expect(verdict("waiting", "awaitingApproval").undecidedCount == 1)
        #expect(verdict(nil).lostCount == 1)

        var effects = ["a": "/orders/load/0/validate", "b": "/orders/load/0/fulfill"]
        #expect(verdict("completed", "fulfilled", effects: effects) == LoadFindings())
        effects["c"] = "/orders/load/0/fulfill"
        #expect(verdict("completed", "fulfilled", effects: effects).duplicateCount == 1)
        #expect(verdict("completed", "fulfilled", effects: ["b": "/orders/load/0/fulfill"]).lostCount == 1)
        effects["c"] = "/orders/load/0/cancel"
        #expect(verdict("completed", "fulfilled", effects: effects).duplicateCount == 1)
    }

    @Test("A seed determines the operations")
    func aSeedDeterminesTheOperations() {
        func operations(seed: UInt64) -> [LoadOperation] {
            var settings = LoadSettings()
            settings.seed = seed
            settings.ordersPercent = 10
            settings.transfersPercent = 10
            settings.keyedPercent = 10
            settings.timerCount = 5
            settings.operationsMax = 500
            var program = LoadProgram(settings)
            var all: [LoadOperation] = []
            while let operation = program.next() { all.append(operation) }
            while let alarm = program.nextAlarm(after: .zero) { all.append(alarm) }
            return all
        }
        #expect(operations(seed: 3) == operations(seed: 3))
        #expect(operations(seed: 3) != operations(seed: 4))
        #expect(operations(seed: 3).count == 505)
        let decided = operations(seed: 3).compactMap {
            if case .decide(let order, _) = $0 { order } else { nil }
        }
        #expect(decided == Array(0..<decided.count) && decided.count > 20)
    }

    @Test("Every counter is used, and its operations are independent of other counters")
    func countersHaveIndependentOperations() {
        func changes(actors: Int, operations: Int) -> [Int: [LoadOperation]] {
            var settings = LoadSettings()
            settings.counterCount = actors
            settings.keyedPercent = 30
            settings.operationsMax = operations
            var program = LoadProgram(settings)
            var all: [Int: [LoadOperation]] = [:]
            while let operation = program.next() {
                switch operation {
                case .increment(let counter, _), .request(let counter, _):
                    all[counter, default: []].append(operation)
                // The operation number is shared by all counters, so exclude it from the comparison.
                case .keyed(let counter, let amount, _):
                    all[counter, default: []].append(.keyed(counter: counter, by: amount, number: 0))
                case .decide, .transfer, .alarm: Issue.record("\(operation) was not wanted")
                }
            }
            return all
        }
        let few = changes(actors: 4, operations: 200)
        let many = changes(actors: 50, operations: 400)
        #expect(many.count == 50)
        for counter in 0..<4 {
            let (a, b) = (few[counter] ?? [], many[counter] ?? [])
            let length = min(a.count, b.count)
            #expect(length > 3 && a.prefix(length) == b.prefix(length))
        }
    }

    @Test("Latency percentiles use ranks")
    func latencyPercentilesUseRanks() {
        var model = LoadModel()
        for millis in (1...200).reversed() {
            model.record(
                .increment(counter: 0, by: 0), .acknowledged(total: 0), latency: .milliseconds(millis))
        }
        let report = LoadReport(settings: LoadSettings(), took: .seconds(2), model: model)
        #expect(model.latencies.percentiles([50, 99, 100]) == [100_000, 198_000, 200_000])
        #expect(report.throughput == 100)
        #expect(report.exitCode == 0)
    }
}
