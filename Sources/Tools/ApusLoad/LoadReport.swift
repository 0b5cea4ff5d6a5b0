import ApusCLI
import ApusProtocol

/// The results of a load test, as text or JSON.
package struct LoadReport: Sendable {
    package let settings: LoadSettings
    package let duration: Duration
    package let model: LoadModel
    /// The command line that repeats the test, if known.
    package var command: String?
    private let latencies: [Int]
    private let turnLatencies: [Int]
    private let lateness: [Int]

    static let reportedPercentiles = [50, 99, 100]

    package init(settings: LoadSettings, took: Duration, model: LoadModel) {
        self.settings = settings
        self.duration = took
        self.model = model
        latencies = model.latencies.percentiles(Self.reportedPercentiles)
        turnLatencies = model.turnLatencies.percentiles(Self.reportedPercentiles)
        var late = Latencies()
        for micros in model.alarms.lateness { late.add(micros: micros) }
        lateness = late.percentiles(Self.reportedPercentiles)
    }

    package var violations: LoadFindings { model.violations }

    private var seconds: Double { duration / .seconds(1) }

    /// Acknowledged calls per second.
    package var throughput: Int { seconds > 0 ? Int(Double(model.acknowledgedCount) / seconds) : 0 }

    package var conclusion: String {
        if !violations.isClean { return "FAILED: not every acknowledged operation took effect exactly once" }
        if violations.undecidedCount > 0 { return "inconclusive: some runs did not finish" }
        if model.acknowledgedCount == 0 { return "inconclusive: nothing was acknowledged" }
        return "every acknowledged operation took effect exactly once"
    }

    /// The process exit code: 0 if the test passed, 1 if it found a violation, and 75 if it was inconclusive.
    package var exitCode: Int32 {
        if !violations.isClean { return 1 }
        return violations.undecidedCount > 0 || model.acknowledgedCount == 0 ? 75 : 0
    }

    // MARK: Text

    package func lines(_ style: Style) -> [String] {
        var table = TextTable([("", .left), (model.keyPrefix, .right)])
        func addProblemRow(_ title: String, _ count: Int, _ colour: Style.Color) {
            table.add([TextTable.Cell(title), TextTable.Cell(String(count), count > 0 ? colour : nil)])
        }
        table.add(["calls", String(model.callCount)])
        table.add(["acknowledged", String(model.acknowledgedCount)])
        addProblemRow("errors", model.rejectedCount, .yellow)
        addProblemRow("outcome unknown", model.unknownCount, .yellow)
        if model.haltedCount > 0 { table.add(["rejected by parked actors", String(model.haltedCount)]) }
        addProblemRow("lost", violations.lostCount, .red)
        addProblemRow("doubled", violations.duplicateCount, .red)
        addProblemRow("undecided", violations.undecidedCount, .yellow)
        let answer: TextTable.Cell = violations.isLinearizable ? .init("yes") : .init("NO", .red)
        table.add([TextTable.Cell("linearizable"), answer])
        table.add(["counters read back", String(model.counters.countersVerified)])
        table.add(["acknowledged total", String(model.counters.acknowledgedTotal)])
        table.add(["stored total", String(model.counters.actualTotal)])
        if model.transfers.count > 0 {
            table.add(["transfers paid", String(model.transfers.count(.paid))])
            table.add(["overdrafts rejected", String(model.transfers.count(.overdrawn))])
            table.add(["money expected", String(model.transfers.moneyExpected)])
            table.add(["money found", String(model.transfers.moneyFound)])
        }
        if model.alarms.count > 0 {
            table.add(["timers set", String(model.alarms.count(.set))])
            table.add(["timers fired", String(model.alarms.firedCount)])
            addProblemRow("timers missing", model.alarms.missingCount, .red)
            addProblemRow("timers fired twice", model.alarms.duplicateCount, .red)
            addProblemRow("timers fired early", violations.earlyCount, .red)
        }
        for (percent, micros) in zip(Self.reportedPercentiles, latencies) {
            table.add(["latency \(Self.percentileLabel(percent))", Self.millis(micros)])
        }
        if model.alarms.count > 0 {
            for (percent, micros) in zip(Self.reportedPercentiles, lateness) {
                table.add(["timers late \(Self.percentileLabel(percent))", Self.millis(micros)])
            }
        }
        table.add(["throughput", "\(throughput)/s"])
        var lines = table.lines(style)
        if let refusal = model.firstRejection { lines.append("first error: \(refusal)") }
        lines += violations.findings
        if !violations.isClean, let command { lines.append("to repeat this test: \(command)") }
        lines.append(style(exitCode == 0 ? .green : .red, conclusion))
        return lines
    }

    private static func percentileLabel(_ percent: Int) -> String { percent == 100 ? "max" : "p\(percent)" }
    private static func millis(_ micros: Int) -> String {
        "\(micros / 1_000).\(String(1_000 + micros % 1_000).dropFirst()) ms"
    }

    // MARK: JSON

    package var json: [UInt8] {
        let (transfers, alarms) = (model.transfers, model.alarms)
        let transferMembers: JSONMembers = [
            "paid": transfers.count(.paid), "overdrawn": transfers.count(.overdrawn),
            "refused": transfers.count(.refused), "unknown": transfers.count(.unknown),
            "accounts": transfers.accountsVerified, "moneyExpected": transfers.moneyExpected,
            "moneyFound": transfers.moneyFound,
        ]
        let timerMembers: JSONMembers = [
            "set": alarms.count(.set), "fired": alarms.firedCount, "missing": alarms.missingCount,
            "doubled": alarms.duplicateCount, "early": violations.earlyCount,
            "latenessMicrosP50": lateness[0], "latenessMicrosP99": lateness[1],
            "latenessMicrosMax": lateness[2],
        ]
        let result = exitCode == 0 ? "ok" : exitCode == 1 ? "failed" : "undecided"
        return Payload.object([
            "name": model.keyPrefix, "seed": String(settings.seed),
            "actors": settings.counterCount, "inFlight": settings.concurrency, "calls": model.callCount,
            "acknowledged": model.acknowledgedCount, "errors": model.rejectedCount,
            "unknown": model.unknownCount,
            "halted": model.haltedCount,
            "lost": violations.lostCount, "doubled": violations.duplicateCount,
            "early": violations.earlyCount,
            "contradictions": violations.nonlinearizableCount, "undecided": violations.undecidedCount,
            "countersRead": model.counters.countersVerified,
            "totalAcknowledged": model.counters.acknowledgedTotal,
            "totalFound": model.counters.actualTotal,
            "latencyMicrosP50": latencies[0], "latencyMicrosP99": latencies[1],
            "latencyMicrosMax": latencies[2], "turnMicrosP50": turnLatencies[0],
            "turnMicrosP99": turnLatencies[1], "turnMicrosMax": turnLatencies[2],
            "callsPerSecond": throughput,
            "tookMillis": Int(seconds * 1_000),
            "linearizable": violations.isLinearizable,
            "transfers": transfers.count > 0 ? transferMembers : nil,
            "timers": alarms.count > 0 ? timerMembers : nil, "firstError": model.firstRejection,
            "command": command, "findings": violations.findings, "verdict": result,
        ]).bytes
    }
}
