import Testing

@testable import ApusLoad

/// Uses fixed ledgers of two accounts, where the first pays the second.
@Suite("Verifying transfers")
struct TransferModelTests {
    private typealias Entry = VerifiedAccount.Entry

    private func model(_ outcome: TransferModel.Outcome, amount: Int = 30) -> TransferModel {
        var model = TransferModel(accountsPerBank: 2, transfersPerBank: 100)
        model.begin(LoadTransfer(number: 0, from: 0, to: 1, amount: amount, way: .byMessage))
        model.end(0, outcome)
        return model
    }

    /// Verifies one transfer with the given outcome, and returns the violations found. `ledgers` lists the
    /// amounts of each account's ledger entries.
    private func finalFindings(
        _ outcome: TransferModel.Outcome, _ ledgers: [[Int]], balances: [Int]? = nil
    ) -> LoadFindings {
        var model = model(outcome)
        var verdict = LoadFindings()
        model.judge(0, accounts(ledgers, balances), bankName: "load", &verdict)
        return verdict
    }

    private func accounts(_ ledgers: [[Int]], _ balances: [Int]? = nil) -> [Int: VerifiedAccount] {
        var all: [Int: VerifiedAccount] = [:]
        for (number, amounts) in ledgers.enumerated() {
            all[number] = VerifiedAccount(
                balance: balances?[number] ?? 100 + amounts.reduce(0, +),
                entries: amounts.map { Entry(transfer: 0, amount: $0) })
        }
        return all
    }

    @Test("I20: a paid transfer is in both ledgers, any other in none, an unknown one in both or none")
    func consistentLedgersPass() {
        #expect(finalFindings(.paid, [[-30], [30]]) == LoadFindings())
        #expect(finalFindings(.overdrawn, [[], []]) == LoadFindings())
        #expect(finalFindings(.refused, []) == LoadFindings())
        #expect(finalFindings(.unknown, [[-30], [30]]) == LoadFindings())
        #expect(finalFindings(.unknown, [[], []]) == LoadFindings())
    }

    @Test("I20: a paid transfer that is missing from a ledger is reported as lost")
    func lostTransferIsReported() {
        #expect(finalFindings(.paid, [[], []]).lostCount == 1)
        #expect(finalFindings(.paid, [[-30], []]).lostCount == 1)
        #expect(finalFindings(.paid, []).lostCount == 1)
        #expect(finalFindings(.unknown, [[-30], []]).lostCount == 1)
    }

    @Test("I20: a duplicated or unpaid transfer in a ledger is reported as doubled")
    func doubledTransferIsReported() {
        #expect(finalFindings(.paid, [[-30], [30, 30]]).duplicateCount == 1)
        #expect(finalFindings(.paid, [[-30, -30], [30]]).duplicateCount == 1)
        #expect(finalFindings(.overdrawn, [[-30], [30]]).duplicateCount == 1)
        #expect(finalFindings(.refused, [[-30], [30]]).duplicateCount == 1)
        #expect(finalFindings(.unknown, [[], [30]]).duplicateCount == 1)
        // A ledger entry for an overdrawn transfer is reported even if its amount differs from the
        // transfer's.
        #expect(finalFindings(.overdrawn, [[-20], []]).duplicateCount == 1)
    }

    @Test("A balance that does not match its ledger is reported")
    func wrongBalanceIsReported() {
        #expect(finalFindings(.paid, [[-30], [30]], balances: [70, 131]).duplicateCount == 1)
        #expect(finalFindings(.paid, [[-30], [30]], balances: [69, 130]).lostCount == 1)
        // The total is correct here, but each balance is off by 1.
        #expect(finalFindings(.paid, [[-30], [30]], balances: [69, 131]).isClean == false)
        var model = model(.paid, amount: 120)
        var verdict = LoadFindings()
        model.judge(0, accounts([[-120], [120]]), bankName: "load", &verdict)
        #expect(verdict.duplicateCount == 1, "120 of 100 were spent")
    }

    @Test("A bank is settled when all debited and acknowledged transfers are credited")
    func bankSettlesWhenTransfersAreCredited() {
        #expect(model(.paid).isSettled(0, accounts([[-30], [30]])))
        #expect(!model(.paid).isSettled(0, accounts([[-30], []])))
        #expect(!model(.paid).isSettled(0, [:]))
        #expect(!model(.unknown).isSettled(0, accounts([[-30], []])))
        #expect(model(.unknown).isSettled(0, [:]))
    }

