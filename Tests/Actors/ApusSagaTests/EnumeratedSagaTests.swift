import Apus
import Foundation
import TestTiers
import Testing

@testable import WorkflowTrials

/// `APUS_SAGA_CASES` is the name of a `SagaSelection`, or the number of cases to sample from the cover.
/// `APUS_SAGA_SHARD=K/N` runs only the cases whose number leaves the remainder K when divided by N.
@Suite("Every small saga, with every order of responses, failure and advised command")
struct EnumeratedSagaTests {
    private static let setting: String? = ProcessInfo.processInfo.environment["APUS_SAGA_CASES"]
    private static let shard: String = ProcessInfo.processInfo.environment["APUS_SAGA_SHARD"] ?? "0/1"
    private static let cover: [SagaCase] = SagaSelection.cover.cases()

    private static func selectedCases() throws -> [SagaCase] {
        guard let setting else { return Array(cover.prefix(TestTier.choose(quick: 50, system: 1_200))) }
        if let selection = SagaSelection(rawValue: setting) { return selection.cases() }
        let count: UInt = try #require(UInt(setting), "APUS_SAGA_CASES is all, distinct, cover or a number")
        return Array(cover.prefix(Int(count)))
    }

    private static func numbersOfShard(below count: Int) throws -> [Int] {
        let parts: [Int] = shard.split(separator: "/").compactMap { Int($0) }
        let isValid: Bool = parts.count == 2 && parts[0] >= 0 && parts[0] < parts[1]
        try #require(isValid, "APUS_SAGA_SHARD is K/N, where K is at least 0 and less than N")
        return Array(stride(from: parts[0], to: count, by: parts[1]))
    }

    /// Writes a line without buffering, so that the log of a long run is current.
    private func report(_ line: String) {
        guard Self.setting != nil else { return }
        FileHandle.standardError.write(Data("\(line)\n".utf8))
    }

    /// Performs a case's faults once, and then continues without a command and with each advised command.
    /// - Parameter number: Selects the one continuation that runs without a crash of the node.
    private func violations(of saga: SagaCase, number: Int = 0) throws -> [String] {
        var suffered = try SagaTrial(saga)
        try suffered.suffer()
        guard suffered.violations.isEmpty else { return suffered.violations }
        var choices: [SagaTrial.Advice?] = try [nil] + suffered.advice()
        choices.swapAt(0, number % choices.count)
        let restore: () -> Void = suffered.snapshot()
        var found: [String] = []
        for (position, advice) in choices.enumerated() {
            if position > 0 { restore() }
            var trial: SagaTrial = suffered
            try trial.heal(following: advice)
            let command: String = advice?.words.joined(separator: " ") ?? "no command"
            found += trial.violations.map { "with \(command): \($0)" }
        }
        return found
    }

    @Test("W280 W281 W282: every effect is in the result, reversed or owed, and none happens twice")
    func everyEffectIsAccountedFor() throws {
        let cases: [SagaCase] = try Self.selectedCases()
        let numbers: [Int] = try Self.numbersOfShard(below: cases.count)
        report("shard \(Self.shard) has \(numbers.count) of \(cases.count) cases")
        var failedCount: Int = 0
        for (checkedCount, number) in zip(1..., numbers) {
            let found: [String]
            do {
                found = try violations(of: cases[number], number: number)
            } catch {
                found = ["the case threw \(error)"]
            }
            if !found.isEmpty {
                failedCount += 1
                Issue.record("case \(number): \(cases[number]): \(found.joined(separator: "; "))")
            }
            if checkedCount.isMultiple(of: 100) || checkedCount == numbers.count {
                report("checked \(checkedCount) of \(numbers.count) cases; \(failedCount) failed")
            }
        }
    }
}
