import Foundation
import TestTiers
import Testing

/// `APUS_SAGA_SEEDS=FIRST-LAST` selects other sagas.
@Suite("Random nested sagas, with a replay at each operation and a crash after each record")
struct NestedSagaTests {
    private static let seeds: ClosedRange<Int> = {
        let setting: String = ProcessInfo.processInfo.environment["APUS_SAGA_SEEDS"] ?? ""
        let bounds: [Int] = setting.split(separator: "-").compactMap { Int($0) }
        guard let first = bounds.min(), let last = bounds.max() else {
            return 1...TestTier.choose(quick: 1, system: 35)
        }
        return first...last
    }()

    /// Few sagas compensate a scope that has taken a message, so this test omits the disturbances.
    @Test("W288: every message of a saga is used, queued or a dead letter")
    func noMessageVanishes() throws {
        for seed in 1...TestTier.choose(quick: 150, system: 1_500) {
            let saga = NestedSaga(seed: seed)
            guard saga.operations.contains(where: { $0.kind == .message }) else { continue }
            #expect(try NestedSagaTrial(saga, nil).run().violations == [], "seed \(seed): \(saga)")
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
            try #require(outcome.violations.isEmpty, "\(disturbance) in \(saga)")
            // Concurrent branches can take each other's messages.
            let isSame: Bool = outcome.shipped?.filter(\.isLetter) == expected.shipped?.filter(\.isLetter)
            try #require(isSame || !hasOneResult, "\(disturbance) changes the result of \(saga)")
        }
    }
}
