import ApusBase

/// Finds the values that generated client types cannot describe completely (A234).
package struct TypeWarnings {
    private(set) var messages: [String] = []
    private var reportedSubjects: Set<String> = []

    package init(_ kinds: [DeclaredKind]) {
        for kind in kinds {
            let own: KeyValuePairs<String, TypeShape?> = [
                "state": kind.state, "input": kind.input, "output": kind.output,
                "parameters": kind.connections?.parameters, "presence": kind.connections?.presence,
            ]
            for (name, shape) in own { visit(shape, at: "\(kind.name).\(name)") }
            let signals = kind.connections?.signals ?? []
            for member in [kind.actions, kind.queues, kind.events, kind.streams, kind.tasks, signals].joined()
            {
                visit(member.input, at: "\(kind.name).\(member.name).input")
                visit(member.output, at: "\(kind.name).\(member.name).output")
            }
        }
    }

    /// Returns the lines to append to a generated file. `apus types` also prints them.
    package func comments(startingWith marker: String) -> String {
        messages.map { "\n\(marker) warning: \($0)" }.joined()
    }

    /// Reports the untyped parts of a shape. `type` is the shape's own Swift type, if that is known.
    private mutating func visit(_ shape: TypeShape?, at path: String, type: String? = nil) {
        switch shape {
        case .named(let inner, let name): visit(inner, at: path, type: name)
        case .optional(let inner), .array(let inner), .map(let inner), .described(let inner, _):
            visit(inner, at: path)
        case .pairs(let key, let value):
            visit(key, at: path)
            visit(value, at: path)
        case .object(let fields, isWhole: true), .cases(let fields):
            for field in fields { visit(field.shape, at: "\(path).\(field.name)") }
        case .object(let fields, isWhole: false):
            let place = fields.last.map { " after \($0.name.sourceLiteral)" } ?? ""
            let advice = "if that value rejects samples, conform its type to Defaulted"
            report(
                type, at: path, "its properties\(place) are unknown" + (fields.isEmpty ? "" : "; \(advice)"))
        case .reference: report(nil, at: path, "its type is recursive")
        case .unknown, .custom:
            report(type, at: path, "its coding has no single form that the node can derive")
        case .boolean, .integer, .number, .string, .formatted, .literals, .symbols, .numbers, nil: break
        }
    }

    private mutating func report(_ type: String?, at path: String, _ reason: String) {
        let isNew = reportedSubjects.insert(type ?? path).inserted
        guard isNew else { return }
        let subject = type.map { TypeShape.withoutModules($0).filter { $0 != ">" }.replacing(" ", with: ".") }
        messages.append("\(subject ?? "the value") at \(path.sourceLiteral) is untyped, because \(reason)")
    }
}
