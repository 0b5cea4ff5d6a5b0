import ApusBase
import ApusProtocol

/// Formats a run and its history for the terminal.
package struct RunText: Sendable {
    package var actor: ActorDocument
    package var history: HistoryDocument
    var filter: HistoryFilter = HistoryFilter()

    package func lines(now: Instant, _ style: Style) -> [String] {
        let problems: [String] = ActorText.problemLines(actor, shownBy: "runs", style)
        guard let run = actor.run else { return [ActorText.name(actor) + "  has no run"] + problems }
        var lines = [
            style(.bold, ActorText.name(actor)) + "  " + ActorText.status(of: run, in: actor, style)
                + " for \(Phrases.duration(now - run.since))"
        ]
        lines += problems
        let rollbacks: RollbackText = RollbackText(history.entries)
        let earlierWork: [(String, String)] = RollbackText.earlierWork(of: run.steering ?? [])
        lines += (rollbacks.summary + earlierWork + details(run)).map { ActorText.line($0, $1, style) }
        lines.append("")
        guard !history.entries.isEmpty else { return lines + ["  nothing recorded yet"] }
        let shown: [EntryDocument] = history.entries.filter(isShown)
        if !shown.isEmpty { lines += table(of: shown, rollbacks, now).lines(style, indent: "  ") }
        if !filter.selectsAll {
            lines.append(style(.faint, "  matching operations: \(shown.count) of \(history.entries.count)"))
        }
        return lines
    }

    /// A rollback that has not started needs no row, because the row of its operation has its state.
    private func isShown(_ entry: EntryDocument) -> Bool {
        guard filter.selectsAll else { return filter.matches(entry) }
        return entry.rollbackState == nil || entry.status != "due"
    }

    private func details(_ run: RunDocument) -> [(String, String)] {
        var facts: [(String, String)] = Self.reasonLines(run)
        facts.append(("started", Phrases.time(run.startedAt)))
        if run.hasEnded {
            facts.append(
                ("ended", "\(Phrases.time(run.since)), after \(Phrases.duration(run.since - run.startedAt))"))
        }
        if let output = run.output { facts.append(("returned", Phrases.preview(output, 100))) }
        facts += Self.commandLines(run) + ActorText.details(actor).filter { $0.0 != "created" }
        return facts
    }

    /// The lines that explain why a run is waiting, blocked or failed.
    static func reasonLines(_ run: RunDocument) -> [(String, String)] {
        let isOver = run.hasEnded && run.status != .failed && run.reason == nil
        guard let explanation = run.explanation, !isOver else { return problems(run) }
        return [("details", Phrases.oneLine(explanation))] + problems(run)
    }

    private static func problems(_ run: RunDocument) -> [(String, String)] {
        var problems: [(String, String)] = []
        for strike in run.strikes ?? [] where strike.reason != run.reason {
            problems.append(("fault", "\(Phrases.time(strike.at)): \(Phrases.oneLine(strike.reason))"))
        }
        if let failure = run.failure {
            // Every cancellation has this type, although the message may name a parent run.
            if failure.type == RollbackCommand.cancel.rawValue {
                problems.append(("cause", Phrases.truncated(Phrases.oneLine(failure.message), 160)))
            } else {
                problems.append(("failed with", failureSummary(failure)))
            }
        }
        return problems
    }

    /// The lines for the run's management commands, oldest first.
    static func commandLines(_ run: RunDocument) -> [(String, String)] {
        (run.steering ?? []).map { command in
            let person = command.by.map { " by \($0)" } ?? ""
            return ("command", Phrases.oneLine("\(Phrases.time(command.at))\(person): \(command.outcome)"))
        }
    }

    /// Returns a label and a description of the operation that the run is executing or waiting for, including
    /// any deadline. Returns nil if there is no such operation.
    static func waitDescription(
        _ run: RunDocument, _ entries: [EntryDocument], _ now: Instant
    ) -> (String, String)? {
        guard let what = run.waitingFor, !run.hasEnded else { return nil }
        if run.status == .running { return ("executing", what) }
        let entry = entries.last { $0.status == run.status.rawValue && $0.path.isEmpty == false }
        let time = entry.flatMap { $0.until ?? $0.retryAt ?? $0.deadline }
        let suffix = time.map { ", until \(Phrases.time($0)) (\(Phrases.remainingTime($0, now)))" } ?? ""
        return ("waiting for", what + suffix)
    }

    static func failureSummary(_ failure: FailureDocument) -> String {
        let parts: [String] = ["\(failure.type): \(failure.message)", failure.description].compactMap { $0 }
        return parts.map { Phrases.truncated(Phrases.oneLine($0), 160) }.joined(separator: ": ")
    }

    private func table(of entries: [EntryDocument], _ rollbacks: RollbackText, _ now: Instant) -> TextTable {
        var table = TextTable(
            "OPERATION", "KIND", "STATUS", "TOOK", "TRIES", "AT", "RESULT", right: ["TOOK", "TRIES"])
        for (depth, branch) in HistoryTree(entries).flattened {
            let indent = String(repeating: "  ", count: depth)
            guard let entry = branch.entry else {
                table.addNote(indent + Phrases.oneLine(branch.name), .faint)
                continue
            }
            table.add([
                .init(indent + Phrases.oneLine(branch.title)), .init(entry.kind, .faint),
                rollbacks.statusCell(of: entry), .init(Self.durationText(entry)),
                .init(entry.attempts.map(String.init) ?? "", (entry.attempts ?? 1) > 1 ? .yellow : nil),
                .init(Phrases.timeOfDay(entry.at), .faint), .init(Self.result(entry, now)),
            ])
            if let input = entry.input { table.addNote(indent + "  input \(Phrases.preview(input))", .faint) }
            if let task = entry.task, let worker = entry.worker {
                table.addNote(indent + "  task \(task), worker \(worker)", .faint)
            }
            for line in Self.failures(entry, withTracebacks: true) {
                table.addNote(indent + "  " + line, .red)
            }
            for line in Self.logLines(entry) { table.addNote(indent + "  " + Phrases.oneLine(line), .faint) }
        }
        return table
    }

    private static func logLines(_ entry: EntryDocument) -> [String] {
        let omission: [String] = entry.omittedLogLines.map { ["earlier log lines omitted: \($0)"] } ?? []
        let lines: [String] = (entry.log ?? []).map {
            "\(Phrases.timeOfDay($0.at)) attempt \($0.attempt) \($0.level): \($0.message)"
        }
        return omission + lines
    }

    /// Formats a step's duration from its first attempt to its end, including all retries.
    static func durationText(_ entry: EntryDocument) -> String {
        guard let start = entry.startedAt, start.seconds > 0,
            ["completed", "failed", "timedOut"].contains(entry.status)
        else { return "" }
        return Phrases.duration(entry.at - start)
    }

    static func result(_ entry: EntryDocument, _ now: Instant) -> String {
        switch entry.kind {
        case "sleep":
            guard let until = entry.until else { return "" }
            return entry.status == "sleeping"
                ? "wakes \(Phrases.remainingTime(until, now))" : "until \(Phrases.timeOfDay(until))"
        case "loop":
            let iteration = entry.iteration.map { "iteration \($0)" } ?? ""
            return entry.status == "completed" ? Phrases.preview(entry.value) : iteration
        case "wait" where entry.status == "waiting", "next":
            if let messages = entry.messages, let first = messages.first {
                let more = messages.count > 1 ? " and \(messages.count - 1) more" : ""
                let sender: String = first.sender.map { " from \(Phrases.oneLine($0))" } ?? ""
                return "\(first.queue) \(Phrases.preview(first.body)) (ID \(first.id))\(sender)\(more)"
            }
            return entry.deadline.map { "times out \(Phrases.remainingTime($0, now))" } ?? ""
        case "send": return entry.to.map { "to \($0)" } ?? ""
        case "call":
            let value = entry.status == "completed" ? Phrases.preview(entry.value) : ""
            return [entry.to ?? "", value].filter { !$0.isEmpty }.joined(separator: " ")
        case "completion": return entry.message.map { "message \($0)" } ?? ""
        case "join": return (entry.branches ?? []).map(\.name).joined(separator: ", ")
        case "race": return RaceText.result(of: entry.branches ?? [])
        default:
            if entry.outcome == "unknown", let key = entry.idempotencyKey {
                return "outcome unknown, idempotency key \(key)"
            }
            if let retry = entry.retryAt { return "next attempt \(Phrases.remainingTime(retry, now))" }
            return Phrases.preview(entry.value)
        }
    }

    /// Formats an operation's failures, and combines consecutive identical ones.
    static func failures(_ entry: EntryDocument, withTracebacks: Bool = false) -> [String] {
        var groups: [(summary: String, traceback: String?, count: Int)] = []
        for failure in entry.failures ?? [] {
            var summary = failureSummary(failure)
            if let task = failure.task, let worker = failure.worker {
                summary = "task \(task), worker \(worker): \(summary)"
            }
            if groups.last?.summary == summary, groups.last?.traceback == failure.traceback {
                groups[groups.count - 1].count += 1
            } else {
                groups.append((summary, failure.traceback, 1))
            }
        }
        if let summary = entry.failure.map(failureSummary),
            entry.failures?.last.map(failureSummary) != summary
        {
            groups.append((summary, nil, 1))
        }
        var lines: [String] = (entry.branches ?? []).compactMap { branch in
            branch.failure.map { "\(branch.name): \(failureSummary($0))" }
        }
        for group in groups {
            lines.append((group.count > 1 ? "\(group.count) times " : "") + group.summary)
            guard withTracebacks, let traceback = group.traceback else { continue }
            lines += traceback.split(whereSeparator: \.isNewline).map { "  " + Phrases.oneLine(String($0)) }
        }
        return lines
    }
}

extension String {
    func padded(to columns: Int) -> String { self + String(repeating: " ", count: max(0, columns - count)) }
}
