import ArgumentParser
import ClientProtocol
import Identifiers

struct ActorsCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "actors",
        abstract: "Lists, shows, parks and restores actors, and copies their databases.",
        subcommands: [
            List.self, Show.self, Park.self, Release.self, Restore.self, ExportDatabase.self,
            ImportDatabase.self,
        ])

    struct List: AsyncParsableCommand {
        static let configuration = CommandConfiguration(
            abstract: "Lists the actors of a node, sorted by kind and key.",
            discussion: """
                A page ends early where the states in it are large; --after goes on.
                """)

        @OptionGroup var common: CommonOptions

        @Option(help: "Only actors of this kind.")
        var kind: String?

        @Option(
            help: ArgumentHelp("Only actors whose runs are at this status; may be given several times."))
        var status: [String] = []

        @Option(help: "How many at most, 1 to 1000.")
        var limit = 100

        @Option(
            help: ArgumentHelp("Only what follows this one: KIND/KEY as in the list.", valueName: "actor"))
        var after: String?

        func validate() throws {
            guard 1...1_000 ~= limit else { throw ValidationError("--limit must be 1 to 1000") }
            if let kind, (try? ActorKind(kind)) == nil { throw ValidationError("\"\(kind)\" is no kind") }
            try ActorSelection.check(status)
            if let after, ActorAddress(path: after) == nil {
                throw ValidationError("--after takes KIND/KEY, not \"\(after)\"")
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
                        if case .refused(let error) = error, error.code == "kind_not_found" {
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
            abstract: "Shows one actor: its state, its queues, what its run waits for. Does not wake it.")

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
            abstract: "Lets none of an actor's code run until it is released.")

        @OptionGroup var common: CommonOptions
        @OptionGroup var target: SteeringArguments

        @Option(help: "Why, for whoever meets the parked actor.")
        var reason = ""

        func run() async throws {
            try await target.steer(.park(reason: reason), common)
        }
    }

    struct Release: AsyncParsableCommand {
        static let configuration = CommandConfiguration(
            abstract: "Lets the code of a parked or quarantined actor run again.")

        @OptionGroup var common: CommonOptions
        @OptionGroup var target: SteeringArguments

        func run() async throws {
            try await target.steer(.release, common)
        }
    }
}
