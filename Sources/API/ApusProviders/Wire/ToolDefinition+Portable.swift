import ApusModels

extension ToolDefinition {
    /// The keywords that Anthropic or OpenAI rejects at the root of a tool's schema.
    private static let rootKeywords: Set<String> = ["anyOf", "oneOf", "allOf", "not", "enum", "$ref"]
    /// Bounds the work for a schema whose references form a cycle.
    private static let branchesMax: Int = 256

    /// The input schema with a plain object at its root.
    ///
    /// The object has the properties of all branches. The removed keywords move into its description, and the
    /// tool still validates its arguments.
    var portableSchema: RawJSON {
        let members: [(name: String, value: RawJSON?)] = (inputSchema.members ?? []).map { ($0, $1) }
        let removed = members.filter { Self.rootKeywords.contains($0.name) }
        guard !removed.isEmpty else { return inputSchema }
        var names: [String] = []
        var variants: [String: [RawJSON]] = [:]
        for (name, schema) in branches.flatMap({ $0["properties"]?.members ?? [] }) {
            if variants[name] == nil { names.append(name) }
            if variants[name]?.contains(schema) != true { variants[name, default: []].append(schema) }
        }
        let properties = variants.mapValues { all -> RawJSON in
            all.count == 1 ? all[0] : ["anyOf": .array(all)]
        }
        let rule = "The arguments must also match this schema: \(RawJSON.object(removed))"
        let description = [inputSchema["description"]?.string, rule].compactMap(\.self).joined(
            separator: "\n")
        return RawJSON.object(members.filter { !Self.rootKeywords.contains($0.name) }).merging([
            "type": "object", "properties": .object(names.map { ($0, properties[$0]) }),
            "description": .string(description),
        ])
    }

    /// The root schema, and the schemas that it combines or refers to.
    private var branches: [RawJSON] {
        var all = [inputSchema]
        var next = 0
        while next < all.count, all.count < Self.branchesMax {
            let fields = all[next].fields
            next += 1
            all += ["allOf", "anyOf", "oneOf"].flatMap { fields[$0]?.elements ?? [] }
            guard let path = fields["$ref"]?.string, path.hasPrefix("#/") else { continue }
            let target = path.split(separator: "/").dropFirst().reduce(Optional(inputSchema)) {
                $0?[String($1)]
            }
            if let target, !all.contains(target) { all.append(target) }
        }
        return all
    }
}
