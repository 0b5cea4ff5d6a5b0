import ApusProtocol
import ArgumentParser

struct AuditCommand: NodeCommand {
    static let configuration = CommandConfiguration(
        commandName: "audit", abstract: "Show recent operator commands and approvals.",
        discussion:
            "Each node records the commands that it received, and the decisions of the actors that it owned.")

    @OptionGroup var common: CommonOptions

    @Option(help: ArgumentHelp("The maximum number of entries to show.", valueName: "number"))
    var last = 50

    @Flag(help: "Merge the logs of all running nodes. This requires the cluster scope.")
    var allNodes: Bool = false

    func validate() throws {
        guard 1...1000 ~= last else { throw ValidationError("--last must be between 1 and 1000") }
    }

    func run(on node: NodeConnection) async throws {
        var entries: [AuditDocument] = []
        for member in allNodes ? try await node.members() : [node] {
            entries += try await member.fetch(NodeAPI.audit.request(with: ["limit": "\(last)"])).entries
        }
        entries.sort { $0.at < $1.at }
        let page = AuditDocument.Page { $0.entries = entries.suffix(last) }
        if common.json { return Console.print(json: Payload(encoding: page).bytes) }
        var table = TextTable("TIME", "CALLER", "FROM", "COMMAND", "ACTOR", "RESULT")
        for entry in page.entries {
            table.add(
                [
                    "\(Phrases.duration(.now - entry.at)) ago", entry.by.isEmpty ? "-" : entry.by,
                    entry.from,
                    entry.command, entry.actor ?? "-", entry.result,
                ].map(Phrases.oneLine))
            if let reason = entry.reason { table.addNote("  reason: \(Phrases.oneLine(reason))", .yellow) }
        }
        Console.print(table.isEmpty ? ["the audit log is empty"] : table.lines(.automatic))
    }
}
