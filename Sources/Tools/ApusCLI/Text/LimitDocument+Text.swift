import ApusProtocol

extension LimitDocument.Rule {
    var text: String {
        let period = periodSeconds.map { seconds in
            let units: [(Double, String)] = [(86_400, "d"), (3_600, "h"), (60, "m"), (1, "s")]
            let unit = units.first { seconds.truncatingRemainder(dividingBy: $0.0) == 0 }
            return unit.map { "\(Int(seconds / $0.0))\($0.1)" } ?? "\(seconds)s"
        }
        let parts = [concurrency.map { "\($0) at once" }, rate.map { "\($0) per \(period ?? "")" }]
        return (parts.compactMap { $0 } + (otherRates ?? []).map(\.text)).joined(separator: ", ")
    }
}

extension LimitDocument.Step {
    fileprivate var text: String {
        let notes: [String?] = [
            priority.map { "priority \($0)" }, fairnessKey.map { "fairness key \($0)" },
            awaitsOtherLimit == true ? "waiting for another limit" : nil,
        ]
        return ([step] + notes.compactMap { $0 }).joined(separator: ", ")
    }
}

extension LimitDocument {
    private var rule: String {
        Rule {
            $0.concurrency = concurrency
            $0.rate = rate
            $0.periodSeconds = periodSeconds
            $0.otherRates = otherRates
        }.text
    }

    package static func table(of limits: [LimitDocument]) -> [String] {
        var table = TextTable("KEY", "LIMIT", "RUNNING", "WAITING", "HOLDERS", right: ["RUNNING", "WAITING"])
        for limit in limits {
            let notes =
                (limit.override == nil ? "" : " (overridden)") + (limit.pausedUntil == nil ? "" : " (paused)")
            let holders = limit.holders.map(\.actor) + (limit.used > limit.holders.count ? ["…"] : [])
            table.add([
                Phrases.oneLine(limit.key), limit.rule + notes, "\(limit.used)", "\(limit.waiting)",
                holders.joined(separator: ", "),
            ])
        }
        return table.isEmpty ? ["no limits are in use"] : table.lines(.automatic)
    }

    package func lines(at now: Instant) -> [String] {
        let allowed: String = rule.isEmpty && task != nil ? "as many as the workers have slots" : rule
        guard !allowed.isEmpty else { return ["limit \"\(Phrases.oneLine(key))\" is not in use"] }
        var lines = ["limit     \(Phrases.oneLine(key))", "allows    \(allowed)"]
        if override != nil, task == nil {
            lines.append(
                "declared  \(declared.text.isEmpty ? "no step is using this key" : declared.text)")
        }
        if let rateUsed, let rate { lines.append("rate      \(rateUsed) of \(rate) used") }
        lines += (otherRates ?? []).map { "rate      \($0.rateUsed ?? 0) of \($0.text) used" }
        if let pausedUntil { lines.append("paused    until \(Phrases.time(pausedUntil)), by a Retry-After") }
        lines += ["running   \(used)", "waiting   \(waiting)"]
        for (title, steps) in [("HOLDER", holders[...]), ("NEXT", next.prefix(10))] where !steps.isEmpty {
            var table = TextTable([(title, .left), ("STEP", .left), ("FOR", .right)])
            for step in steps {
                table.add([step.actor, Phrases.oneLine(step.text), Phrases.duration(now - step.since)])
            }
            lines += [""] + table.lines(.automatic)
        }
        return lines
    }
}
