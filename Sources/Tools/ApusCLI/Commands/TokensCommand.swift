import ApusBase
import ApusProtocol
import ArgumentParser
import NIOHTTP1

struct TokensCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "tokens", abstract: "Create, list and revoke access tokens.",
        discussion: "Nodes require tokens if they were started with --operator-token-file.",
        subcommands: [Create.self, List.self, Revoke.self], defaultSubcommand: List.self)

    struct Create: NodeCommand {
        static let configuration = CommandConfiguration(
            abstract: "Create an access token and print it. The token is shown only once.",
            discussion: """
                Scopes:
                  read      view actors, their histories and their databases
                  call      call actions, send messages and subscribe to events
                  operate   read and call, plus manage runs, modify databases and delete actors
                  cluster   view and change the cluster and its tokens
                  follow    view only an actor's state and the status of its run
                  cancel    cancel runs
                  work      run the jobs of the remote tasks that --task names
                """)

        @OptionGroup var common: CommonOptions

        @Option(
            help: ArgumentHelp(
                """
                The token's scopes: read, call, operate, cluster, follow, cancel or work. Separate \
                several with commas, or repeat the option.
                """,
                valueName: "scopes"), completion: .list(AccessScopes.allNames))
        var may: [String]

        @Option(help: "A name that identifies the token in lists and in the audit log.")
        var name: String?

        @Option(help: "Restrict the token to actors of this kind. Repeat for several kinds.")
        var kind: [String] = []

        @Option(
            help: ArgumentHelp(
                """
                Restrict the token to keys that match this pattern, such as 'org-1/*'. Repeat for several \
                patterns.
                """, valueName: "pattern"))
        var key: [String] = []

        @Option(help: "A remote task for the scope work, or '*' for all tasks. Repeat for several tasks.")
        var task: [String] = []

        @Option(
            help: ArgumentHelp("The token's lifetime, such as 90s, 15m, 1h or 30d.", valueName: "duration"),
            transform: Age.parse)
        var expires: Age?

        @Option(
            help: ArgumentHelp(
                "The maximum number of requests per second to each node with this token.",
                valueName: "requests"))
        var rate: Int?

        func run(on node: NodeConnection) async throws {
            let scopes = may.flatMap { $0.split(separator: ",").map(String.init) }
            var wanted = TokenRequest()
            wanted.may = scopes
            wanted.name = name
            wanted.kinds = kind.nonEmpty
            wanted.keys = key.nonEmpty
            wanted.tasks = task.nonEmpty
            wanted.expiresInSeconds = expires.map { Int($0.seconds) }
            wanted.requestsPerSecond = rate
            let bytes = try await node.send(AccessAPI.create.request(wanted))
            if common.json { return Console.print(json: bytes) }
            let made: TokenDocument = try node.decode(from: bytes)
            // Print only the token to standard output, so that scripts can capture it.
            Console.print(made.token ?? "")
            Console.printError("token \(made.id): \(made.permissionSummary)")
        }
    }

    struct List: NodeCommand {
        static let configuration = CommandConfiguration(
            abstract: "List access tokens, without their secrets.")

        @OptionGroup var common: CommonOptions

        func run(on node: NodeConnection) async throws {
            let bytes = try await node.send(AccessAPI.list.request())
            if common.json { return Console.print(json: bytes) }
            let page: TokenDocument.Page = try node.decode(from: bytes)
            var table = TextTable("ID", "NAME", "SCOPES", "KINDS", "KEYS", "EXPIRES")
            for token in page.tokens { table.add(token.cells) }
            Console.print(
                table.isEmpty ? ["no tokens other than the operator token"] : table.lines(.automatic))
            for entry in page.revocations ?? [] {
                Console.print("revoked JWTs: \(entry.name) (entry \(entry.id))")
            }
        }
    }

    struct Revoke: NodeCommand {
        static let configuration = CommandConfiguration(abstract: "Revoke an access token on all nodes.")

        @OptionGroup var common: CommonOptions

        @Argument(help: "The token's ID or name, or jwt:SUBJECT for all JWTs issued until now for a user.")
        var token: String

        func run(on node: NodeConnection) async throws {
            try await common.send(AccessAPI.revoke.request(with: ["name": token]), to: node)
            Console.printError("note: open sockets and streams can receive data for about another second")
        }
    }
}

extension TokenDocument {
    private var expiryText: String {
        expiresAt.map { $0 < .now ? "expired" : "in \(Phrases.duration($0 - .now))" } ?? "never"
    }

    var permissionSummary: String {
        let actors = "\(kinds.isEmpty ? "actors of all kinds" : kinds.joined(separator: ", "))"
        let keys = keys.isEmpty ? "" : " with keys matching \(keys.joined(separator: ", "))"
        let target: String = may == ["work"] ? "" : " \(actors)\(keys)"
        return "may \(scopeTexts.joined(separator: ", "))\(target); expires \(expiryText)"
    }

    private var scopeTexts: [String] {
        may.map { $0 == "work" ? "work(\((tasks ?? []).joined(separator: ",")))" : $0 }
    }

    var cells: [String] {
        [
            id, name, scopeTexts.joined(separator: " "), kinds.isEmpty ? "all" : kinds.joined(separator: " "),
            keys.isEmpty ? "all" : keys.joined(separator: " "), expiryText,
        ]
    }
}
