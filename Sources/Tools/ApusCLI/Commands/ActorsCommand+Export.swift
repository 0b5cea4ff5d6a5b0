import ApusBase
import ApusProtocol
import ApusTransport
import ArgumentParser

extension ActorsCommand {
    struct Export: NodeCommand {
        static let configuration: CommandConfiguration = CommandConfiguration(
            commandName: "export",
            abstract: "Export one actor's database to a file, or all data of many actors to a folder.",
            usage: """
                apus actors export <kind> <key> ... <file>
                apus actors export <filter> [--from <folder>] [--states-only] <folder>
                """,
            discussion: """
                Each database is a consistent snapshot, even if the actor writes during the export, and \
                contains no deleted rows. An existing file is replaced only if the export succeeds, and its \
                -wal, -shm and -journal files are then deleted.

                With a filter, the folder must be new or empty. It receives actors.jsonl, with the state and \
                the run of each actor, and each actor's database, blobs and other stored values. No actor is \
                woken. If an actor fails, the command continues, and then exits with status 1.
                """)

        @OptionGroup var common: CommonOptions
        @OptionGroup var scanned: ScanOptions

        @Flag(help: "With a filter, write only actors.jsonl.")
        var statesOnly: Bool = false

        @Argument(help: "The actor's kind and key, followed by the file. With a filter, only the folder.")
        var words: [String]

        func validate() throws {
            if scanned.hasFilter {
                guard words.count == 1, words[0] != "" else {
                    throw ValidationError("with a filter, specify only the folder")
                }
                return
            }
            guard !statesOnly else { throw ValidationError("--states-only needs a filter, such as --kind") }
            guard words.count > (words.first?.contains("/") == true ? 1 : 2) else {
                throw ValidationError("specify a key and a file, or a filter and a folder")
            }
            do throws(AddressError) {
                _ = try address
            } catch {
                throw ValidationError(error.description)
            }
        }

        private var path: String { words.last ?? "" }

        private var address: ActorAddress {
            get throws(AddressError) { try ActorAddress(kind: words[0], words: words.dropFirst().dropLast()) }
        }

        func run(on node: NodeConnection) async throws {
            if scanned.hasFilter {
                try await exportFolder(from: scanned.makeScan(on: node))
            } else {
                try await exportDatabase(from: node)
            }
        }

        private func exportFolder(from scan: ActorScan) async throws {
            let folder = try ExportFolder(path: path, includesContents: !statesOnly)
            do {
                if try SubAgentExport.applies(to: scanned.selection.filter) {
                    var export = SubAgentExport(to: folder)
                    try await export.run(scan)
                } else {
                    try await scan.run(fields: ExportFolder.fields, read: folder.export) { _, line in
                        try folder.add(line)
                        return nil
                    }
                }
            } catch {
                if scan.readCount == 0 { folder.discard() }
                throw error
            }
            try folder.finish(omissions: scan.omissions)
            let report: JSONMembers = ["folder": path, "actors": scan.readCount, "omissions": scan.omissions]
            let line: String = "\(path): \(scan.readCount) \(scan.readCount == 1 ? "actor" : "actors")"
            Console.print(report, asJSON: common.json, or: [line])
            try scan.requireComplete()
        }

        private func exportDatabase(from node: NodeConnection) async throws {
            let file = try ExportFile(path: path)
            let size: Int = try await node.exportDatabase(of: address, write: file.write)
            try file.finish()
            let report: JSONMembers = try address.members + ["file": path, "bytes": size]
            Console.print(report, asJSON: common.json, or: ["\(path): \(Phrases.bytes(UInt64(size)))"])
        }
    }
}
