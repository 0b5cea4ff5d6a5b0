import ArgumentParser

struct TypesCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "types", abstract: "Print TypeScript or Python types for the node's actors.",
        discussion: """
            apus types > actors.d.ts
            apus types --python > actors.py

            With --json, the command prints an OpenAPI document instead, for use with other languages.
            """)

    @Flag(help: "Print a module for the Python client.") var python: Bool = false
    @OptionGroup var common: CommonOptions

    func run() async throws {
        if python, common.json { throw ValidationError("specify either --python or --json, not both") }
        let file: String =
            if python {
                "actors.py"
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
