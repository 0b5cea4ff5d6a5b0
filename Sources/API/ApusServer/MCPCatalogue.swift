import Apus
import ApusBase
import ApusGateway
import ApusRuntime

/// Derives the MCP tools of a node from the declarations of its kinds.
enum MCPCatalogue {
    /// The error thrown if the MCP configuration or `toolDescriptions` contains a name that the program does
    /// not declare.
    struct UnknownName: Error, CustomStringConvertible {
        let description: String

        init(_ name: String, in place: String, known: [String]) {
            let list = known.sorted().joined(separator: ", ")
            description = "unknown name \"\(name)\" in \(place); expected one of: \(list)"
        }
    }

    /// Returns an MCP server for the named kinds and operations, or nil if `names` is empty.
    static func server(
        for names: [String], of kinds: [any ActorKindDefinition], in registry: some Registry
    ) async throws -> MCPServer? {
        guard !names.isEmpty else { return nil }
        let selections = try MCPSelection.parse(names, kinds: kinds)
        let chosen = kinds.filter { selections[$0.name] != nil }
        var all: [MCPTool] = []
        for kind in await KindReader.read(chosen) {
            guard let source = chosen.first(where: { $0.name == kind.name }),
                let selection = selections[kind.name]
            else { continue }
            let described =
                Mirror(reflecting: registry).descendant(source.storedNames.label) as? any MCPDescribed
            let queries = Set(
                kind.actions.map(\.name).filter { source.queries.contains(source.storedNames.action($0)) })
            let available = try tools(of: kind, queries: queries, described?.toolDescriptions ?? [:])
            all += try selection.filter(available, of: kind, definedBy: source)
        }
        return MCPServer(tools: all, version: Release.version)
    }

    private static func tools(
        of declared: DeclaredKind, queries: Set<String>, _ summaries: [String: String]
    ) throws -> [MCPTool] {
        let known = ["run"] + (declared.actions + declared.queues).map(\.name)
        if let name = summaries.keys.filter({ !known.contains($0) }).min() {
            throw UnknownName(name, in: "`toolDescriptions` of \(declared.name)", known: known)
        }
        let kind = try ActorKind(declared.name)
        func schema(_ shape: TypeShape?) -> [UInt8]? { shape.map(OpenAPIText.write(schemaOf:)) }
        // Skip streaming actions, because an MCP tool returns a single result.
        let actions = declared.actions.filter { !$0.isStream }.map {
            MCPTool(
                kind: kind, .action($0.name, isQuery: queries.contains($0.name)), summary: summaries[$0.name],
                input: schema($0.input), output: schema($0.output))
        }
        let queues = declared.queues.map {
            MCPTool(
                kind: kind, .send(queue: $0.name, awaitsReply: $0.output != nil), summary: summaries[$0.name],
                input: schema($0.input))
        }
        let start = MCPTool(kind: kind, .startRun, summary: summaries["run"], input: schema(declared.input))
        return actions + queues + [start, MCPTool(kind: kind, .awaitRun)]
    }
}
