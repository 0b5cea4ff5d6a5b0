import ApusProtocol
import ArgumentParser
import Foundation

extension ClusterCommand {
    struct TokenCommand: AsyncParsableCommand {
        static let configuration = CommandConfiguration(
            commandName: "token", abstract: "Create, list and revoke join tokens.",
            subcommands: [Create.self, List.self, Revoke.self], defaultSubcommand: Create.self)
    }

    struct Create: NodeCommand {
        static let configuration = CommandConfiguration(
            abstract: "Create a join token on a voter.",
            discussion: """
                Keep the token secret until it expires: anyone who has it can add a node to the \
                cluster. The command prints the token, or writes it to a file that only you can read.
                """)

        @OptionGroup var common: CommonOptions

        @Option(help: "The number of nodes that can join with the token, up to 64.")
        var uses = 1

        @Option(
            name: .customLong("hours"),
            help: ArgumentHelp(
                "The token's lifetime in hours, or a time such as 5m or 2d, up to 30d (default: 24).",
                valueName: "duration"), transform: { try Quantity.countOrDuration($0, unitSeconds: 3_600) })
        private var givenSeconds: Int?

        private var lifetimeSeconds: Int { givenSeconds ?? 24 * 3_600 }

        @Option(help: "Write the token to this file instead of standard output.", completion: .file())
        var file: String?

        func validate() throws {
            guard 1...64 ~= uses else { throw ValidationError("--uses must be between 1 and 64") }
            guard 1...720 * 3_600 ~= lifetimeSeconds else {
                throw ValidationError("--hours must be between 1 and 720, or between 1s and 30d")
            }
        }

        func run(on node: NodeConnection) async throws {
            let request = ClusterRequest.CreateToken {
                $0.validSeconds = lifetimeSeconds
                $0.uses = uses
            }
            let bytes = try await node.send(ClusterAPI.createToken.request(request))
            let made = try node.decode(TokensDocument.Token.self, from: bytes)
            guard let token = made.token else {
                throw OperatorFailure.foreign(node.location, "its response contains no token")
            }
            if let file {
                try write(token, to: file)
                Console.printError("apus: wrote a token to \(file), valid until \(made.expiresAt)")
                if common.json { Console.print(json: Payload(bytes).setting("token", to: nil).bytes) }
            } else if common.json {
                Console.print(json: bytes)
            } else {
                Console.print(token)
            }
        }

        /// Writes the token file atomically, so that a node that is waiting for the file never reads a
        /// partial token.
        private func write(_ token: String, to file: String) throws {
            do {
                try OutputFile.write(Array("\(token)\n".utf8), to: file, isPrivate: true)
            } catch {
                throw ValidationError("\(error)")
            }
        }
    }

    struct List: AsyncParsableCommand {
        static let configuration = CommandConfiguration(
            abstract: "List join tokens by ID, without their secrets.")

        @OptionGroup var common: CommonOptions

        func run() async throws {
            try await common.show(ClusterAPI.tokens.request()) {
                ClusterText.tokens($0, now: .now, .automatic)
            }
        }
    }

    struct Revoke: NodeCommand {
        static let configuration = CommandConfiguration(
            abstract: "Revoke a join token. Nodes that joined with it remain members.")

        @OptionGroup var common: CommonOptions

        @Argument(help: "The token's ID, as shown by `apus cluster token list`.")
        var id: String

        func validate() throws {
            guard !id.isEmpty, id.utf8.allSatisfy({ Character(UnicodeScalar($0)).isHexDigit }) else {
                throw ValidationError("\"\(id)\" is not a valid token ID")
            }
        }

        func run(on node: NodeConnection) async throws {
            try await common.send(ClusterAPI.revokeToken.request(with: ["id": id]), to: node)
        }
    }
}
