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

    /// Parses the JSON value of an option.
    static func json(_ text: String) throws -> Payload {
        try Payload.parse(option: text) { "the value is \($0); write a string as '\"text\"'" }
    }

    /// Sends a request to a route of the actor, and prints the JSON response. Retries take effect once.
    func send(_ method: HTTPMethod, to route: String, body: Payload?) async throws {
        let path = try target.address.requestPath + route
        let key = idempotencyKey ?? UUID().uuidString
        try await common.perform { node in
            Console.print(json: try await node.sendWithRetries(method, path, body?.bytes ?? [], key: key))
        }
    }
}

extension Payload {
    /// Parses the JSON text of an option, or throws a usage error with the given message.
    static func parse(option text: String, message: (JSONError) -> String) throws -> Payload {
        do throws(JSONError) {
            return try JSONSlice.payload(checking: Array(text.utf8).span)
        } catch {
            throw ValidationError(message(error))
        }
    }
}

extension ActorsCommand {
    struct Create: AsyncParsableCommand {
        static let configuration = CommandConfiguration(
            abstract: "Create an actor and start its run, unless the actor exists.")

        @OptionGroup var call: CallArguments

        @Option(
            parsing: .unconditional, help: ArgumentHelp("The actor's input.", valueName: "json"),
            transform: CallArguments.json)
        var input: Payload?

        func run() async throws { try await call.send(.PUT, to: "", body: input) }
    }

    struct Call: AsyncParsableCommand {
        static let configuration = CommandConfiguration(abstract: "Call an action or a query of an actor.")

        @OptionGroup var call: CallArguments

        @Option(help: ArgumentHelp("The action or query.", valueName: "name"))
        var action: String

        @Option(
            parsing: .unconditional, help: ArgumentHelp("The action's input.", valueName: "json"),
            transform: CallArguments.json)
        var input: Payload?

        func run() async throws {
            try await call.send(.POST, to: "/actions/" + ActorKey.percentEncoded(action), body: input)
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
            parsing: .unconditional, help: ArgumentHelp("The message.", valueName: "json"),
            transform: CallArguments.json)
        var body: Payload

        @Flag(help: "Wait until the run completes the message, and print its reply.")
        var wait: Bool = false

        func run() async throws {
            let message = Payload.object(["body": body.verbatim, "wait": wait])
            try await call.send(.POST, to: "/queues/" + ActorKey.percentEncoded(queue), body: message)
        }
    }
}
