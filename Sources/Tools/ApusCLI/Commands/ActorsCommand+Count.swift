import ApusProtocol
import ArgumentParser

extension ActorsCommand {
    struct Count: NodeCommand {
        static let configuration = CommandConfiguration(
            abstract: "Count the actors that match a filter, optionally in groups.",
            discussion: "To see what is broken, run: apus actors count --failing --group kind,step,errorType")

        @OptionGroup var common: CommonOptions
        @OptionGroup(title: "Filter") var selection: FilterOptions

        @Option(
            help: ArgumentHelp(
                """
                Group by kind, status, step, errorType, error, attr.NAME, or the target of undelivered \
                messages. Separate several with commas.
                """,
                valueName: "properties"))
        var group: [String] = []

        @Option(help: "The maximum number of groups to show, from 1 to 1000. The largest come first.")
        var limit = 100

        func validate() throws { _ = try search }

        private var search: ActorSearch {
            get throws {
                var search = ActorSearch(try selection.filter, groupings: [])
                do throws(ActorError) {
                    for text in group { try search.set("group", to: text) }
                    try search.set("limit", to: "\(limit)")
                } catch { throw ValidationError(error.message) }
                return search
            }
        }

        func run(on node: NodeConnection) async throws {
            let search = try search
            let bytes = try await node.get(search.path)
            let counts: CountsDocument = try node.decode(from: bytes)
            node.omittedKinds.report(counts.omittedKinds)
            node.omittedKinds.report(restricted: Payload(bytes)["restricted"]?.text == "true")
            try await node.checkKinds(of: search.filter, foundNone: counts.count == 0, isJSON: common.json)
            if common.json { return Console.print(json: bytes) }
            Console.print(counts.lines(search.groupings ?? [], now: .now, .automatic))
            ActorText.warn(unindexed: counts.unindexed)
        }
    }
}
