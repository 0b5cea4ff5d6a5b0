import ApusBase

/// Generates the TypeScript type argument for `createClient` in the `apus` package.
package struct TypeScriptText {
    private let enums: EnumStyle

    package static func render(_ kinds: [DeclaredKind], enums: EnumStyle = .closed) -> String {
        """
        /** A program's actors: `createClient<Actors>(url)` checks names, inputs and outputs by it. */
        export type Actors = ActorsWith<number>

        /** Use `ActorsWith<number | bigint>` if a Swift `Int` of the program can reach 2^53. */
        export type ActorsWith<_Int> = {
        \(kinds.map(Self(enums: enums).render).joined(separator: "\n"))
        }
        """
    }

    private func render(_ kind: DeclaredKind) -> String {
        var lines = ["state: \(render(kind.state, 4))"]
        if let input = kind.input { lines.append("input: \(render(input, 4))") }
        var groups = [
            ("actions", kind.actions.filter { !$0.isStream }.map { method($0, "input") }),
            ("streams", kind.actions.filter(\.isStream).map { method($0, "input") }),
            ("queues", kind.queues.map { method($0, "body") }),
            ("events", kind.events.map(payload)), ("durableStreams", kind.streams.map(payload)),
            ("tasks", kind.tasks.map { method($0, "input") }),
        ]
        if let connections = kind.connections {
            lines.append("parameters: \(connections.parameters.map { render($0, 4) } ?? "undefined")")
            lines.append("presence: \(render(connections.presence, 4))")
            groups.append(("signals", connections.signals.map(payload)))
        }
        let omittedIfEmpty: Set<String> = ["streams", "durableStreams", "tasks"]
        for (name, members) in groups where !members.isEmpty || !omittedIfEmpty.contains(name) {
            lines.append(
                members.isEmpty
                    ? "\(name): {}" : "\(name): {\n      \(members.joined(separator: "\n      "))\n    }")
        }
        return "  \(quotedIfNeeded(kind.name)): {\n    \(lines.joined(separator: "\n    "))\n  }"
    }

    private func payload(_ event: DeclaredKind.Member) -> String {
        "\(quotedIfNeeded(event.name)): \(render(event.output ?? .unknown, 6))"
    }

    private func method(_ member: DeclaredKind.Member, _ parameter: String) -> String {
        let input = member.input.map { "\(parameter): \(render($0, 6))" } ?? ""
        return
            "\(quotedIfNeeded(member.name)): (\(input)) => \(member.output.map { render($0, 6) } ?? "void")"
    }

    /// Renders a type that starts on a line indented by `indent` spaces.
    private func render(_ shape: TypeShape, _ indent: Int) -> String {
        shape.render(named: "") { node, name in render(node, named: name) }
            .replacing("\n", with: "\n" + String(repeating: " ", count: indent))
    }

    private func render(_ node: TypeNode<String>, named name: String?) -> String {
        switch node {
        case .unknown, .schema: return "unknown"
        case .scalar(let type, let format): return scalar(type, format: format)
        // Unlike a plain `string`, the intersection keeps the known cases in an editor's suggestions.
        case .strings(let texts, _): return enumeration(texts.map(\.sourceLiteral), other: "(string & {})")
        case .numbers(let constants): return enumeration(constants.map(\.text), other: "(number & {})")
        // Only the union of an optional has no name.
        case .union(let types) where name == nil: return types.joined(separator: " | ")
        case .union(let types): return enumeration(types, other: "object")
        case .array(let element, _): return "Array<\(element)>"
        case .pairs(let key, let value): return "Array<\(key) | \(value)>"
        case .map(let value): return "Record<string, \(value)>"
        case .object(var fields, let isWhole):
            // A blob's size is always a safe integer, and the type must match the client's `BlobReference`.
            let isBlob = name == "Blob" && fields.map(\.name).starts(with: ["id", "kind"])
            if isBlob, let size = fields.firstIndex(where: { $0.name == "size" }) {
                fields[size].type = "number"
            }
            let lines: [String] =
                fields.map { "\(quotedIfNeeded($0.name))\($0.isOptional ? "?" : ""): \($0.type)" }
                + (isWhole ? [] : ["[more: string]: unknown"])
            guard !lines.isEmpty else { return "Record<string, never>" }
            return "{\n\(lines.joined(separator: "\n"))".replacing("\n", with: "\n  ") + "\n}"
        }
    }

    private func enumeration(_ cases: [String], other: String) -> String {
        let all = enums == .open ? cases + [other] : cases
        return all.isEmpty ? "never" : all.joined(separator: " | ")
    }

    private func scalar(_ type: String, format: String?) -> String {
        switch format {
        case "int64", "uint64", "int128", "uint128": "number | bigint"
        // The last alternative is the client's `Decimal`. Spelling it out keeps the file free of imports.
        case "decimal": "number | bigint | (Number & { readonly digits: string })"
        // The underscore prevents an error about an unused parameter in a program without an `Int`.
        case nil where type == "integer": "_Int"
        default: type == "integer" ? "number" : type
        }
    }

    private func quotedIfNeeded(_ name: String) -> String {
        name.wholeMatch(of: /[A-Za-z_][A-Za-z0-9_]*/.matchingSemantics(.unicodeScalar)) == nil
            ? name.sourceLiteral : name
    }
}
