import ArgumentParser
import Identifiers

extension RunsCommand {
    struct Stuck: AsyncParsableCommand {
        static let configuration = CommandConfiguration(
            abstract: "Lists runs that a person should look at, and says why each stands where it does.",
            discussion: """
                These are runs that wait for other code or for their release, and those that have been at \
                one place ten times longer than others of their kind there, or for an hour if there are no \
                others or if it is a step. What took less than a minute, or waits for less than an hour, \
                is not listed.
                """)

        @OptionGroup var common: CommonOptions

        @Option(help: "Only actors of this kind.")
        var kind: String?

        func run() async throws {
            try await common.perform { node in
                var runs = StuckRuns(now: .now)
                try await node.forEachActor(kind: kind, statuses: OpenRuns.open) { runs.add($0, $1) }
                if common.json {
                    for stuck in runs.found() { Console.print(json: try await node.actor(stuck.actor)) }
                    return
                }
                for line in runs.lines(.automatic) { Console.print(line) }
            }
        }
    }
}
