import ApusBase
import ApusProtocol
import ArgumentParser

struct ActorsCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "actors",
        abstract: "Create, call, find, inspect, park, export, delete and restore actors.",
        subcommands: [
            Create.self, Call.self,
            List.self, Count.self, Show.self, Park.self, Release.self, Keep.self, Unkeep.self, Delete.self,
            Restore.self,
            Export.self,
            ImportDatabase.self,
        ])

    struct List: NodeCommand {
        static let configuration = CommandConfiguration(
            abstract: "List the actors that match a filter.",
            discussion: """
                A page has fewer entries than --limit if the actors' states are large. Use --after to \
                get the next page, or --all to get every page.
                """)

        @OptionGroup var common: CommonOptions
        @OptionGroup(title: "Filter") var selection: FilterOptions

        @Argument(help: "List only this kind, like --kind.")
        var actorKind: String?

        @Flag(help: "List every page. With --json, each page is one line.")
        var all: Bool = false

        @Option(
            help: ArgumentHelp("Sort by key, created, since or attr.NAME.", valueName: "property"))
        var sort = "key"

        @Flag(help: "Reverse the order, for example to list the newest actors first.")
        var descending = false

        @Option(help: "The maximum number of actors on a page, from 1 to 1000 (default: 100).")
        var limit: Int?

        @Option(
            help: ArgumentHelp(
                "Continue after this position, which the previous page shows, or after KIND/KEY.",
                valueName: "position"))
        var after: String?

        func validate() throws { _ = try search }

        private var search: ActorSearch {
            get throws {
                var search = ActorSearch(try selection.filter)
                do throws(ActorError) {
                    try search.set("sort", to: sort)
                    if let limit { try search.set("limit", to: "\(limit)") }
                    if let after { try search.set("after", to: after) }
                } catch { throw ValidationError(error.message) }
                if let actorKind {
                    guard (try? ActorKind(actorKind)) != nil else {
                        throw ValidationError(
                            "\"\(actorKind)\" is not a kind; for one actor, use `apus actors show`")
                    }
                    search.filter.kinds.insert(actorKind)
                }
                if descending { search.sort.isDescending = true }
                return search
            }
        }

        func run(on node: NodeConnection) async throws {
            var search = try search
            repeat {
                search.cursor = try await printPage(search, from: node)
            } while all && search.cursor != nil
            if common.json, limit == nil, search.cursor != nil {
                Console.printError("warning: more actors may match; pass --all to list every page")
            }
        }

        /// Prints one page, and returns the position of the next.
        private func printPage(
            _ search: ActorSearch, from node: NodeConnection
        ) async throws -> SearchPosition? {
            let bytes = try await node.get(search.path)
            var list = try node.decode(ListDocument.self, from: bytes)
            let page = try node.decode(RunsDocument<RunDocument>.self, from: bytes)
            node.omittedKinds.report(page.omittedKinds)
            node.omittedKinds.report(restricted: page.restricted)
            try await node.checkKinds(of: search.filter, foundNone: list.actors.isEmpty, isJSON: common.json)
            if common.json {
                Console.print(json: bytes)
            } else {
                if all { list.more = false }
                Console.print(ActorText.list(list, search.filter, now: .now, .automatic))
                ActorText.warn(unindexed: page.unindexed)
            }
            return try page.nextCursor
        }
    }

    struct Show: NodeCommand {
        static let configuration = CommandConfiguration(
            abstract: "Show an actor's problems, state, queues and run status without waking it.")

        @OptionGroup var common: CommonOptions
        @OptionGroup var target: AddressArguments

        func run(on node: NodeConnection) async throws {
            let address = try target.address
            let bytes = try await node.fetchActor(address)
            var actor: ActorDocument = try node.decode(from: bytes)
            if common.json {
                Console.print(json: bytes)
                return
            }
            actor.problems = await node.problems(
                of: actor, at: address, connectionArguments: common.connectionArguments)
            Console.print(ActorText.detailLines(actor, now: .now, .automatic))
        }
    }

    struct Park: AsyncParsableCommand {
        static let configuration = CommandConfiguration(
            abstract: "Stop running an actor's code until you release it.")

        @OptionGroup var target: ManagementArguments
        @OptionGroup var unconfirmed: UnconfirmedCommand

        func run() async throws {
            try await unconfirmed.send(.park(reason: target.attribution.reason), to: target)
        }
    }

    struct Release: AsyncParsableCommand {
        static let configuration = CommandConfiguration(
            abstract: "Allow a parked or quarantined actor to run again.")

        @OptionGroup var target: ManagementArguments
        @OptionGroup var unconfirmed: UnconfirmedCommand

        func run() async throws {
            try await unconfirmed.send(.release, to: target)
        }
    }
}
