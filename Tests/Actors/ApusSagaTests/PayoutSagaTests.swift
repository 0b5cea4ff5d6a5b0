import TestTiers
import Testing

@Suite("Random payouts, with lost responses, late requests, expired keys and commands")
struct PayoutSagaTests {
    @Test("W320: money has left the bank if and only if the wallet stays debited")
    func walletFollowsBank() throws {
        for seed in 1...TestTier.choose(quick: 54, system: 270) {
            let saga = PayoutSaga(seed: seed)
            let trial = try PayoutTrial(saga, crashAfterRecords: nil)
            try trial.run()
            #expect(trial.violations == [], "seed \(seed): \(saga)")
        }
    }

    @Test(
        "W320: a crash after any record leaves the wallet equal to the bank's ledger",
        arguments: 1...TestTier.choose(quick: 2, system: 9))
    func crashKeepsBalance(seed: Int) throws {
        let saga = PayoutSaga(seed: seed)
        let undisturbed = try PayoutTrial(saga, crashAfterRecords: nil)
        try undisturbed.run()
        for records in 0..<undisturbed.recordCount {
            let trial = try PayoutTrial(saga, crashAfterRecords: records)
            try trial.run()
            try #require(trial.violations == [], "a crash after \(records) records in \(saga)")
        }
    }
}
