import ApusBase
import ApusProtocol
import ArgumentParser
import Foundation

/// `apus sql`, which runs SQL on one actor's database, or a query on the databases that a filter selects.
struct SQLCommand: NodeCommand {
    static let configuration = CommandConfiguration(
        commandName: "sql", abstract: "Run SQL on one actor's database, or a query on many.",
        usage: """
            apus sql [--write] [--json | --csv] <kind> <key> ... <sql>
            apus sql <filter> [--from <folder>] [--merge <sql>] [--json | --csv] <sql>
            """,
        discussion: """
            apus sql agent a-1 "SELECT role, content FROM messages ORDER BY id DESC LIMIT 5"

            Omit the SQL to show the schema. Pass - to read a script from standard input. The SQL is \
            read-only unless you pass --write. A write is one transaction, which is durable when the \
            command exits. The actor's code is not notified. Read-only SQL can also use the table \
            apus_actor, whose one row has the actor's key and state as JSON, and the status of its run.

            With a filter, the command runs one read-only statement on each selected actor, and adds the \
            columns actor_kind and actor_key. It skips actors without a database, unless the statement \
            names apus_actor. --json prints one row on each line. No actor is woken. If an actor fails, the \
            command continues, and then exits with status 1.

            apus sql --kind invoice "SELECT key->>0 AS tenant, state->>'cents' AS cents FROM apus_actor" \
            --merge "SELECT tenant, sum(cents) FROM rows GROUP BY tenant"

            In CSV output, text that a spreadsheet would run as a formula is prefixed with an \
            apostrophe. A negative number is not.
            """)

    @OptionGroup var common: CommonOptions
    @OptionGroup var scanned: ScanOptions

    @Flag(help: "Allow the SQL to modify the database.")
    var write = false

    @Option(
        help: ArgumentHelp(
            "With a filter, collect all rows in the table `rows`, and print the result of this query.",
            valueName: "sql"))
    var merge: String?

    @Flag(help: "Print comma-separated values.")
    var csv = false

    @Flag(help: "With --csv, begin with a byte-order mark, by which spreadsheets recognize UTF-8.")
    var bom: Bool = false

    @Argument(help: ArgumentHelp("The actor's kind, or KIND/KEY. With a filter, the SQL.", valueName: "kind"))
    var firstWord: String

    @Argument(help: "The actor's key, one argument for each part, followed by the SQL.")
    var words: [String] = []

    func validate() throws {
        if csv, common.json { throw ValidationError("--json and --csv cannot be combined") }
        if bom, !csv { throw ValidationError("--bom requires --csv") }
        if scanned.hasFilter {
            guard words.isEmpty else {
                throw ValidationError("specify either one actor or a filter, and put the SQL in quotes")
            }
            guard !write else { throw ValidationError("--write needs one actor; it cannot take a filter") }
            return
        }
        if merge != nil { throw ValidationError("--merge needs a filter, such as --kind KIND") }
        do throws(AddressError) {
            _ = try address
        } catch {
            throw ValidationError(error.description)
        }
    }

    /// Whether the first argument has the form `KIND/KEY`.
    private var hasCombinedAddress: Bool { firstWord.contains("/") }

    /// The target actor. The last argument is normally the SQL, except in `apus sql KIND KEY`, where it is
    /// the key.
    private var address: ActorAddress {
        get throws(AddressError) {
            try ActorAddress(
                kind: firstWord, words: hasCombinedAddress || words.count > 1 ? words.dropLast() : words)
        }
    }

    private var statement: String? {
        get throws {
            let afterAddress: String? = hasCombinedAddress || words.count > 1 ? words.last : nil
            guard let last = scanned.hasFilter ? firstWord : afterAddress else { return nil }
            if last == "-" {
                let input = try FileHandle.standardInput.readToEnd() ?? Data()
                return try SQLScriptText.text(of: [UInt8](input), from: "the script")
            }
            guard last.unicodeScalars.contains("\u{FFFD}") else { return last }
            // Swift replaces invalid UTF-8 in arguments, so check the raw bytes.
            for case let argument? in UnsafeBufferPointer(
                start: CommandLine.unsafeArgv, count: Int(CommandLine.argc))
            where String(validatingCString: argument) == nil {
                throw SQLScriptText.invalidUTF8Error("the command", line: 1)
            }
            return last
        }
    }

    /// Keeps the parser from reading SQL that begins with a `--` comment as an option. The name of an option
    /// contains no whitespace, and a comment needs a line break before its statement.
    static func protectingComments(in arguments: [String]) -> [String] {
        guard arguments.first == _commandName else { return arguments }
        return arguments.map { word in
            let hasSpaceInName: Bool = word.prefix { $0 != "=" }.contains(where: \.isWhitespace)
            let isComment: Bool = word.hasPrefix("--") && hasSpaceInName && word.utf8.contains(0x0A)
            return isComment ? " " + word : word
        }
    }

    private var byteOrderMark: String { bom ? "\u{FEFF}" : "" }

    private var reportFormat: RowFormatter.Format {
        if common.json { return .jsonLines }
        return csv ? .csv : .table(.automatic)
    }

    func run(on node: NodeConnection) async throws {
        if scanned.hasFilter {
            let report = try SQLReport(statement: statement ?? "", merge: merge)
            let scan: ActorScan = try await scanned.makeScan(on: node)
            Console.write(byteOrderMark)
            try await report.print(from: scan, as: reportFormat)
            return
        }
        let address = try address
        guard let statement = try statement else {
            let bytes = try await node.perform(.database(DatabaseRequest(.describe)), on: address)
            return try common.printResponse(bytes, from: node) { DatabaseText.describe($0) }
        }
        let bytes: [UInt8]
        do throws(OperatorFailure) {
            bytes = try await node.query(statement, on: address, write: write)
        } catch {
            guard case .refused(let refusal) = error, refusal.is(.tooLarge),
                let limit = refusal.metadata["limit"].flatMap({ Int($0) }),
                statement.utf8.count > limit / 2
            else { throw error }
            throw OperatorFailure.ended(
                "\(refusal.message); split the script, or load a dump with `apus actors import`")
        }
        if common.json { return Console.print(json: bytes) }
        let result = DatabaseText.restoringReals(in: try node.decode(from: bytes), from: bytes)
        if csv {
            Console.write(byteOrderMark + DatabaseText.csv(result))
        } else {
            Console.print(DatabaseText.table(result, .automatic))
        }
    }
}
