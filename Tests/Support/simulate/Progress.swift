import Simulator

#if canImport(Glibc)
import Glibc
#elseif canImport(Darwin)
import Darwin
#endif

/// Prints progress once per second if standard output is a terminal.
struct Progress {
    private var totals = Totals()
    private let start = ContinuousClock.now
    private var lastPrintedAt = ContinuousClock.now
    private let isTerminal = isatty(1) == 1

    mutating func add(_ report: SimulationReport) {
        totals.add(report)
        guard isTerminal, ContinuousClock.now - lastPrintedAt >= .seconds(1) else { return }
        lastPrintedAt = .now
        printInline("\u{1B}[2K\r\(totals.runs) seeds, \(virtualHours) virtual hours, \(speed)")
    }

    /// Erases the progress line.
    func clear() { if isTerminal { printInline("\u{1B}[2K\r") } }

    func printSummary() {
        clear()
        print("\(totals.runs) seeds, \(virtualHours) virtual hours, \(speed)")
        print(
            "\(totals.events) events, \(totals.acknowledgedCount) answers, \(totals.promotions) promotions, "
                + "\(totals.handovers) handovers")
        print("\(totals.nodeDownCount) nodes declared down by the controller")
        if totals.effects > 0 { print(totals.routingSummary) }
        if totals.traps > 0 { print(totals.trapSummary) }
        print("faults: \(totals.faultsByKind)")
    }

    private var virtualHours: String { "\((totals.virtualSeconds / 36).rounded() / 100)" }

    private var speed: String {
        let seconds = (ContinuousClock.now - start) / .seconds(1)
        return "\(Int(totals.virtualSeconds / max(seconds, 0.001))) times real time"
    }

    /// Writes without a newline, so that the next update can overwrite the text.
    private func printInline(_ text: String) {
        let bytes = Array(text.utf8)
        _ = write(1, bytes, bytes.count)
    }
}
