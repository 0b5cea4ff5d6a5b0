import ApusBase
import ApusProtocol
import ArgumentParser

struct LimitsCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "limits", abstract: "Inspect and change the concurrency and rate limits of steps.",
        subcommands: [List.self, Show.self, Set.self, Reset.self], defaultSubcommand: List.self)

    struct List: NodeCommand {
        static let configuration = CommandConfiguration(
            abstract: "List the limits that are in use or overridden.")

        @OptionGroup var common: CommonOptions

        func run(on node: NodeConnection) async throws {
            var limits: [LimitDocument] = []
            while true {
                let request = LimitAPI.list.request(with: ["limit": "500", "after": limits.last?.key ?? ""])
                let (page, bytes) = try await node.fetchWithRetries(request)
                if common.json { Console.print(json: bytes) }
                limits += page.limits
                if !page.more || page.limits.isEmpty { break }
            }
            if !common.json { Console.print(LimitDocument.table(of: limits)) }
        }
    }

    struct Show: AsyncParsableCommand {
        static let configuration = CommandConfiguration(
            abstract: "Show a limit, its holders and its first waiting steps.")

        @OptionGroup var common: CommonOptions
        @OptionGroup var target: Key

        func run() async throws { try await send(LimitAPI.show.request(with: ["key": target.key]), common) }
    }

    struct Set: AsyncParsableCommand {
        static let configuration = CommandConfiguration(
            abstract: "Override the concurrency or rate that the code declares for a limit.")

        @OptionGroup var common: CommonOptions
        @OptionGroup var target: Key

        @Option(
            help: ArgumentHelp(
                "The number of attempts that may run at once; 0 stops all.", valueName: "number"))
        var concurrency: UInt64?

        @Option(
            help: ArgumentHelp("The cost that may start in each period; 0 stops all.", valueName: "number"))
        var rate: UInt64?

        @Option(
            help: ArgumentHelp("The period of --rate, such as 1s, 15m, 1h or 2d.", valueName: "duration"),
            transform: Quantity.seconds)
        var per: UInt64?

        func validate() throws { _ = try rule }

        private var rule: LimitRule {
            get throws {
                guard concurrency != nil || rate != nil, (rate == nil) == (per == nil) else {
                    throw ValidationError("pass --concurrency, or --rate together with --per")
                }
                guard let rate, let per else { return LimitRule(concurrency: concurrency) }
                guard 1...LimitRule.validPeriodMicros.upperBound / 1_000_000 ~= per else {
                    throw ValidationError("--per must be a duration from 1s to 366d, such as 15m")
                }
                return LimitRule(
                    concurrency: concurrency, rate: .init(count: rate, periodMicros: per * 1_000_000))
            }
        }

        func run() async throws {
            try await send(LimitAPI.override.request(rule.document, with: ["key": target.key]), common)
        }
    }

    struct Reset: AsyncParsableCommand {
        static let configuration = CommandConfiguration(
            abstract: "Remove a limit's overrides, and end a pause that a Retry-After caused.")

        @OptionGroup var common: CommonOptions
        @OptionGroup var target: Key

        func run() async throws { try await send(LimitAPI.reset.request(with: ["key": target.key]), common) }
    }

    struct Key: ParsableArguments {
        @Argument(help: "The limit's key.")
        var key: String

        func validate() throws {
            guard ActorAddress(limit: key) != nil else {
                throw ValidationError("a limit key must have 1 to \(ActorKey.partBytesMax) bytes")
            }
        }
    }

    /// Sends a request about one limit, and prints the limit.
    private static func send(_ request: AdminRequest<LimitDocument>, _ common: CommonOptions) async throws {
        try await common.perform { node in
            let (limit, json) = try await node.fetchWithRetries(request)
            if common.json {
                Console.print(json: json)
            } else {
                Console.print(limit.lines(at: .now))
            }
        }
    }
}
