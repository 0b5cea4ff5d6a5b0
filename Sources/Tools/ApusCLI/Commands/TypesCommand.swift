import ArgumentParser

struct TypesCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "types", abstract: "Print TypeScript, Python or Swift types for the node's actors.",
        discussion: """
            apus types > actors.d.ts
            apus types --python > actors.py
            apus types --swift --open-enums > Actors.swift

            With --json, the command prints an OpenAPI document instead, for use with other languages.
            """)

    @Flag(help: "Print a module for the Python client.") var python: Bool = false
    @Flag(help: "Print a registry for the Swift client.") var swift: Bool = false
    @Flag(help: "Generate enums that accept cases which the server adds later.")
    var openEnums: Bool = false
    @OptionGroup var common: CommonOptions

    func run() async throws {
        guard [python, swift, common.json].count(where: { $0 }) <= 1 else {
            throw ValidationError("specify only one of --python, --swift and --json")
        }
        if openEnums, common.json { throw ValidationError("--open-enums does not apply to --json") }
        let stem: String = openEnums ? "actors.open" : "actors"
        let file: String =
            if python {
                stem + ".py"
            } else if swift {
                stem + ".swift"
            } else if common.json {
                "openapi.json"
            } else {
                stem + ".d.ts"
            }
        try await common.perform { node in
            let text = String(decoding: try await node.get("/api/" + file), as: UTF8.self)
            Console.print(text)
            let comment = python ? "# " : "// "
            for line in text.split(separator: "\n") where line.hasPrefix(comment + "warning: ") {
                Console.printError(String(line.dropFirst(comment.count)))
            }
        }
    }
}
