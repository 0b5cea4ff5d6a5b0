import ApusBase
import ApusProtocol
import ArgumentParser
import Foundation

extension ActorsCommand {
    struct ImportDatabase: NodeCommand {
        static let configuration = CommandConfiguration(
            commandName: "import", abstract: "Replace an actor's database with an SQLite file or SQL dump.",
            usage: "apus actors import <kind> <key> ... <file>",
            discussion: """
                The actor must exist. The import is atomic, and includes the migrations that the file \
                lacks according to its PRAGMA user_version. The file is not modified.
                """)

        @OptionGroup var common: CommonOptions
        @OptionGroup var target: DatabaseFileArguments

        func run(on node: NodeConnection) async throws {
            let address = try target.address
            let path = target.path
            let source = try ImportSource(path: path)
            try await node.replaceDatabase(of: address, with: source)
            let report: JSONMembers = address.members + ["file": path, "bytes": source.size]
            let line: String = "imported \(path) into \(address), \(Phrases.bytes(UInt64(source.size)))"
            Console.print(report, asJSON: common.json, or: [line])
        }
    }
}

/// The arguments of the import command: an actor's address, followed by a file path.
struct DatabaseFileArguments: ParsableArguments {
    @Argument(help: "The actor's kind, or KIND/KEY.")
    var kind: String

    @Argument(help: "The actor's key, one argument for each part, followed by the file.")
    var words: [String]

    func validate() throws {
        guard words.count > (kind.contains("/") ? 0 : 1) else {
            throw ValidationError("specify a key and a file")
        }
        do throws(AddressError) {
            _ = try address
        } catch {
            throw ValidationError(error.description)
        }
    }

    var address: ActorAddress {
        get throws(AddressError) {
            try ActorAddress(kind: kind, words: words.dropLast())
        }
    }

    var path: String { words.last ?? "" }
}
