import ArgumentParser
import Foundation
import Testing

@testable import ApusLoad
@testable import ChaosProbe

/// Creates a probe call from times in seconds.
private func call(
    _ actor: Int, _ delta: Int?, _ total: Int?, began: Double, ended: Double, tried: Double? = nil,
    client: Int = 0
) -> ProbeCall {
    ProbeCall(
        actor: actor, round: 0, client: client, delta: delta, began: Int64(began * 1e6),
        tried: Int64((tried ?? began) * 1e6), ended: Int64(ended * 1e6), attempts: 1, total: total)
}

private func fault(_ second: Double, _ fault: String, _ act: String, _ node: String = "node1") -> FaultLine {
    FaultLine(at: Int64(second * 1e3), fault: fault, act: act, node: node)
}

private func load(
    lost: Int = 0, doubled: Int = 0, early: Int = 0, contradictions: Int = 0, undecided: Int = 0,
    acknowledged: Int = 10
) -> LoadResults {
    LoadResults(
        name: "load-1", calls: acknowledged, acknowledged: acknowledged, errors: 0, unknown: 0, lost: lost,
        doubled: doubled, early: early, contradictions: contradictions, undecided: undecided, countersRead: 4,
        totalAcknowledged: 50, totalFound: 50, latencyMicrosP50: 1, latencyMicrosP99: 2, latencyMicrosMax: 3,
        transfers: .init(paid: 6, overdrawn: 2, moneyExpected: 400, moneyFound: 400),
        timers: .init(
            set: 9, fired: 9, missing: 0, doubled: 0, early: early, latenessMicrosP50: 20_000,
            latenessMicrosP99: 1_000_000, latenessMicrosMax: 2_000_000),
        firstError: lost > 0 ? "node.starting" : nil, findings: lost > 0 ? ["lost: counter 3"] : [],
        verdict: "")
}

private let healthyCalls = [call(0, 2, 2, began: 1, ended: 1.1), call(0, nil, 2, began: 2, ended: 2.1)]

private func report(
    _ loads: [LoadResults] = [load()], silent: [String] = [], faults: [FaultLine] = [],
    calls: [ProbeCall] = healthyCalls
) -> ChaosReport {
    ChaosReport(
        facts: [("seed", "7")], loads: loads, loadsWithoutResults: silent, faults: faults, calls: calls)
}

@Suite("The verdict of a chaos run")
struct ChaosReportTests {
    @Test("A clean run exits with 0")
    func cleanRunExitsWith0() {
        let clean = report(faults: [fault(1, "kill", "inject"), fault(1.5, "kill", "heal")])
        #expect(clean.exitCode == 0 && clean.caveats.isEmpty)
        #expect(clean.markdown.contains("| linearizable | yes |"))
        #expect(clean.markdown.contains("| seed | 7 |"))
    }

    @Test("A loss or duplicate exits with 1")
    func lossOrDuplicateExitsWith1() {
        #expect(report([load(), load(lost: 1)]).exitCode == 1)
        #expect(report([load(doubled: 1), load()]).exitCode == 1)
        #expect(report([load(), load(early: 1)]).exitCode == 1)
        #expect(report([load(contradictions: 1)]).exitCode == 1)
        #expect(report([load(contradictions: 1)]).markdown.contains("| linearizable | **no** |"))
        #expect(report([load(lost: 1)]).markdown.contains("- lost: counter 3"))
        #expect(report([load(lost: 1)]).markdown.contains("- the first error of load-1: node.starting"))
    }

