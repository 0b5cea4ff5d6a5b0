import ApusProtocol
import ArgumentParser

struct BusiestCommand: NodeCommand {
    static let configuration = CommandConfiguration(
        commandName: "busiest", abstract: "Show the actors and partitions with the highest load.",
        discussion: """
            The rates cover the last 10 to 20 seconds, and the lists are sorted by requests plus records. \
            In a cluster, the command queries every node that is up.
            """)

    @OptionGroup var common: CommonOptions

    @Option(help: "The number of actors and of partitions to show.")
    var limit = 10

    func validate() throws {
        guard 1...LoadDocument.entriesMax ~= limit else {
            throw ValidationError("--limit must be between 1 and \(LoadDocument.entriesMax)")
        }
    }

    func run(on node: NodeConnection) async throws {
        var documents: [LoadDocument] = []
        for member in try await node.members() {
            documents.append(try await member.fetch(NodeAPI.busiest.request(with: ["limit": "\(limit)"])))
        }
        let load = LoadDocument(merging: documents, limit: limit)
        if common.json { return Console.print(json: Payload(encoding: load).bytes) }
        Console.print(Self.text(of: load, .automatic))
    }

    private static func text(of load: LoadDocument, _ style: Style) -> [String] {
        guard !load.partitions.isEmpty else { return ["no requests or records in the last 10 seconds"] }
        let columns = ["PARTITION", "NODE", "REQUESTS/S", "RECORDS/S", "WRITTEN/S"].map {
            ($0, TextTable.Alignment.right)
        }
        var actors = TextTable([("ACTOR", .left)] + columns)
        var partitions = TextTable(columns)
        for entry in load.actors {
            let address = ([entry.kind ?? ""] + (entry.key ?? [])).joined(separator: " ")
            actors.add([Phrases.oneLine(address)] + cells(of: entry))
        }
        for entry in load.partitions { partitions.add(cells(of: entry)) }
        return actors.lines(style) + [""] + partitions.lines(style)
    }

    private static func cells(of entry: LoadDocument.Entry) -> [String] {
        let rates = [entry.requestsPerSecond, entry.recordsPerSecond].map { "\(($0 * 10).rounded() / 10)" }
        let bytes = UInt64(exactly: entry.bytesPerSecond.rounded()) ?? 0
        return ["\(entry.partition)", "\(entry.node)"] + rates + [Phrases.bytes(bytes)]
    }
}
