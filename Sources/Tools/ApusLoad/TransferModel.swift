/// The final state of an account.
package struct VerifiedAccount: Hashable, Sendable, Decodable {
    package static let openingBalance = 100

    package struct Entry: Hashable, Sendable, Decodable {
        package var transfer: Int
        package var amount: Int
    }
    package var balance: Int
    package var entries: [Entry]
}

/// The number and sum of the ledger entries in an account's database. Both must match the account's actor
/// state.
package struct VerifiedLedger: Hashable, Sendable, Decodable {
    package var entries: Int
    package var sum: Int

    func judge(_ account: VerifiedAccount, _ name: String, _ verdict: inout LoadFindings) {
        let expected = VerifiedLedger(
            entries: account.entries.count, sum: account.balance - VerifiedAccount.openingBalance)
        guard self != expected else { return }
        let sentence =
            "\(name): expected \(expected.entries) database rows that sum to \(expected.sum), found "
            + "\(entries) that sum to \(sum)"
        verdict.recordMismatch(sentence, isLoss: entries < expected.entries)
    }
}

/// Verifies that a paid transfer appears once in both ledgers, that a rejected transfer appears in neither,
/// and that money is conserved.
package struct TransferModel: Sendable {
    package enum Outcome: UInt8, Sendable {
        /// No response yet. The transfer must appear in both ledgers or in neither.
        case unknown
        case paid
        /// The account had insufficient funds.
        case overdrawn
        /// The node rejected the request.
        case refused
    }

    private struct Record: Sendable {
        var from: Int32
        var to: Int32
        var amount: Int32
        var outcome: Outcome
    }

    /// The number of debit and credit entries for each transfer of one bank.
    private typealias EntryCounts = (debits: [UInt8], credits: [UInt8])

    private let accountsPerBank: Int
    private let transfersPerBank: Int
    private var records: [Record] = []
    package private(set) var moneyExpected = 0
    package private(set) var moneyFound = 0
    package private(set) var accountsVerified = 0

    /// Creates a model with the given number of accounts and transfers per bank. Transfers never cross banks.
    package init(accountsPerBank: Int, transfersPerBank: Int) {
        self.accountsPerBank = accountsPerBank
        self.transfersPerBank = transfersPerBank
    }

    package var count: Int { records.count }
    package func count(_ outcome: Outcome) -> Int { records.count { $0.outcome == outcome } }
    package var bankCount: Int { (records.count + transfersPerBank - 1) / max(1, transfersPerBank) }
    package func accounts(ofBank bank: Int) -> Range<Int> {
        bank * accountsPerBank..<(bank + 1) * accountsPerBank
    }

    /// Records the start of a transfer. Transfers can start out of order, so any gap before its number is
    /// filled with placeholders.
    package mutating func begin(_ transfer: LoadTransfer) {
        while records.count <= transfer.number {
            records.append(Record(from: -1, to: -1, amount: 0, outcome: .refused))
        }
        records[transfer.number] = Record(
            from: Int32(transfer.from), to: Int32(transfer.to), amount: Int32(transfer.amount),
            outcome: .unknown)
    }

    package mutating func end(_ number: Int, _ outcome: Outcome) { records[number].outcome = outcome }

    private func transfers(ofBank bank: Int) -> Range<Int> {
        bank * transfersPerBank..<min(records.count, (bank + 1) * transfersPerBank)
    }

    /// Whether every debited or acknowledged transfer has been credited.
    package func isSettled(_ bank: Int, _ accounts: [Int: VerifiedAccount]) -> Bool {
        var ignored = LoadFindings()
        let entryCounts = entryCounts(bank, accounts, "", &ignored)
        return transfers(ofBank: bank).enumerated().allSatisfy { index, number in
            let wanted: UInt8 = records[number].outcome == .paid ? 1 : entryCounts.debits[index]
            return entryCounts.debits[index] >= wanted && entryCounts.credits[index] >= wanted
        }
    }

    /// Checks one bank. `accounts` can omit unused accounts, and `bankName` is the first part of their keys.
    package mutating func judge(
        _ bank: Int, _ accounts: [Int: VerifiedAccount], bankName: String, _ verdict: inout LoadFindings
    ) {
        let findings = (verdict.lostCount, verdict.duplicateCount)
        let entryCounts = entryCounts(bank, accounts, bankName, &verdict)
        for (index, number) in transfers(ofBank: bank).enumerated() {
            judge(
                number, debits: entryCounts.debits[index], credits: entryCounts.credits[index], bankName,
                &verdict)
        }
        let expected = accounts.count * VerifiedAccount.openingBalance
        let found = accounts.values.reduce(0) { $0 + $1.balance }
        moneyExpected += expected
        moneyFound += found
        accountsVerified += accounts.count
        // Report a wrong total only if no other finding explains it.
        guard found != expected, findings == (verdict.lostCount, verdict.duplicateCount) else { return }
        let sentence = "money of bank \(bank) of \(bankName): expected \(expected), found \(found)"
        verdict.recordMismatch(sentence, isLoss: found < expected)
    }

    private func judge(
        _ number: Int, debits: UInt8, credits: UInt8, _ bankName: String, _ verdict: inout LoadFindings
    ) {
        let record = records[number]
        func sentence(_ expected: String) -> String {
            "transfer \(number) of \(record.amount) from verifyAccount/\(bankName)/\(record.from) to "
                + "\(record.to), \(record.outcome): expected \(expected), found \(debits) debits and "
                + "\(credits) credits"
        }
        switch record.outcome {
        case .paid where debits == 0 || credits == 0: verdict.recordLost(sentence("one of each"))
        case .paid where debits > 1 || credits > 1: verdict.recordDuplicate(sentence("one of each"))
        case .overdrawn where debits + credits > 0, .refused where debits + credits > 0:
            verdict.recordDuplicate(sentence("none"))
        case .unknown where debits > 1 || credits > 1 || credits > debits:
            verdict.recordDuplicate(sentence("both or none"))
        case .unknown where debits > credits: verdict.recordLost(sentence("both or none"))
        default: break
        }
    }

    /// Counts debits and credits. Also checks that each entry belongs to a transfer, that no balance was ever
    /// negative, and that the entries add up to the balance.
    private func entryCounts(
        _ bank: Int, _ accounts: [Int: VerifiedAccount], _ bankName: String, _ verdict: inout LoadFindings
    ) -> EntryCounts {
        let transfers = transfers(ofBank: bank)
        let none = [UInt8](repeating: 0, count: transfers.count)
        var entryCounts: EntryCounts = (debits: none, credits: none)
        for (number, account) in accounts.sorted(by: { $0.key < $1.key }) {
            let name = "verifyAccount/\(bankName)/\(number)"
            var balance = VerifiedAccount.openingBalance
            for entry in account.entries {
                balance += entry.amount
                let record = transfers.contains(entry.transfer) ? records[entry.transfer] : nil
                let index = entry.transfer - transfers.lowerBound
                if let record, Int(record.from) == number, entry.amount == -Int(record.amount) {
                    entryCounts.debits[index] = min(100, entryCounts.debits[index] + 1)
                } else if let record, Int(record.to) == number, entry.amount == Int(record.amount) {
                    entryCounts.credits[index] = min(100, entryCounts.credits[index] + 1)
                } else {
                    verdict.recordDuplicate(
                        "\(name): expected no \(entry.amount) of transfer \(entry.transfer), found it"
                    )
                }
                if balance < 0 {
                    verdict.recordDuplicate("\(name): expected 0 or more, found \(balance) spent")
                }
            }
            guard balance != account.balance else { continue }
            let sentence = "\(name): expected \(balance) according to its ledger, found \(account.balance)"
            verdict.recordMismatch(sentence, isLoss: account.balance < balance)
        }
        return entryCounts
    }
}
