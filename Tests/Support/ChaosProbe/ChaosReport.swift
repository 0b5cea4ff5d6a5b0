import Linearizability

/// The verdict of a load test with fault injection, rendered as Markdown.
package struct ChaosReport: Sendable {
    /// The header rows of the report, such as the seed, duration and environment.
    package let headerRows: [(name: String, value: String)]
    package let loads: [LoadResults]
    /// The names of the `apus-load` processes that exited without results.
    package let loadsWithoutResults: [String]
    package let faults: [FaultLine]
    package let outages: [Outages]
    /// The calls that ended before the first fault, which show the slowness that the load alone causes.
    package let callsBeforeFaults: Outages.SlowShare
    package let probeCount: Int
    package let unansweredProbeCount: Int
    package let linearizability: Verdict

    /// Faults that kill a node immediately and cause a failover.
    static let killFaults = ["kill", "kill-in-fsync", "lost-volume"]

    package init(
        facts: [(name: String, value: String)], loads: [LoadResults], loadsWithoutResults: [String] = [],
        faults: [FaultLine], calls: [ProbeCall]
    ) {
        self.headerRows = facts
        self.loads = loads
        self.loadsWithoutResults = loadsWithoutResults
        self.faults = faults
        outages = Outages.all(faults, calls)
        let firstFault: Int64 = faults.first.map { $0.at * 1_000 } ?? .max
        callsBeforeFaults = calls.filter { $0.ended < firstFault }
            .reduce(into: Outages.SlowShare()) { $0.add($1) }
        probeCount = calls.count
        unansweredProbeCount = calls.count { $0.total == nil }
        linearizability = CounterModel.checkLinearizability(calls)
    }

    private func sum(_ metric: KeyPath<LoadResults, Int>) -> Int {
        loads.reduce(0) { $0 + $1[keyPath: metric] }
    }

    package var lostCount: Int { sum(\.lost) }
    package var duplicateCount: Int { sum(\.doubled) }
    package var earlyCount: Int { sum(\.early) }
    package var contradictions: Int { sum(\.contradictions) }

    /// The reasons why the run is inconclusive, including failures to recover.
    package var caveats: [String] {
        var caveats = loadsWithoutResults.map { "the load \($0) ended without figures" }
        if sum(\.acknowledged) == 0 { caveats.append("no load was acknowledged anything") }
        if probeCount == 0 { caveats.append("no probe was answered") }
        if sum(\.undecided) > 0 { caveats.append("\(sum(\.undecided)) runs did not come to their end") }
        if case .undecided = linearizability {
            caveats.append("linearizability is undecided: too many orders")
        }
        caveats += faults.filter { $0.act == "not-whole" }.map {
            "the cluster was not whole again after \($0.fault)\($0.detail.map { ": \($0)" } ?? "")"
        }
        let unserved = outages.reduce(0) { $0 + $1.unrecoveredCount }
        if unserved > 0 { caveats.append("\(unserved) times an actor was not served again after a fault") }
        return caveats
    }

    /// The probe's exit code. It is 1 if operations were lost, duplicated or early, or if responses were
    /// inconsistent. It is 75 if the run is inconclusive or the cluster did not recover, and otherwise 0.
    package var exitCode: Int32 {
        if lostCount + duplicateCount + earlyCount + contradictions > 0 || linearizability.explanation != nil
        {
            return 1
        }
        return caveats.isEmpty ? 0 : 75
    }

    package var conclusion: String {
        switch exitCode {
        case 0: "Nothing was lost, nothing was doubled, and the cluster recovered from every fault."
        case 1: "NOT everything that was acknowledged is there once."
        default: "No verdict, or no recovery; see below."
        }
    }

    // MARK: Text

    package var markdown: String {
        var lines = ["# Chaos report", "", "**\(conclusion)**", "", "| | |", "|---|---|"]
        lines += headerRows.map { "| \($0.name) | \($0.value) |" }
        lines += ["", "## Verdict", "", "| | |", "|---|---:|"]
        lines += results.map { "| \($0.0) | \($0.1) |" }
        lines += ["", "## Faults", ""]
        lines += faultTable
        lines += [
            "", "An actor was interrupted if its first answer after the fault took",
            "\(Outages.interruptionMicrosMin / 1_000) ms or more. The wait goes from the fault to the end of",
            "the first call that was begun after it and succeeded, at any node.",
        ]
        lines += slowCallTable
        if !findings.isEmpty { lines += ["", "## Findings", ""] + findings.map { "- \($0)" } }
        if let explanation = linearizability.explanation {
            lines += ["", "```", "\(explanation)", "```"]
        }
        lines += ["", "## History", "", "```"] + timeline + ["```"]
        return lines.joined(separator: "\n") + "\n"
    }

    private var results: [(String, String)] {
        let failovers = outages.filter { Self.killFaults.contains($0.fault) }
        let waits = failovers.flatMap(\.recoveryMicros).sorted()
        func wait(_ percent: Int) -> String {
            waits.isEmpty ? "–" : Self.seconds(waits[max(1, (waits.count * percent + 99) / 100) - 1])
        }
        let judgement =
            switch linearizability {
            case .linearizable where contradictions == 0: "yes"
            case .linearizable, .violation: "**no**"
            case .undecided: "undecided"
            }
        return [
            ("calls", "\(sum(\.calls))"), ("acknowledged", "\(sum(\.acknowledged))"),
            ("errors", "\(sum(\.errors))"), ("outcome unknown", "\(sum(\.unknown))"),
            ("refused by parked actors", "\(loads.reduce(0) { $0 + ($1.halted ?? 0) })"),
            ("lost", "\(lostCount)"), ("doubled", "\(duplicateCount)"), ("undecided", "\(sum(\.undecided))"),
            ("counters read back", "\(sum(\.countersRead))"),
            (
                "sum of their acknowledged changes, and what they hold",
                "\(sum(\.totalAcknowledged)), \(sum(\.totalFound))"
            ),
        ] + transferResults + timerResults + [
            ("calls of the probe", "\(probeCount)"), ("of these never answered", "\(unansweredProbeCount)"),
            ("linearizable", judgement), ("faults", "\(outages.reduce(0) { $0 + $1.occurrences })"),
            ("failover after a killed node, p50", wait(50)), ("p99", wait(99)), ("max", wait(100)),
        ]
    }

    private var transferResults: [(String, String)] {
        let all = loads.compactMap(\.transfers)
        guard !all.isEmpty else { return [] }
        let (expected, found) = all.reduce((0, 0)) { ($0.0 + $1.moneyExpected, $0.1 + $1.moneyFound) }
        return [
            ("transfers paid", "\(all.reduce(0) { $0 + $1.paid })"),
            ("overdrafts refused", "\(all.reduce(0) { $0 + $1.overdrawn })"),
            ("money in the beginning, in the end", "\(expected), \(found)"),
        ]
    }

    /// The report rows for timers. Percentiles from separate load tests cannot be merged, so the lateness
    /// rows show the worst value.
    private var timerResults: [(String, String)] {
        let all = loads.compactMap(\.timers)
        guard !all.isEmpty else { return [] }
        func sum(_ metric: KeyPath<LoadResults.Timers, Int>) -> Int {
            all.reduce(0) { $0 + $1[keyPath: metric] }
        }
        func worst(_ metric: KeyPath<LoadResults.Timers, Int64>) -> String {
            Self.seconds(all.map { $0[keyPath: metric] }.max() ?? 0)
        }
        return [
            ("timers set, fired", "\(sum(\.set)), \(sum(\.fired))"),
            ("timers missing, twice, early", "\(sum(\.missing)), \(sum(\.doubled)), \(sum(\.early))"),
            ("timers late, p50 of the worst load", worst(\.latenessMicrosP50)),
            ("p99", worst(\.latenessMicrosP99)), ("max", worst(\.latenessMicrosMax)),
        ]
    }

    private var faultTable: [String] {
        var lines = [
            "| Fault | Times | Actors interrupted | p50 | p99 | max | Longest call meanwhile |",
            "|---|---:|---:|---:|---:|---:|---:|",
        ]
        for outage in outages {
            let waits = [50, 99, 100].map { outage.recoveryTime(percentile: $0).map(Self.seconds) ?? "–" }
            lines.append(
                "| \(outage.fault) | \(outage.occurrences) | \(outage.recoveryMicros.count) | "
                    + waits.joined(separator: " | ") + " | \(Self.seconds(outage.longestCall)) |")
        }
        return lines
    }

    private var slowCallTable: [String] {
        [
            "", "## Slow calls", "",
            "The share of the probe's calls that took more than \(Outages.slowCallMicros / 1_000) ms.",
            "Before the first fault, it was \(callsBeforeFaults).", "",
            "| Fault | During the fault | After its first \(Outages.settlingMicros / 1_000_000) s | "
                + "Of these, sent to other nodes |", "|---|---:|---:|---:|",
        ] + outages.map { "| \($0.fault) | \($0.calls) | \($0.settledCalls) | \($0.settledCallsElsewhere) |" }
    }

    package var findings: [String] {
        loads.flatMap(\.findings) + caveats
            + loads.compactMap { load in load.firstError.map { "the first error of \(load.name): \($0)" } }
    }

    private var timeline: [String] {
        guard let start = faults.first?.at else { return ["(no faults)"] }
        return faults.map { line in
            let second = Self.padded("\((line.at - start) / 1_000)", 5)
            let detail = line.detail.map { "  (\($0))" } ?? ""
            return "\(second) s  \(line.act) \(line.fault) \(line.node)\(detail)"
        }
    }

    private static func padded(_ text: String, _ width: Int) -> String {
        String(repeating: " ", count: max(0, width - text.count)) + text
    }

    private static func seconds(_ micros: Int64) -> String {
        let hundredths = (micros + 5_000) / 10_000
        return "\(hundredths / 100).\(padded("\(hundredths % 100)", 2).replacing(" ", with: "0")) s"
    }
}
