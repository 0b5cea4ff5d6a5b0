import ApusProtocol

/// A limit as a node describes it, and its text for a terminal.
package struct LimitDocument: Decodable, Sendable {
    package struct Page: Decodable, Sendable {
        package var limits: [LimitDocument]
        package var more: Bool
    }

    package struct Step: Decodable, Sendable {
        package var actor: String
        package var step: String
        var since: Instant
    }

    struct Rule: Decodable, Sendable {
        var concurrency: UInt64?
        var rate: UInt64?
        var periodSeconds: Double?

        var text: String {
            let period = periodSeconds.map { seconds in
                let units: [(Double, String)] = [(86_400, "d"), (3_600, "h"), (60, "m"), (1, "s")]
                let unit = units.first { seconds.truncatingRemainder(dividingBy: $0.0) == 0 }
                return unit.map { "\(Int(seconds / $0.0))\($0.1)" } ?? "\(seconds)s"
            }
            let parts = [concurrency.map { "\($0) at once" }, rate.map { "\($0) per \(period ?? "")" }]
            return parts.compactMap { $0 }.joined(separator: ", ")
        }
    }

    package var key: String
    package var concurrency: UInt64?
    var rate: UInt64?
    var periodSeconds: Double?
    var rateUsed: UInt64?
    var declared: Rule
    var override: Rule?
    var pausedUntil: Instant?
    package var used: Int
    package var waiting: Int
    package var holders: [Step]
    package var next: [Step]

    private var rule: String { Rule(concurrency: concurrency, rate: rate, periodSeconds: periodSeconds).text }

    package static func table(of limits: [LimitDocument]) -> [String] {
        var table = TextTable([
            ("KEY", .left), ("LIMIT", .left), ("RUNNING", .right), ("WAITING", .right), ("HOLDERS", .left),
        ])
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
        guard !rule.isEmpty else { return ["limit \"\(Phrases.oneLine(key))\" is not in use"] }
        var lines = ["limit     \(Phrases.oneLine(key))", "allows    \(rule)"]
        if override != nil {
            lines.append(
                "declared  \(declared.text.isEmpty ? "no step has used this key yet" : declared.text)")
        }
        if let rateUsed, let rate { lines.append("rate      \(rateUsed) of \(rate) used") }
        if let pausedUntil { lines.append("paused    until \(Phrases.time(pausedUntil)), by a Retry-After") }
        lines += ["running   \(used)", "waiting   \(waiting)"]
        for (title, steps) in [("HOLDER", holders[...]), ("NEXT", next.prefix(10))] where !steps.isEmpty {
            var table = TextTable([(title, .left), ("STEP", .left), ("FOR", .right)])
            for step in steps {
                table.add([step.actor, Phrases.oneLine(step.step), Phrases.duration(now - step.since)])
            }
            lines += [""] + table.lines(.automatic)
        }
        return lines
    }
}
