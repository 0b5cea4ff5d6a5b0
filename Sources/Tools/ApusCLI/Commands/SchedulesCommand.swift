import ApusBase
import ApusProtocol
import ArgumentParser

struct SchedulesCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "schedules", abstract: "List, pause, run and cancel scheduled actions.",
        subcommands: [List.self, Show.self, Pause.self, Resume.self, Run.self, Cancel.self],
        defaultSubcommand: List.self)

    struct List: NodeCommand {
        static let configuration = CommandConfiguration(
            abstract: "List the schedules of all actors, or of those that match a filter.")

        @OptionGroup var common: CommonOptions
        @OptionGroup(title: "Filter") var selection: FilterOptions

        func run(on node: NodeConnection) async throws {
            var table = TextTable("ACTOR", "SCHEDULE", "ACTION", "RULE", "NEXT", "LAST")
            var search = ActorSearch(try selection.filter, limit: 500)
            search.filter.fields = ["schedules"]
            var hasActors = false
            var unindexedCount: Int = 0
            repeat {
                let bytes = try await node.get(search.path)
                let page: RunsDocument<RunDocument> = try node.decode(from: bytes)
                node.omittedKinds.report(page.omittedKinds)
                node.omittedKinds.report(restricted: page.restricted)
                unindexedCount = max(unindexedCount, page.unindexed ?? 0)
                if common.json { Console.print(json: bytes) }
                for actor in page.actors {
                    hasActors = true
                    table.add(
                        actor.schedules, failures: actor.failedSchedules,
                        after: [ActorText.name(kind: actor.kind, actor.key)])
                }
                search.cursor = try page.nextCursor
            } while search.cursor != nil
            ActorText.warn(unindexed: unindexedCount)
            try await node.checkKinds(of: search.filter, foundNone: !hasActors, isJSON: common.json)
            guard !common.json else { return }
            Console.print(table.isEmpty ? ["no schedules"] : table.lines(.automatic))
            if let hold = try? await node.fetch(NodeAPI.status.request()).hold {
                Console.printError("warning: \(Phrases.oneLine(hold))")
            }
        }
    }

    struct Show: NodeCommand {
        static let configuration = CommandConfiguration(
            abstract: "Show an actor's schedules and the results of the last 100 firings.")

        @OptionGroup var common: CommonOptions
        @OptionGroup var target: AddressArguments

        func run(on node: NodeConnection) async throws {
            let address = try target.address
            let actor: ActorDocument = try node.decode(from: await node.fetchActor(address))
            let (document, bytes) = try await node.read(ListFirings(), of: address)
            if common.json { return Console.print(json: bytes) }
            var table = TextTable("SCHEDULE", "ACTION", "RULE", "NEXT", "LAST")
            table.add(actor.schedules, failures: actor.failedSchedules)
            Console.print(table.isEmpty ? ["\(address) has no schedules"] : table.lines(.automatic))
            guard !document.firings.isEmpty else { return }
            var firings = TextTable("WAS DUE", "SCHEDULE", "STATUS", "TOOK", "RESULT", right: ["TOOK"])
            for firing in document.firings { firings.add(firing.cells) }
            Console.print([""] + firings.lines(.automatic))
        }
    }

    struct Pause: AsyncParsableCommand {
        static let configuration: CommandConfiguration = CommandConfiguration(
            abstract: "Stop a schedule from firing until you resume it.",
            discussion: "It stays paused if the code declares it again. A running firing continues.")

        @OptionGroup var target: ManagementArguments
        @OptionGroup var unconfirmed: UnconfirmedCommand
        @OptionGroup var schedule: ScheduleName

        func run() async throws {
            try await unconfirmed.send(request: .pauseSchedule(name: schedule.name), to: target)
        }
    }

    struct Resume: AsyncParsableCommand {
        static let configuration: CommandConfiguration = CommandConfiguration(
            abstract: "Resume a paused schedule.",
            discussion: "A recurring schedule skips the times of its pause, unless it has `missed: .all`.")

        @OptionGroup var target: ManagementArguments
        @OptionGroup var unconfirmed: UnconfirmedCommand
        @OptionGroup var schedule: ScheduleName

        func run() async throws {
            try await unconfirmed.send(request: .resumeSchedule(name: schedule.name), to: target)
        }
    }

    struct Run: AsyncParsableCommand {
        static let configuration: CommandConfiguration = CommandConfiguration(
            abstract: "Fire a schedule now or for a missed time, or repeat one that failed.",
            discussion: """
                The schedule keeps its due time, and a paused schedule stays paused. After a failed \
                firing, the action gets that firing's date and idempotency key.
                """)

        @OptionGroup var target: ManagementArguments
        @OptionGroup var confirmation: Confirmation
        @OptionGroup var schedule: ScheduleName
        @OptionGroup var repetition: RepeatFlag

        @Option(
            name: .customLong("for"),
            help: ArgumentHelp(
                "Fire a missed time, such as 2027-01-31T23:59Z, with its own date and key.", valueName: "time"
            ),
            transform: Self.parseTime)
        var missedTime: Timestamp?

        private static func parseTime(_ text: String) throws -> Timestamp {
            guard let time = Instant(text) else {
                throw ValidationError("expected a time such as 2027-01-31T23:59Z")
            }
            return Timestamp(rawValue: time.micros)
        }

        func run() async throws {
            var command: Steering = .runSchedule(name: schedule.name)
            if let missedTime { command = Steering(.init(.runMissedTime(schedule.name, missedTime))) }
            try await confirmation.send(request: command.with(options: repetition.options), to: target)
        }
    }

    struct Cancel: AsyncParsableCommand {
        static let configuration = CommandConfiguration(
            abstract: "Cancel a schedule of one actor, or of all matching actors.",
            discussion: "Pause a schedule instead while its kind declares it or `onWake` sets it.")

        @OptionGroup var target: ManagementArguments
        @OptionGroup var confirmation: Confirmation

        @Option(help: "The schedule's name, as shown by `apus schedules`.")
        var name: String

        func run() async throws { try await confirmation.send(.unschedule(name: name), to: target) }
    }
}

