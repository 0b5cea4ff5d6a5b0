import ApusProtocol
import ArgumentParser

struct SchedulesCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "schedules", abstract: "List and cancel scheduled actions.",
        subcommands: [List.self, Show.self, Cancel.self], defaultSubcommand: List.self)

    struct List: NodeCommand {
        static let configuration = CommandConfiguration(abstract: "List the schedules of all actors.")

        @OptionGroup var common: CommonOptions

        @Option(help: "Include only actors of this kind.")
        var kind: String?

        func run(on node: NodeConnection) async throws {
            var table = TextTable("ACTOR", "SCHEDULE", "ACTION", "RULE", "NEXT")
            var search = ActorSearch(ActorFilter(fields: ["schedules"]), limit: 500)
            if let kind { search.filter.kinds = [kind] }
            var hasActors = false
            repeat {
                let bytes = try await node.get(search.path)
                let page: RunsDocument<RunDocument> = try node.decode(from: bytes)
                if common.json { Console.print(json: bytes) }
                for actor in page.actors {
                    hasActors = true
                    for schedule in actor.schedules ?? [] {
                        table.add([ActorText.name(kind: actor.kind, actor.key)] + schedule.cells)
                    }
                }
                search.cursor = try page.nextCursor
            } while search.cursor != nil
            try await node.checkKinds(of: search.filter, foundNone: !hasActors, isJSON: common.json)
            guard !common.json else { return }
            Console.print(table.isEmpty ? ["no schedules"] : table.lines(.automatic))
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
            var table = TextTable("SCHEDULE", "ACTION", "RULE", "NEXT")
            for schedule in actor.schedules ?? [] { table.add(schedule.cells) }
            Console.print(table.isEmpty ? ["\(address) has no schedules"] : table.lines(.automatic))
            guard !document.firings.isEmpty else { return }
            var firings = TextTable("WAS DUE", "SCHEDULE", "STATUS", "TOOK", "RESULT", right: ["TOOK"])
            for firing in document.firings { firings.add(firing.cells) }
            Console.print([""] + firings.lines(.automatic))
        }
    }

    struct Cancel: AsyncParsableCommand {
        static let configuration = CommandConfiguration(
            abstract: "Cancel a schedule of one actor, or of all matching actors.")

        @OptionGroup var target: ManagementArguments
        @OptionGroup var confirmation: Confirmation

        @Option(help: "The schedule's name, as shown by `apus schedules`.")
        var name: String

        func run() async throws { try await confirmation.send(.unschedule(name: name), to: target) }
    }
}

extension ScheduleDocument {
    fileprivate var cells: [String] {
        [
            Phrases.oneLine(name), action, timeZone.map { "\(comes) (\($0))" } ?? comes,
            "\(Phrases.time(next)), \(Phrases.remainingTime(next, .now))",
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
