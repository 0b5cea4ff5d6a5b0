import ApusProtocol

/// Formats the differences between successive snapshots of a run, one line per change.
package struct RunChanges: Sendable {
    private var entries: [UInt64: EntryDocument] = [:]
    private var run: RunDocument?

    /// Returns one line for each change of the run since the previous call.
    package mutating func take(_ text: RunText, now: Instant, _ style: Style) -> [String] {
        var lines: [String] = []
        for entry in text.history.entries.sorted(by: { ($0.at, $0.sequence) < ($1.at, $1.sequence) })
        where entries[entry.sequence] != entry {
            lines.append(Self.line(entry, now, style))
        }
        entries = Dictionary(text.history.entries.map { ($0.sequence, $0) }, uniquingKeysWith: { $1 })
        if let new = text.actor.run, Self.hasVisibleChange(run, new) {
            lines.append(Self.line(new, text, now, style))
        }
        run = text.actor.run
        return lines
    }

    /// Whether the run changed visibly. Ignores `since`, which changes with every message and retry.
    private static func hasVisibleChange(_ old: RunDocument?, _ new: RunDocument) -> Bool {
        guard let old else { return true }
        return old.status != new.status || old.waitingFor != new.waitingFor || old.reason != new.reason
    }

    private static func line(_ entry: EntryDocument, _ now: Instant, _ style: Style) -> String {
        var line = style(.faint, Phrases.timeOfDay(entry.at)) + "  \(Phrases.oneLine(entry.path))  "
        line += "\(entry.kind) " + style.status(entry.status)
        let durationText = RunText.durationText(entry)
        if !durationText.isEmpty { line += " in \(durationText)" }
        if let attempts = entry.attempts, attempts > 1 { line += ", \(attempts) attempts" }
        let result = RunText.result(entry, now)
        if !result.isEmpty { line += "  \(result)" }
        if let failure = RunText.failures(entry).last { line += "  " + style(.red, failure) }
        return line
    }

    private static func line(_ run: RunDocument, _ text: RunText, _ now: Instant, _ style: Style) -> String {
        var line = style(.faint, Phrases.timeOfDay(run.since)) + "  run " + style.status(run.status.rawValue)
        if let (label, what) = RunText.waitDescription(run, text.history.entries, now) {
            line += ", \(label) \(what)"
        }
        if let reason = run.reason { line += ": \(Phrases.oneLine(reason))" }
        if let failure = run.failure { line += ": " + style(.red, RunText.failureSummary(failure)) }
        if run.hasEnded { line += " after \(Phrases.duration(run.since - run.startedAt))" }
        return line
    }
}
