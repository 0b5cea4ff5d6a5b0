import ArgumentParser

struct TypesCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "types", abstract: "Print TypeScript, Python or Swift types for the node's actors.",
        discussion: """
            apus types > actors.d.ts
            apus types --python > actors.py
            apus types --swift > Actors.swift

            With --json, the command prints an OpenAPI document instead, for use with other languages.
            """)

    @Flag(help: "Print a module for the Python client.") var python: Bool = false
    @Flag(help: "Print a registry for the Swift client.") var swift: Bool = false
    @OptionGroup var common: CommonOptions

    func run() async throws {
        guard [python, swift, common.json].count(where: { $0 }) <= 1 else {
            throw ValidationError("specify only one of --python, --swift and --json")
        }
        let file: String =
            if python {
                "actors.py"
            } else if swift {
                "actors.swift"
            } else if common.json {
                "openapi.json"
            } else {
                "actors.d.ts"
            }
        try await common.perform { node in
            Console.print(String(decoding: try await node.get("/api/" + file), as: UTF8.self))
        }
    }
}
