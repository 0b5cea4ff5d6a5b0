import ApusBase
import ApusProtocol
import ArgumentParser
import Foundation
import NIOHTTP1

/// The options of the commands that use an actor as a client does.
struct CallArguments: ParsableArguments {
    @OptionGroup var common: CommonOptions
    @OptionGroup var target: AddressArguments

    @Option(
        help: ArgumentHelp("Repeating the command with this key has no further effect.", valueName: "key"))
    var idempotencyKey: String?

    /// Warns if a command without `--input` appears to have an input elsewhere.
    func warnOfUnusedInput() {
        Self.warnIfInputIsPiped()
        if let misplacedInput { Console.printError("warning: \(misplacedInput)") }
    }

    /// A diagnostic if the last key part is a JSON object, array or string, which can be a misplaced input.
    var misplacedInput: String? {
        guard let part = target.key.last, let first = part.first(where: { !$0.isWhitespace }),
            "{[\"".contains(first)
        else { return nil }
        let isJSON: Bool = (try? JSONArgument.parse(part)) != nil
        guard isJSON else { return nil }
        return """
            the key part \(part) is JSON; pass an input with --input, or, if the JSON belongs to the key, \
            write the actor as KIND/KEY with percent-encoded parts
            """
    }

    /// Warns if a pipe or a file provides data. The data can belong to a shell loop, so it is not consumed.
    static func warnIfInputIsPiped() {
        var status = stat()
        guard fstat(STDIN_FILENO, &status) == 0 else { return }
        let type = status.st_mode & S_IFMT
        var request = pollfd(fd: STDIN_FILENO, events: Int16(POLLIN), revents: 0)
        _ = poll(&request, 1, 0)
        let isFilledPipe: Bool = type == S_IFIFO && request.revents & Int16(POLLIN) != 0
        let isFilledFile: Bool = type == S_IFREG && status.st_size > 0
        guard isFilledPipe || isFilledFile else { return }
        Console.printError("warning: standard input is not read; pass `--input -` to use it as the input")
    }

    /// Sends a request to a route of the actor, and prints the JSON response. Retries take effect once.
    func send(
        _ method: HTTPMethod, to route: String, body: Payload?,
        check: @Sendable ([UInt8], NodeConnection) throws -> Void = { _, _ in }
    ) async throws {
        let path = try target.address.requestPath + route
        let key = idempotencyKey ?? UUID().uuidString
        try await common.perform { node in
            let response = try await node.sendWithRetries(method, path, body?.bytes ?? [], key: key)
            Console.print(json: response)
            try check(response, node)
        }
    }
}

extension ActorsCommand {
    struct Create: AsyncParsableCommand {
        private struct ExistingInput: Decodable {
            let input: JSONValue?
            let inputDiscarded: Bool?
        }

        static let configuration = CommandConfiguration(
            abstract: "Create an actor and start its run, unless the actor exists.")

        @OptionGroup var call: CallArguments

        @Option(
            parsing: .unconditional,
            help: ArgumentHelp("The actor's input: JSON, @FILE, or - for standard input.", valueName: "json"),
            transform: JSONArgument.parse)
        var input: Payload?

        func run() async throws {
            if input == nil { call.warnOfUnusedInput() }
            try await call.send(.PUT, to: "", body: input) { [input] response, node in
                guard let input, input != .null else { return }
                // A caller that may not read the actor receives at most `inputDiscarded`.
                let actor: ExistingInput = try node.decode(from: response)
                let given = try JSONDecoder().decode(JSONValue.self, from: Data(input.bytes))
                let hasOtherInput: Bool = actor.input != nil && actor.input != given
                guard hasOtherInput || actor.inputDiscarded == true else { return }
                throw OperatorFailure.ended(
                    """
                    the input was not used, because the actor already exists; to replace its input, use \
                    `apus runs restart` with --input
                    """)
            }
        }
    }

    struct Call: AsyncParsableCommand {
        static let configuration = CommandConfiguration(abstract: "Call an action or a query of an actor.")

        @OptionGroup var call: CallArguments

        @Option(help: ArgumentHelp("The action or query.", valueName: "name"))
        var action: String

        @Option(
            parsing: .unconditional,
            help: ArgumentHelp(
                "The action's input: JSON, @FILE, or - for standard input.", valueName: "json"),
            transform: JSONArgument.parse)
        var input: Payload?

        @Flag(name: .customLong("internal"), help: "Call an internal action as an operator. Needs --reason.")
        var isInternal: Bool = false

        @Option(help: ArgumentHelp("The reason for --internal, for the audit log.", valueName: "text"))
        var reason: String?

        func validate() throws {
            guard isInternal == (reason != nil) else {
                throw ValidationError("pass --internal and --reason together")
            }
        }

        func run() async throws {
            if input == nil { call.warnOfUnusedInput() }
            if let reason {
                let request = InternalCall(action: action, input: input ?? .null, reason: reason)
                try await call.send(.POST, to: "/call-internal", body: request.document)
            } else {
                try await call.send(.POST, to: "/actions/" + ActorKey.percentEncoded(action), body: input)
            }
        }
    }
}

extension QueuesCommand {
    struct Send: AsyncParsableCommand {
        static let configuration = CommandConfiguration(abstract: "Send a message to a queue of an actor.")

        @OptionGroup var call: CallArguments

        @Option(help: "The queue that receives the message.")
        var queue: String

        @Option(
            parsing: .unconditional,
            help: ArgumentHelp("The message: JSON, @FILE, or - for standard input.", valueName: "json"),
            transform: JSONArgument.parse)
        var body: Payload

        @Flag(help: "Wait until the run completes the message, and print its reply.")
        var wait: Bool = false

        func run() async throws {
            let message = Payload.object(["body": body.verbatim, "wait": wait])
            try await call.send(.POST, to: "/queues/" + ActorKey.percentEncoded(queue), body: message)
        }
    }
}