/// Keep this group beside `ManagementArguments`: each level of nested groups multiplies the parsing time.
struct ScheduleName: ParsableArguments {
    @Option(help: "The schedule's name, as shown by `apus schedules`.")
    var name: String
}

extension TextTable {
    /// Adds the schedules of one actor. Each row begins with the cells in `prefix`.
    fileprivate mutating func add(
        _ schedules: [ScheduleDocument]?, failures: [ListFirings.Firing]?, after prefix: [String] = []
    ) {
        for schedule in schedules ?? [] {
            add(prefix + schedule.cells, last: schedule.last)
            guard let pause = schedule.paused else { continue }
            var note: String = "  paused by \(pause.by ?? "an operator") at \(Phrases.time(pause.at))"
            if let reason = pause.reason { note += ": \(reason)" }
            addNote(Phrases.oneLine(note), .yellow)
        }
        for firing in failures ?? [] {
            add(prefix + [Phrases.oneLine(firing.schedule), firing.action, "", "ended"], last: firing)
        }
    }

    private mutating func add(_ cells: [String], last: ListFirings.Firing?) {
        let outcome: String? = last.map {
            "\($0.status), \(Phrases.duration(Instant.now - $0.startedAt)) ago"
        }
        add(cells + [outcome ?? ""])
        if let error = last?.reason { addNote("  failed: \(Phrases.oneLine(error))", .red) }
    }
}

extension ScheduleDocument {
    fileprivate var cells: [String] {
        [
            Phrases.oneLine(name), action, timeZone.map { "\(comes) (\($0))" } ?? comes,
            paused == nil ? "\(Phrases.time(next)), \(Phrases.remainingTime(next, .now))" : "paused",
        ]
    }
}

extension ListFirings.Firing {
    fileprivate var cells: [String] {
        [
            Phrases.time(due), Phrases.oneLine(schedule), status,
            endedAt.map { Phrases.duration($0 - startedAt) } ?? "",
            reason.map(Phrases.oneLine) ?? Phrases.preview(value),
        ]
    }
}
