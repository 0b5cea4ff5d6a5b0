import ApusProtocol
import ArgumentParser

struct AuditCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "audit", abstract: "Show recent operator commands on this node.",
        discussion: "Each node records only the commands that it received.")

    @OptionGroup var common: CommonOptions

    @Option(help: ArgumentHelp("The maximum number of entries to show.", valueName: "number"))
    var last = 50

    func validate() throws {
        guard 1...1000 ~= last else { throw ValidationError("--last must be between 1 and 1000") }
    }

    func run() async throws {
        try await common.perform { node in
            let bytes = try await node.get("/audit?limit=\(last)")
            if common.json { return Console.print(json: bytes) }
            let page: AuditPage = try node.decode(from: bytes)
            var table = TextTable([
                ("TIME", .left), ("CALLER", .left), ("FROM", .left), ("COMMAND", .left), ("ACTOR", .left),
                ("RESULT", .left),
            ])
            for entry in page.entries {
                table.add([
                    "\(Phrases.duration(.now - entry.at)) ago", entry.by.isEmpty ? "-" : entry.by, entry.from,
                    entry.command, entry.actor ?? "-", entry.result,
                ])
            }
            Console.print(table.isEmpty ? ["the audit log is empty"] : table.lines(.automatic))
        }
    }
}

private struct AuditPage: Decodable, Sendable { var entries: [AuditDocument] }
