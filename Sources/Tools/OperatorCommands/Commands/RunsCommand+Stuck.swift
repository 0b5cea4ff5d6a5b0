import ApusIdentifiers
import ArgumentParser

extension RunsCommand {
    struct Stuck: AsyncParsableCommand {
        static let configuration = CommandConfiguration(
            abstract: "List runs that need attention, with the reason for each.",
            discussion: """
                The list includes stalled, parked and quarantined runs, and runs that have been at \
                one operation ten times longer than other runs of their kind. If there are no other \
                runs to compare with, or the operation is a step, the threshold is one hour. \
                Operations shorter than a minute and waits shorter than an hour are never listed.
                """)

        @OptionGroup var common: CommonOptions

        @Option(help: "Include only actors of this kind.")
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
