import ApusIdentifiers
import ArgumentParser
import ClientProtocol

struct ActorsCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "actors",
        abstract: "List, inspect, park, delete and restore actors, and copy their databases.",
        subcommands: [
            List.self, Show.self, Park.self, Release.self, Keep.self, Unkeep.self, Delete.self, Restore.self,
            ExportDatabase.self,
            ImportDatabase.self,
        ])

    struct List: AsyncParsableCommand {
        static let configuration = CommandConfiguration(
            abstract: "List actors, sorted by kind and key.",
            discussion: """
                A page has fewer entries than --limit if the actors' states are large. Use --after to \
                get the next page.
                """)

        @OptionGroup var common: CommonOptions

        @Option(help: "Include only actors of this kind.")
        var kind: String?

        @Option(
            help: ArgumentHelp("Include only actors whose run has this status. Repeat for several statuses."),
            completion: .list(ActorFilter.statusNames))
        var status: [String] = []

        @Option(help: "The maximum number of actors to list, from 1 to 1000.")
        var limit = 100

        @Option(
            help: ArgumentHelp("Start after this actor, given as KIND/KEY.", valueName: "actor"))
        var after: String?

        func validate() throws {
            guard 1...1_000 ~= limit else { throw ValidationError("--limit must be between 1 and 1000") }
            if let kind, (try? ActorKind(kind)) == nil {
                throw ValidationError("\"\(kind)\" is not a valid actor kind")
            }
            try ActorSelection.check(status)
            if let after, ActorAddress(path: after) == nil {
                throw ValidationError("--after must be KIND/KEY, not \"\(after)\"")
            }
        }

        /// What to ask the node for.
        var path: String {
            ActorsPath(
                kind: kind, statuses: status,
                after: after.flatMap { ActorAddress(path: $0) }?.description ?? "", limit: limit
            )
            .description
        }

        func run() async throws {
            try await common.perform { node in
                let bytes = try await node.get(path)
                let list = try node.decode(ListDocument.self, from: bytes)
                if common.json { return Console.print(json: bytes) }
                if list.actors.isEmpty, let kind, let kind = try? ActorKind(kind) {
                    // A node that does not know the kind says so when it is asked for an actor.
                    do throws(OperatorFailure) {
                        _ = try await node.actor(ActorAddress(kind: kind, key: ActorKey(unchecked: [""])))
                    } catch {
                        if case .refused(let error) = error, error.is(.kindNotFound) {
                            throw OperatorFailure.refused(error)
                        }
                    }
                }
                Console.print(ActorText.list(list, kind: kind, now: .now, .automatic))
            }
        }
    }

    struct Show: AsyncParsableCommand {
        static let configuration = CommandConfiguration(
            abstract: "Show an actor's state, queues and run status without waking it.")

        @OptionGroup var common: CommonOptions
        @OptionGroup var target: AddressArguments

        func run() async throws {
            let address = try target.address
            try await common.perform { node in
                let bytes = try await node.actor(address)
                let actor = try node.decode(ActorDocument.self, from: bytes)
                if common.json { return Console.print(json: bytes) }
                Console.print(ActorText.show(actor, now: .now, .automatic))
            }
        }
    }

    struct Park: AsyncParsableCommand {
        static let configuration = CommandConfiguration(
            abstract: "Stop running an actor's code until you release it.")

        @OptionGroup var common: CommonOptions
        @OptionGroup var target: SteeringArguments

        @Option(help: "The reason, which is shown to callers and operators.")
        var reason = ""

        func run() async throws {
            try await target.steer(.park(reason: reason), common)
        }
    }

    struct Release: AsyncParsableCommand {
        static let configuration = CommandConfiguration(
            abstract: "Allow a parked or quarantined actor to run again.")

        @OptionGroup var common: CommonOptions
        @OptionGroup var target: SteeringArguments

        func run() async throws {
            try await target.steer(.release, common)
        }
    }
}