    @Test("Money and timers of all loads are reported")
    func moneyAndTimersOfAllLoadsAreReported() {
        let text = report([load(), load(early: 1)]).markdown
        for line in [
            "| counters read back | 8 |",
            "| sum of their acknowledged changes, and what they hold | 100, 100 |",
            "| transfers paid | 12 |", "| overdrafts refused | 4 |",
            "| money in the beginning, in the end | 800, 800 |", "| timers set, fired | 18, 18 |",
            "| timers missing, twice, early | 0, 0, 1 |", "| timers late, p50 of the worst load | 0.02 s |",
        ] { #expect(text.contains(line), "\(text)") }
    }

    /// R17: a response that is older than one already observed violates linearizability.
    @Test("A stale response exits with 1")
    func staleResponseExitsWith1() {
        let stale = healthyCalls + [call(0, nil, 0, began: 3, ended: 3.1, client: 1)]
        #expect(report(calls: stale).exitCode == 1)
        #expect(report(calls: stale).markdown.contains("| linearizable | **no** |"))
        let concurrent = healthyCalls + [call(0, nil, 0, began: 0.9, ended: 3.1, client: 1)]
        #expect(report(calls: concurrent).exitCode == 0)
    }

    /// A13: a call without a response may have taken effect, at most once.
    @Test("A call with an unknown outcome may take effect once, but not twice")
    func anUnknownOutcomeMayExplainOneTotalAndNotTwo() {
        let unknown = healthyCalls + [call(0, 5, nil, began: 3, ended: 9, client: 1)]
        let once = unknown + [call(0, 1, 8, began: 10, ended: 10.1)]
        let twice = unknown + [call(0, 1, 13, began: 10, ended: 10.1)]
        #expect(report(calls: once).exitCode == 0)
        #expect(report(calls: twice).exitCode == 1)
    }

    @Test("An inconclusive run exits with 75")
    func inconclusiveRunExitsWith75() {
        #expect(report([load(undecided: 1)]).exitCode == 75)
        #expect(report([load(acknowledged: 0)]).exitCode == 75)
        #expect(report([load()], silent: ["load2.json"]).exitCode == 75)
        #expect(report(calls: []).exitCode == 75)
        #expect(report(faults: [fault(1, "pause", "not-whole")]).exitCode == 75)
        #expect(report([load(lost: 1, undecided: 1)]).exitCode == 1)
    }

    @Test("An actor that stays unavailable has not recovered")
    func actorThatStaysUnavailableHasNotRecovered() {
        let end = report(faults: [fault(5, "kill", "inject")])
        #expect(end.exitCode == 75 && end.caveats.contains { $0.contains("not served again") })
    }

    @Test("Recovery time ends at the first success started after the fault")
    func recoveryTimeEndsAtFirstSuccessStartedAfterFault() {
        let calls = [
            // Actor 0 is on another node, so the fault does not affect it.
            call(0, 1, 1, began: 9.9, ended: 9.95), call(0, 1, 2, began: 10.05, ended: 10.1),
            // Actor 1's node is killed during a call. The probe retries the call, which completes at second
            // 13.
            call(1, 1, 1, began: 9.99, ended: 13, tried: 12.9), call(1, 1, 2, began: 13.1, ended: 13.2),
            // Actor 2 is unavailable for 2 seconds.
            call(2, 1, 1, began: 9, ended: 9.1), call(2, 1, 2, began: 10.1, ended: 12, tried: 11.9),
        ]
        let faults = [fault(10, "kill", "inject"), fault(20, "kill", "heal")]
        let outage = report(faults: faults, calls: calls).outages[0]
        #expect(
            outage.occurrences == 1 && outage.recoveryMicros == [2_000_000, 3_000_000]
                && outage.unrecoveredCount == 0)
        #expect(
            outage.recoveryTime(percentile: 50) == 2_000_000
                && outage.recoveryTime(percentile: 99) == 3_000_000)
        #expect(outage.longestCall == 3_010_000)
    }

    @Test("The share of slow calls is reported for the whole fault, and for its end")
    func slowCallsAreReported() {
        let calls = [
            (5.0, 1.0, 0), (11, 1, 0), (12, 0.1, 0), (41, 0.1, 0), (42, 0.3, 1), (43, 0.2, 2), (61, 1, 0),
        ]
        .map { began, seconds, node in
            var made = call(0, nil, 0, began: began, ended: began + seconds)
            made.firstNode = node
            return made
        }
        let faults = [fault(10, "stutter", "inject", "node2"), fault(60, "stutter", "heal", "node2")]
        let text = report(faults: faults, calls: calls).markdown
        #expect(text.contains("| stutter | 40.0% | 33.3% | 0.0% |"))
        #expect(text.contains("Before the first fault, it was 100.0%."))
    }

    @Test("A fault starts when it takes effect")
    func faultStartsWhenItTakesEffect() {
        let calls = [call(0, 1, 1, began: 11, ended: 11.1), call(0, 1, 2, began: 12.1, ended: 14)]
        let faults = [
            fault(10, "kill-in-fsync", "inject"), fault(12, "kill-in-fsync", "struck"),
            fault(13, "kill-in-fsync", "heal"),
        ]
        let report = report(faults: faults, calls: calls)
        #expect(report.outages[0].recoveryMicros == [2_000_000])
        #expect(report.markdown.contains("| failover after a killed node, p50 | 2.00 s |"))
    }

    @Test("The load generator's output is parsed")
    func loadGeneratorsOutputIsParsed() throws {
        var settings = LoadSettings()
        settings.accountsPerBank = 2
        var model = LoadModel(settings: settings)
        model.record(.increment(counter: 0, by: 3), .acknowledged(total: 3), latency: .milliseconds(2))
        let transfer = LoadTransfer(number: 0, from: 0, to: 1, amount: 7, way: .byCalls)
        _ = model.begin(.transfer(transfer))
        model.record(.transfer(transfer), .overdrawn, latency: .zero)
        model.record(.alarm(number: 0, delayMillis: 5), .acknowledged(total: 0), latency: .zero)
        let alarm = VerifiedAlarm(setAt: 0, dueAt: 5_000, firedAt: [4_000])
        model.alarms.judge(0, "verifyAlarm/load/0", alarm, &model.violations)
        let json = LoadReport(settings: settings, took: .seconds(1), model: model).json
        let results = try JSONDecoder().decode(LoadResults.self, from: Data(json))
        #expect(results.acknowledged == 3 && results.totalAcknowledged == 3 && results.early == 1)
        #expect(results.transfers?.overdrawn == 1 && results.timers?.fired == 1)
        #expect(results.findings.count == 1 && results.verdict == "failed")
    }

    @Test("Files are read and a malformed file is reported")
    func filesAreReadAndMalformedFileIsReported() throws {
        let directory = NSTemporaryDirectory() + "apus-probe-\(UUID().uuidString)"
        try FileManager.default.createDirectory(atPath: directory, withIntermediateDirectories: true)
        defer { try? FileManager.default.removeItem(atPath: directory) }
        func write(_ name: String, _ text: String) throws -> String {
            try text.write(toFile: "\(directory)/\(name)", atomically: false, encoding: .utf8)
            return "\(directory)/\(name)"
        }
        let faults = try write("faults", #"{"at":1000,"fault":"kill","act":"inject","node":"node1"}"# + "\n")
        let line = String(decoding: try JSONEncoder().encode(healthyCalls[0]), as: UTF8.self)
        let calls = try write("calls", line + "\n")
        let silent = try write("load1.json", "")
        let arguments = ["--faults", faults, "--calls", calls, "--load", silent, "--fact", "seed=7=8"]
        let report = try ProbeCommand.Report.parse(arguments).report()
        #expect(
            report.faults.count == 1 && report.probeCount == 1 && report.loadsWithoutResults == ["load1.json"]
        )
        #expect(report.headerRows.map(\.value) == ["7=8"])
        _ = try write("calls", line + "\n{\n")
        #expect(throws: JSONLines.Unreadable(file: calls, line: 2)) {
            try ProbeCommand.Report.parse(arguments).report()
        }
    }
}