    @Test("A new bank opens after the transfer limit, and the total balance is constant")
    func totalBalanceIsConstant() {
        var settings = LoadSettings()
        settings.accountsPerBank = 3
        settings.transfersPercent = 100
        settings.operationsMax = 400
        var program = LoadProgram(settings)
        var model = TransferModel(accountsPerBank: 3, transfersPerBank: settings.transfersPerBank)
        while case .transfer(let transfer) = program.next() {
            #expect(transfer.from != transfer.to && 1...VerifiedAccount.openingBalance ~= transfer.amount)
            #expect(model.accounts(ofBank: transfer.number / 150).contains(transfer.from))
            #expect(model.accounts(ofBank: transfer.number / 150).contains(transfer.to))
            model.begin(transfer)
            model.end(transfer.number, .overdrawn)
        }
        #expect(model.bankCount == 3 && model.count(.overdrawn) == 400)
        var verdict = LoadFindings()
        for bank in 0..<3 {
            var accounts: [Int: VerifiedAccount] = [:]
            for number in model.accounts(ofBank: bank) {
                accounts[number] = VerifiedAccount(balance: 100, entries: [])
            }
            model.judge(bank, accounts, bankName: "load", &verdict)
        }
        #expect(verdict == LoadFindings())
        #expect(model.moneyExpected == 900 && model.moneyFound == 900 && model.accountsVerified == 9)
    }
}

@Suite("Verifying timers")
struct AlarmModelTests {
    /// Runs the verifier on a timer that was set at time 1 s with a delay of 1 s. Times are in microseconds.
    private func checkTimer(
        _ outcome: AlarmModel.Outcome = .set, firedAt: [UInt64]?, dueAt: UInt64 = 2_000_000
    ) -> (model: AlarmModel, verdict: LoadFindings) {
        var model = AlarmModel()
        var verdict = LoadFindings()
        model.recordOutcome(0, delayMillis: 1_000, outcome)
        let end = firedAt.map { VerifiedAlarm(setAt: 1_000_000, dueAt: dueAt, firedAt: $0) }
        model.judge(0, "verifyAlarm/load/0", end, &verdict)
        return (model, verdict)
    }

    @Test("W30: a timer that fires once and late passes, and its delay is recorded")
    func lateTimerPasses() {
        let (model, verdict) = checkTimer(firedAt: [2_000_700])
        #expect(verdict == LoadFindings())
        #expect(model.firedCount == 1 && model.missingCount == 0 && model.lateness == [700])
        #expect(checkTimer(firedAt: [2_000_000]).verdict == LoadFindings())
        #expect(checkTimer(.unknown, firedAt: nil).verdict == LoadFindings())
    }

    @Test("W30: a timer that fires early is reported")
    func earlyTimerIsReported() {
        let (model, verdict) = checkTimer(firedAt: [1_999_999])
        #expect(verdict.earlyCount == 1 && !verdict.isClean)
        #expect(model.lateness == [])
    }

    @Test("W30: a missing or unfired timer is reported as lost")
    func missingTimerIsReported() {
        #expect(checkTimer(firedAt: []).verdict.lostCount == 1)
        #expect(checkTimer(firedAt: nil).verdict.lostCount == 1)
        #expect(checkTimer(firedAt: nil).model.missingCount == 1)
    }

    @Test("W30: a timer that fires twice, or exists despite a rejection, is reported as doubled")
    func doubledTimerIsReported() {
        #expect(checkTimer(firedAt: [2_000_000, 2_000_001]).verdict.duplicateCount == 1)
        #expect(checkTimer(.refused, firedAt: [2_000_000]).verdict.duplicateCount == 1)
    }

    @Test("A wrong due time is reported")
    func wrongDueTimeIsReported() {
        #expect(checkTimer(firedAt: [3_000_000], dueAt: 3_000_000).verdict.lostCount == 1)
    }

    @Test("Effects are counted by distinct idempotency keys of successful calls")
    func effectsAreCountedByKey() {
        func verdict(_ calls: [EffectModel.Call]) -> LoadFindings {
            var model = EffectModel(calls)
            var verdict = LoadFindings()
            model.judge("/ring", happens: true, &verdict)
            return verdict
        }
        let call = EffectModel.Call(path: "/ring", idempotencyKey: "a")
        #expect(verdict([call, call]) == LoadFindings())
        #expect(verdict([call, EffectModel.Call(path: "/ring", idempotencyKey: "b")]).duplicateCount == 1)
        #expect(verdict([call, EffectModel.Call(path: "/ring", idempotencyKey: nil)]).duplicateCount == 1)
        #expect(verdict([EffectModel.Call(path: "/ring", idempotencyKey: "a", status: 500)]).lostCount == 1)
        #expect(verdict([]).lostCount == 1)
    }
}
