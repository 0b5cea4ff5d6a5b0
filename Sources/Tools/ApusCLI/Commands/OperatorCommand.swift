import ApusBase
import ApusProtocol
import ApusTransport
import ArgumentParser
import Foundation
import NIOHTTP1

/// The root command of the `apus` tool.
package struct OperatorCommand: AsyncParsableCommand {
    package static let configuration = CommandConfiguration(
        commandName: "apus",
        abstract: "Inspect and manage Apus nodes, clusters, actors and runs.",
        discussion: """
            Exit codes:
              0   success
              1   the work failed or is incomplete, or a watched or awaited run did not complete
              64  invalid arguments
              69  the node is unreachable
              75  the cluster cannot spare the node yet (`cluster ok-to-stop`)
              141 the reader of the output has closed its pipe
            A command that has no --yes flag never asks for confirmation. A command is interactive if its \
            input and output are a terminal, and it has no --json.
            Output is colored only on a terminal, and never if NO_COLOR is set.
            """,
        version: Release.version,
        subcommands: [
            NewCommand.self, StatusCommand.self, BusiestCommand.self, ActorsCommand.self, RunsCommand.self,
            SchedulesCommand.self, QueuesCommand.self, LimitsCommand.self, TasksCommand.self, SQLCommand.self,
            TypesCommand.self, ClusterCommand.self, TokensCommand.self, AuditCommand.self,
            BackupCommand.self, VerifyCommand.self, DoctorCommand.self, SalvageCommand.self,
        ])

    package init() {}
}

extension AsyncParsableCommand {
    /// Parses the command line and runs the command. Unlike `main()`, it rejects a single-value option that
    /// is given twice.
    package static func runProgram() async {
        CommandProcess.prepare()
        do {
            var command = try parseStrictly(Array(CommandLine.arguments.dropFirst()))
            if var command = command as? any AsyncParsableCommand {
                try await command.run()
            } else {
                try command.run()
            }
        } catch {
            // The parser also reports a request for help or for the version as an error.
            let code: ExitCode = exitCode(for: error)
            let message: String = fullMessage(for: error)
            if code.isSuccess {
                if !message.isEmpty { Console.print(message) }
            } else if !message.isEmpty {
                Console.printError(message)
            }
            CommandProcess.exit(code.rawValue)
        }
        CommandProcess.exit(EXIT_SUCCESS)
    }

    package static func parseStrictly(_ arguments: [String]) throws -> any ParsableCommand {
        let arguments: [String] =
            Self.self == OperatorCommand.self
            ? SQLCommand.protectingComments(in: CommonOptions.movedAfterCommand(arguments)) : arguments
        if Self.self == OperatorCommand.self, let problem = UnknownSubcommand.problem(in: arguments, of: self)
        {
            throw ValidationError(problem)
        }
        let command = try parseAsRoot(arguments)
        if let problem = try RepeatedOption.problem(in: arguments, help: type(of: command)._dumpHelp()) {
            throw ValidationError(problem)
        }
        return command
    }
}

/// The options of every command that contacts a node.
struct CommonOptions: ParsableArguments {
    @Option(
        name: .customLong("node"),
        help: ArgumentHelp("The node's URL. Default: APUS_NODE, or http://127.0.0.1:7420.", valueName: "url"))
    private var url: NodeLocation?
    var node: NodeLocation { url ?? Self.nodeFromEnvironment.flatMap(NodeLocation.init) ?? .localDefault }

    @Option(
        help: ArgumentHelp(
            """
            The file that contains your access token. Environment: APUS_ACCESS_TOKEN_FILE, or \
            APUS_ACCESS_TOKEN for the token itself.
            """, valueName: "file"), completion: .file())
    var accessTokenFile: String?

    @Option(
        help: ArgumentHelp(
            """
            A PEM file with the certificate authorities to trust for an https URL, instead of the system's. \
            Environment: APUS_CA_FILE.
            """, valueName: "file"), completion: .file())
    var caFile: String?

    @Flag(help: "Print JSON instead of text.")
    var json = false

    func validate() throws {
        if url == nil, let text = Self.nodeFromEnvironment, NodeLocation(argument: text) == nil {
            throw ValidationError(
                "APUS_NODE is \"\(text.redactedAsURL)\"; expected \(NodeAddress.acceptedForms)")
        }
    }

    /// The given options that select the node, so that a suggested command reaches the same one.
    var connectionArguments: [String] {
        let options: KeyValuePairs<String, String?> = [
            "--node": url?.description, "--access-token-file": accessTokenFile, "--ca-file": caFile,
        ]
        return options.flatMap { name, value in value.map { Remedy.option(name, $0) } ?? [] }
    }

