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
        var lines = [style(.bold, name(actor))]
        if let run = actor.run {
            let since = style.status(run.status.rawValue) + " for \(Phrases.duration(now - run.since))"
            lines.append(line("run", since, style))
            lines += (RunText.reasonLines(run, [], now) + RunText.commandLines(run)).map {
                line($0, $1, style)
            }
        }
        lines += details(actor).map { line($0, $1, style) }
        if let input = actor.input { lines.append(line("input", input.description, style)) }
        lines.append(line("state", actor.state?.description ?? "null", style))
        return lines
    }

    static func line(_ label: String, _ text: String, _ style: Style) -> String {
        "  " + style(.faint, label.padded(to: 12)) + text
    }

    /// Warns that a result may lack actors whose search attributes are not backfilled yet.
    static func warn(unindexed: Int?) {
        guard let unindexed, unindexed > 0 else { return }
        Console.printError(
            "the search attributes of \(unindexed) actors are not indexed yet; matches may be missing"
        )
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
            let failure = run?.reason == nil ? run?.error ?? run?.failure : run?.failure
            let rollbackProblem: String? = run?.status == .cancelled ? run?.reason : nil
            let problem: String? = rollbackProblem ?? failure.map(RunText.failureSummary)
            let detail = problem ?? run?.reason ?? run?.waitingFor ?? ""
            table.add([
                .init(name(actor)),
                .init(run?.status.rawValue ?? "", run.flatMap { Style.color(ofStatus: $0.status.rawValue) }),
                .init(run.map { Phrases.duration(now - $0.since) } ?? ""),
                .init(Phrases.truncated(Phrases.oneLine(detail), 40)),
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
        let lines: [String] = facts.map { line($0, $1, style) }
        guard let outage = outage(status, in: cluster) else {
            return [title + style(.green, "serving")] + lines
        }
        let state: String = "serving, but \(outage.count) of \(status.partitions) partitions are unavailable"
        return [title + style(.red, state)] + lines + [outage.advice]
    }

    /// Returns the number of lost partitions and the next step, or nil if none is known to be lost.
    private static func outage(
        _ status: StatusDocument, in cluster: ClusterDocument?
    ) -> (count: Int, advice: String)? {
        guard let cluster else { return nil }
        if cluster.member {
            guard let count = cluster.partitionsOffline, count > 0 else { return nil }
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
