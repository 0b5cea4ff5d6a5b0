import ApusBase
import ApusProtocol

/// Formats actors for the terminal.
package enum ActorText {
    /// Returns the actor's address as `kind/key`.
    package static func name(_ actor: ActorDocument) -> String { name(kind: actor.kind, actor.key) }

    static func name(kind: String, _ key: [String]) -> String {
        "\(kind)/\((try? ActorKey(key))?.description ?? key.joined(separator: "/"))"
    }

    /// The actor details that `apus actors show` and `apus runs show` have in common.
    static func details(_ actor: ActorDocument) -> [(String, String)] {
        var facts = [("created", Phrases.time(actor.createdAt))]
        facts.append(("in memory", actor.awake ? "yes" : "no (hibernating)"))
        if actor.kept == true {
            facts.append(("expires", "never (kept)"))
        } else if let reason = actor.expiryPreventedBy {
            facts.append(("expires", "prevented by: \(reason)"))
        }
        if let time = actor.expiresAt { facts.append(("expires", Phrases.time(time))) }
        let queues = actor.queues.sorted { $0.key < $1.key }.map { "\($0.key) (\($0.value))" }
        if !queues.isEmpty { facts.append(("queues", queues.joined(separator: ", "))) }
        if let attributes = actor.attributes {
            facts.append(("attributes", Phrases.oneLine("\(attributes)")))
        }
        if let count = actor.run?.owedRollbacks {
            facts.append(("owes", "\(count) \(count == 1 ? "rollback" : "rollbacks"); see `apus runs owed`"))
        }
        if let count = actor.undelivered?["count"]?.integer,
            let last = actor.undelivered?["last"]?.array?.last
        {
            let (target, reason) = (last["to"]?.string ?? "", last["error"]?.string ?? "")
            facts.append(("undelivered", Phrases.oneLine("\(count); the latest, to \(target): \(reason)")))
        }
        return facts
    }

    package static func detailLines(_ actor: ActorDocument, now: Instant, _ style: Style) -> [String] {
        var lines = [style(.bold, name(actor))] + problemLines(actor, shownBy: "actors", style)
        if let run = actor.run {
            let since = status(of: run, in: actor, style) + " for \(Phrases.duration(now - run.since))"
            lines.append(line("run", since, style))
            lines += (RunText.reasonLines(run) + RunText.commandLines(run)).map {
                line($0, $1, style)
            }
        }
        lines += details(actor).map { line($0, $1, style) }
        if let input = actor.input { lines.append(line("input", input.description, style)) }
        lines.append(line("state", actor.state?.description ?? "null", style))
        return lines
    }

    /// Returns each problem, followed by its remedies.
    /// - Parameter group: The group of the `show` command that prints the lines, and must not advise itself.
    static func problemLines(_ actor: ActorDocument, shownBy group: String, _ style: Style) -> [String] {
        var lines: [String] = []
        for problem in RepeatedProblems.removed(from: actor.problems ?? []) {
            lines.append(line("problem", style(color(of: problem), Phrases.oneLine(problem.summary)), style))
            for remedy in problem.remedies ?? [] {
                let isThisCommand: Bool = remedy.arguments.starts(with: [group, "show"])
                let purpose: String = Phrases.oneLine(remedy.purpose) + (isThisCommand ? "." : ":")
                lines.append(line("", style(.faint, purpose), style))
                if !isThisCommand { lines.append(line("", "  " + remedy.command, style)) }
            }
        }
        return lines
    }

    private static func color(of problem: ActorProblem) -> Style.Color {
        ProblemReason.Severity(rawValue: problem.severity) == .error ? .red : .yellow
    }

    /// Returns the color of a run's status. An actor that has a problem is never green.
    private static func color(of run: RunDocument, in actor: ActorDocument) -> Style.Color? {
        let color: Style.Color? = Style.color(ofStatus: run.status.rawValue)
        return color == .green && actor.problems?.isEmpty == false ? nil : color
    }

    static func status(of run: RunDocument, in actor: ActorDocument, _ style: Style) -> String {
        color(of: run, in: actor).map { style($0, run.status.rawValue) } ?? run.status.rawValue
    }

    /// Returns the actor's most urgent problem or, if it has none, the event that its run waits for.
    private static func detailCell(_ actor: ActorDocument) -> TextTable.Cell {
        let problems: [ActorProblem] = RepeatedProblems.removed(from: actor.problems ?? [])
        let run: RunDocument? = actor.run
        let failure = run?.reason == nil ? run?.error ?? run?.failure : run?.failure
        let rollbackProblem: String? = run?.status == .cancelled ? run?.reason : nil
        let error: String? = rollbackProblem ?? failure.map(RunText.failureSummary)
        let ofRun: String = error ?? run?.reason ?? run?.waitingFor ?? ""
        guard let first = problems.first else { return .init(Phrases.truncated(Phrases.oneLine(ofRun), 40)) }
        // The RUN column already names the reason of a run's error.
        let text: String = Phrases.truncated(Phrases.oneLine(first.isRunError ? ofRun : first.summary), 72)
        let others: [String] = problems.dropFirst().map(\.title)
        return .init(([text] + others).joined(separator: "; "), color(of: first))
    }

    static func line(_ label: String, _ text: String, _ style: Style) -> String {
        "  " + style(.faint, label.padded(to: 12)) + text
    }

    /// Warns that a result may lack actors whose search attributes are not backfilled yet.
    static func warn(unindexed: Int?) {
        guard let unindexed, unindexed > 0 else { return }
        Console.printError(unindexedMessage(unindexed))
    }

    static func unindexedMessage(_ count: Int) -> String {
        "the search attributes of \(count) actors are not indexed yet; matches may be missing"
    }

    private static func emptyListMessage(_ filter: ActorFilter) -> String {
        var kinds = ActorFilter()
        kinds.kinds = filter.kinds
        guard filter == kinds else { return "no actors match the filter" }
        return filter.kinds.isEmpty
            ? "no actors yet" : "no actors of kind \(filter.kinds.sorted().joined(separator: " or "))"
    }

    package static func list(
        _ list: ListDocument, _ filter: ActorFilter = ActorFilter(), now: Instant, _ style: Style
    ) -> [String] {
        guard !list.actors.isEmpty else {
            // A page can be empty even though more matches follow, because a node without an index scans only
            // a limited number of actors per page.
            guard list.more, let next = list.next else { return [emptyListMessage(filter)] }
            return ["no matches on this page", style(.faint, "more: add --after \(next)")]
        }
        var table = TextTable("ACTOR", "RUN", "FOR", "WAITING FOR", "STATE", right: ["FOR"])
        for actor in list.actors {
            let run = actor.run
            table.add([
                .init(name(actor)),
                .init(run?.status.rawValue ?? "", run.flatMap { color(of: $0, in: actor) }),
                .init(run.map { Phrases.duration(now - $0.since) } ?? ""),
                detailCell(actor),
                .init(Phrases.preview(actor.state, 40), .faint),
            ])
        }
        var lines = table.lines(style)
        if list.more, let last = list.actors.last {
            lines.append(style(.faint, "more: add --after \(list.next ?? name(last))"))
        }
        return lines
    }

    package static func status(
        _ status: StatusDocument, in cluster: ClusterDocument? = nil, at location: NodeLocation, now: Instant,
        _ style: Style
    ) -> [String] {
        let backlog = Phrases.bytes(status.backlogBytes)
        let facts = [
            ("up", "\(Phrases.duration(now - status.startedAt)), since \(Phrases.time(status.startedAt))"),
            ("kinds", status.kinds.isEmpty ? "none" : status.kinds.joined(separator: ", ")),
            ("actors", "\(status.actorsAwake) in memory, \(status.timers) timers pending"),
            (
                "requests",
                "\(status.requests) (\(status.repliesRepeated) duplicates)"
            ),
            ("work", "\(status.records) records, \(status.steps) steps"),
            (
                "lifecycle",
                "\(status.creations) created, \(status.wakes) woken, \(status.hibernations) hibernated"
            ),
            ("backlog", "\(backlog) durable but not yet applied"),
            ("partitions", String(status.partitions)),
            (
                "identity",
                "cluster \(status.cluster), store \(status.store), incarnation \(status.incarnation)"
            ),
        ]
        let title: String = style(.bold, "node \(status.node)") + " at \(location)  "
        var lines: [String] = facts.map { line($0, $1, style) }
        if let version = status.formatVersion { lines.append(line("format", "version \(version)", style)) }
        if let hold = status.hold { lines.append(line("hold", style(.yellow, Phrases.oneLine(hold)), style)) }
        guard let outage = outage(status, in: cluster) else {
            guard let limit = limitation(status, in: cluster) else {
                return [title + style(.green, "serving")] + lines
            }
            return [title + style(.yellow, limit)] + lines
        }
        let prefix: String = outage.count < status.partitions ? "serving, but" : "not serving:"
        let state: String = "\(prefix) \(outage.count) of \(status.partitions) partitions are unavailable"
        return [title + style(.red, state)] + lines + [outage.advice]
    }

    /// Returns the state of a node that may not serve requests, although no outage is known.
    private static func limitation(_ status: StatusDocument, in cluster: ClusterDocument?) -> String? {
        if status.hold != nil { return "on hold" }
        if cluster?.bootstrapping == true { return "bootstrapping" }
        // Without the `cluster` scope or a majority, it is unknown whether other nodes serve the partitions.
        let isUnproven: Bool = status.partitionsServed == 0 && cluster?.partitionsWithoutOwner == nil
        return isUnproven ? "running, but this node serves no partition" : nil
    }

    /// Returns the number of unavailable partitions and the next step, or nil if none is known.
    private static func outage(
        _ status: StatusDocument, in cluster: ClusterDocument?
    ) -> (count: Int, advice: String)? {
        guard let cluster else { return nil }
        if cluster.member {
            let count: Int = max(cluster.partitionsOffline ?? 0, cluster.partitionsWithoutOwner ?? 0)
            guard count > 0 else { return nil }
            return (count, "Run `apus cluster show` for the cause and the next step.")
        }
        // A single node serves every partition that is not damaged.
        guard let served = status.partitionsServed, served < status.partitions else { return nil }
        let advice: String = """
            Their data is damaged; see the node's log. They recover automatically if the disk error is \
            temporary. Otherwise, stop the node and run `apus salvage`.
            """
        return (status.partitions - served, advice)
    }
}