    /// Moves these options from the start of a command line to the command, which declares them.
    fileprivate static func movedAfterCommand(_ arguments: [String]) -> [String] {
        let names: [String] = ["--node", "--access-token-file", "--ca-file"]
        var rest: ArraySlice<String> = arguments[...]
        while let word = rest.first {
            let isComplete: Bool = word == "--json" || names.contains { word.hasPrefix($0 + "=") }
            guard isComplete || names.contains(word) else { break }
            rest = rest.dropFirst(isComplete ? 1 : 2)
        }
        var moved = Array(rest)
        moved.insert(
            contentsOf: arguments[..<rest.startIndex], at: moved.firstIndex(of: "--") ?? moved.endIndex)
        return moved
    }

    private var token: String? {
        get throws {
            // Check the variable's file too, so that a wrong path is not reported as a missing token.
            let variable: String? = getenv("APUS_ACCESS_TOKEN_FILE").map { String(cString: $0) }
            let hasToken: Bool = ProcessInfo.processInfo.environment["APUS_ACCESS_TOKEN"]?.isEmpty == false
            let unread: String? = !hasToken && variable != "" ? variable : nil
            guard let accessTokenFile = accessTokenFile ?? unread else { return nil }
            guard let token = NodeConnection.token(inFile: accessTokenFile) else {
                throw ValidationError("cannot read the token from \(accessTokenFile); expected a text file")
            }
            if token.isEmpty { Console.printError("warning: the token file \(accessTokenFile) is empty") }
            return token
        }
    }

    /// The first URL in `APUS_NODE`, which can be a list for workers.
    private static var nodeFromEnvironment: String? {
        getenv("APUS_NODE").flatMap { String(cString: $0).split(separator: ",").first.map(String.init) }
    }

    var connection: NodeConnection { get throws { NodeConnection(node, token: try token, caFile: caFile) } }

    /// Runs `work` with a connection, and converts an `OperatorFailure` into a message and an exit code.
    func perform(_ work: (NodeConnection) async throws -> Void) async throws {
        let connection = try connection
        try await OperatorCommand.perform {
            do {
                try await work(connection)
            } catch OperatorFailure.refused(let error) {
                throw OperatorFailure.refused(error.addingToChoices(connectionArguments))
            }
        }
    }

    /// Sends a request, and prints the response as JSON or as the lines that `text` returns.
    func show<Document: Decodable>(
        _ request: AdminRequest<Document>, as text: (Document) -> [String]
    ) async throws {
        try await perform { try printResponse(await $0.send(request), from: $0, as: text) }
    }

    /// Sends a command, and prints the node's confirmation.
    func send(_ request: AdminRequest<DoneDocument>, to node: NodeConnection) async throws {
        try printResponse(await node.send(request), from: node, as: confirmation)
    }

    func printResponse<Document: Decodable>(
        _ body: [UInt8], from node: NodeConnection, as text: (Document) -> [String]
    ) throws(OperatorFailure) {
        let document: Document = try node.decode(from: body)
        if json { Console.print(json: body) } else { Console.print(text(document)) }
    }

    private func confirmation(_ done: DoneDocument) -> [String] { [Phrases.oneLine(done.message)] }
}

/// The arguments that identify one actor.
struct AddressArguments: ParsableArguments {
    @Argument(help: "The actor's kind, or KIND/KEY as shown in lists.")
    var kind: String

    @Argument(help: "The actor's key, one argument per key part.")
    var key: [String] = []

    func validate() throws {
        do throws(AddressError) { _ = try address } catch { throw ValidationError(error.usage) }
    }

    var address: ActorAddress {
        get throws(AddressError) { try ActorAddress(kind: kind, words: key) }
    }
}

extension ActorAddress {
    /// Parses command-line arguments: either `KIND/KEY` alone, or a kind and the literal parts of the key.
    init(kind: String, words: [String]) throws(AddressError) {
        if words.isEmpty, let address = ActorAddress(path: kind) {
            self = address
        } else {
            self.init(kind: try ActorKind(kind), key: try ActorKey(words))
        }
    }
}

extension AddressError {
    /// The description for a command line.
    var usage: String {
        guard self == .keyPartCount(0) else { return description }
        return """
            specify both the actor's kind and its key, as KIND KEY or KIND/KEY; to find the kind of a key, \
            run `apus actors list --search KEY`
            """
    }
}
