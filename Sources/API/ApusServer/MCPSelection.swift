import Apus
import ApusBase
import ApusGateway

/// The operations of one kind that the operator has selected as MCP tools.
///
/// An operation that takes an agent's `Approval` is served only if it is selected by name. Otherwise, a model
/// could approve the tool calls that its own prompt has caused.
struct MCPSelection {
    /// The type is identified by name, because the server does not link the agents' module.
    private static let approvalTypeName: String = "ApusAgents.Approval"

    private var includesWholeKind: Bool = false
    private var operationNames: Set<String> = []

    /// Parses names of the forms `*`, `KIND`, `KIND.*` and `KIND.OPERATION`.
    /// - Returns: The selections, by the stored name of their kind.
    static func parse(_ names: [String], kinds: [any ActorKindDefinition]) throws -> [String: MCPSelection] {
        var selections: [String: MCPSelection] = [:]
        for name in names {
            if name == "*" {
                for kind in kinds {
                    selections[kind.name, default: MCPSelection()].includesWholeKind = true
                }
                continue
            }
            let parts = name.split(separator: ".", maxSplits: 1, omittingEmptySubsequences: false)
            let labeled = kinds.first { $0.storedNames.label == parts[0] }
            guard let kind = labeled ?? kinds.first(where: { $0.name == parts[0] }) else {
                throw MCPCatalogue.UnknownName(
                    String(parts[0]), in: "the kinds to serve over MCP (write KIND or KIND.OPERATION)",
                    known: kinds.map(\.name))
            }
            if parts.count == 1 || parts[1] == "*" {
                selections[kind.name, default: MCPSelection()].includesWholeKind = true
            } else {
                selections[kind.name, default: MCPSelection()].operationNames.insert(String(parts[1]))
            }
        }
        return selections
    }

    /// Returns the selected tools. Throws if a selected operation does not exist.
    func filter(
        _ tools: [MCPTool], of kind: DeclaredKind, definedBy source: any ActorKindDefinition
    ) throws -> [MCPTool] {
        let known = tools.map(\.operationName)
        if let name = operationNames.subtracting(known).min() {
            throw MCPCatalogue.UnknownName(
                name, in: "the operations of \(kind.name) to serve over MCP", known: known)
        }
        // Inferring a shape can fail or time out, so also check the declared types, whose names are certain.
        let declarations = [kind, source.declaration { .named(.unknown, String(reflecting: $0)) }]
        return tools.filter { tool in
            if operationNames.contains(tool.operationName) { return true }
            let inputs = declarations.compactMap { Self.input(of: tool.operation, in: $0) }
            return includesWholeKind && !inputs.contains(where: Self.containsApproval)
        }
    }

    private static func input(of operation: MCPTool.Operation, in kind: DeclaredKind) -> TypeShape? {
        switch operation {
        case .action(let name, _): kind.actions.first { $0.name == name }?.input
        case .send(let queue, _): kind.queues.first { $0.name == queue }?.input
        case .startRun: kind.input
        case .awaitRun: nil
        }
    }

    private static func containsApproval(_ shape: TypeShape) -> Bool {
        switch shape {
        case .named(let inner, let name):
            // The name of a generic type contains the names of its arguments.
            let typeNames = name.split { "<>, ".contains($0) }
            return typeNames.contains { $0 == approvalTypeName } || containsApproval(inner)
        case .array(let inner), .map(let inner), .optional(let inner), .described(let inner, _):
            return containsApproval(inner)
        case .pairs(let key, let value): return containsApproval(key) || containsApproval(value)
        case .object(let fields, _), .cases(let fields): return fields.contains { containsApproval($0.shape) }
        case .unknown, .boolean, .integer, .number, .string, .formatted, .literals, .symbols, .numbers,
            .reference,
            .custom:
            return false
        }
    }
}
