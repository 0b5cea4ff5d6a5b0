import Foundation
import TestTiers
import Testing

/// `APUS_SAGA_SEEDS=FIRST-LAST` selects other sagas.
@Suite("Random nested sagas, with a replay at each operation and a crash after each record")
struct NestedSagaTests {
    private static let chosenSeeds: ClosedRange<Int>? = {
        let setting: String = ProcessInfo.processInfo.environment["APUS_SAGA_SEEDS"] ?? ""
        let bounds: [Int] = setting.split(separator: "-").compactMap { Int($0) }
        guard let first = bounds.min(), let last = bounds.max() else { return nil }
        return first...last
    }()
    private static let seeds: ClosedRange<Int> = chosenSeeds ?? 1...TestTier.choose(quick: 1, system: 35)

    /// Most combinations of scopes are rare, so this test omits the disturbances.
    @Test("W280 W288: the effects and the messages of a saga follow the results of its scopes")
    func ledgerFollowsScopes() throws {
        let seeds: ClosedRange<Int> = Self.chosenSeeds ?? 1...TestTier.choose(quick: 50, system: 600)
        for seed in seeds {
            let saga = NestedSaga(seed: seed)
            let violations: [String] = try NestedSagaTrial(saga, nil).run().violations
            #expect(violations.isEmpty, "seed \(seed): \(violations) in \(saga)")
        }
    }

    @Test("W287: a destruction reverses the unfinished work of a saga, and keeps its completed work")
    func destructionFollowsScopes() throws {
        for seed in Self.chosenSeeds ?? 1...TestTier.choose(quick: 20, system: 300) {
            let saga = NestedSaga(seed: seed)
            let outcome = try NestedSagaTrial(saga, nil).destroy(afterTicks: seed % 3, crashAfterRecords: nil)
            #expect(outcome?.violations ?? [] == [], "seed \(seed): \(saga)")
        }
    }

    @Test("W287: a crash after any record of a destruction loses no rollback", arguments: seeds)
    func crashDuringDestructionLosesNothing(seed: Int) throws {
        let saga = NestedSaga(seed: seed)
        let ticks: Int = seed % 2
        let expected = try NestedSagaTrial(saga, nil).destroy(afterTicks: ticks, crashAfterRecords: nil)
        for records in 0..<(expected?.recordCount ?? 0) {
            let outcome = try NestedSagaTrial(saga, nil).destroy(
                afterTicks: ticks, crashAfterRecords: records)
            try #require(outcome?.violations == [], "a crash after \(records) records in \(saga)")
        }
    }

    @Test("W290: a replay or a crash leaves every effect of a saga used or reversed", arguments: seeds)
    func disturbanceChangesNoOutcome(seed: Int) throws {
        let saga = NestedSaga(seed: seed)
        let expected: NestedSagaTrial.Outcome = try NestedSagaTrial(saga, nil).run()
        try #require(expected.violations.isEmpty, "\(saga)")
        var disturbances: [NestedSagaTrial.Disturbance] = [.replayAfterEachOperation]
        for records in 0..<expected.recordCount {
            disturbances.append(
                saga.changedJoin == nil ? .crash(afterRecords: records) : .deploy(afterRecords: records))
        }
        let hasOneResult: Bool = !saga.hasRace && saga.changedJoin == nil
        for disturbance in disturbances {
            let outcome: NestedSagaTrial.Outcome = try NestedSagaTrial(saga, disturbance).run()
            try #require(outcome.violations.isEmpty, "\(outcome.violations) after \(disturbance) in \(saga)")
            let isSame: Bool = outcome.shipped == expected.shipped
            try #require(isSame || !hasOneResult, "\(disturbance) changes the result of \(saga)")
        }
    }
}
