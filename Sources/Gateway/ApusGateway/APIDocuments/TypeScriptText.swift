import ApusBase

/// Generates the TypeScript type argument for `createClient` in the `apus` package.
package enum TypeScriptText {
    package static func render(_ kinds: [DeclaredKind]) -> String {
        """
        /** A program's actors: `createClient<Actors>(url)` checks names, inputs and outputs by it. */
        export type Actors = {
        \(kinds.map(render).joined(separator: "\n"))
        }
        """
    }

    private static func render(_ kind: DeclaredKind) -> String {
        var lines = ["state: \(render(kind.state, 4))"]
        if let input = kind.input { lines.append("input: \(render(input, 4))") }
        var groups = [
            ("actions", kind.actions.filter { !$0.isStream }.map { method($0, "input") }),
            ("streams", kind.actions.filter(\.isStream).map { method($0, "input") }),
            ("queues", kind.queues.map { method($0, "body") }),
            ("events", kind.events.map { "\(quotedIfNeeded($0.name)): \(render($0.payload, 6))" }),
        ]
        if let connections = kind.connections {
            lines.append("parameters: \(connections.parameters.map { render($0, 4) } ?? "undefined")")
            lines.append("presence: \(render(connections.presence, 4))")
            groups.append(
                (
                    "signals",
                    connections.signals.map { "\(quotedIfNeeded($0.name)): \(render($0.payload, 6))" }
                ))
        }
        for (name, members) in groups where name != "streams" || !members.isEmpty {
            lines.append(
                members.isEmpty
                    ? "\(name): {}" : "\(name): {\n      \(members.joined(separator: "\n      "))\n    }")
        }
        return "  \(quotedIfNeeded(kind.name)): {\n    \(lines.joined(separator: "\n    "))\n  }"
    }

    private static func method(_ member: DeclaredKind.Member, _ parameter: String) -> String {
        let input = member.input.map { "\(parameter): \(render($0, 6))" } ?? ""
        return
            "\(quotedIfNeeded(member.name)): (\(input)) => \(member.output.map { render($0, 6) } ?? "void")"
    }

    /// Renders a type that starts on a line indented by `indent` spaces.
    private static func render(_ shape: TypeShape, _ indent: Int) -> String {
        switch shape {
        case .unknown, .reference, .custom: return "unknown"
        case .described(let shape, _): return render(shape, indent)
        case .boolean: return "boolean"
        case .integer, .number: return "number"
        case .string, .formatted: return "string"
        case .literals(let texts):
            return texts.isEmpty ? "never" : texts.map(stringLiteral).joined(separator: " | ")
        case .array(let element): return "Array<\(render(element, indent))>"
        case .numbers(let constants): return constants.map(\.text).joined(separator: " | ")
        case .cases(let cases):
            return cases.map { render(.object([$0], isWhole: true), indent) }.joined(separator: " | ")
        case .pairs(let key, let value): return "Array<\(render(key, indent)) | \(render(value, indent))>"
        case .map(let value): return "Record<string, \(render(value, indent))>"
        case .optional(let wrapped): return "\(render(wrapped, indent)) | null"
        case .object(let fields, let isWhole):
            var lines = fields.map { field in
                "\(quotedIfNeeded(field.name))\(field.isOptional ? "?" : ""): "
                    + "\(render(field.shape, indent + 2))"
                    + (field.isOptional && field.shape != .unknown ? " | null" : "")
            }
            if !isWhole { lines.append("[more: string]: unknown") }
            guard !lines.isEmpty else { return "Record<string, never>" }
            let inner = String(repeating: " ", count: indent + 2)
            let body = lines.map { inner + $0 }.joined(separator: "\n")
            return "{\n\(body)\n\(String(repeating: " ", count: indent))}"
        }
    }

    private static func quotedIfNeeded(_ name: String) -> String {
        let isPlain = name.utf8.allSatisfy {
            UInt8(ascii: "a")...UInt8(ascii: "z") ~= $0 | 0x20 || UInt8(ascii: "0")...UInt8(ascii: "9") ~= $0
                || $0 == UInt8(ascii: "_")
        }
        return isPlain && name.first?.isNumber == false ? name : stringLiteral(name)
    }

    private static func stringLiteral(_ value: String) -> String {
        var text = "\""
        for scalar in value.unicodeScalars {
            switch scalar {
            case "\"", "\\": text += "\\\(scalar)"
            case _ where scalar.value < 0x20 || [0x7f, 0x2028, 0x2029].contains(scalar.value):
                let digits = String(scalar.value, radix: 16)
                text += "\\u" + String(repeating: "0", count: 4 - digits.count) + digits
            default: text.unicodeScalars.append(scalar)
            }
        }
        return text + "\""
    }
}
