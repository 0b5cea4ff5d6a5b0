import ApusModels

extension MCPTool {
    private static let headerTypes: Set<String> = ["string", "integer", "boolean", "null"]
    /// The keywords whose members are schemas under arbitrary names.
    private static let schemaMaps: Set<String> = [
        "properties", "patternProperties", "dependentSchemas", "$defs", "definitions",
    ]
    /// The keywords whose values are data instead of schemas.
    private static let dataKeywords: Set<String> = ["const", "default", "enum", "examples"]

    /// Whether each `x-mcp-header` is a unique header name on a string, an integer or a Boolean that only
    /// `properties` leads to. Revision 2026-07-28 requires an HTTP client to omit any other tool.
    var hasValidHeaders: Bool {
        var names: Set<String> = []
        var pending: [(schema: RawJSON, isReachable: Bool)] = [(inputSchema, true)]
        while let (schema, isReachable) = pending.popLast() {
            if let annotation = schema["x-mcp-header"] {
                guard isReachable, let name = annotation.string, Self.isToken(name),
                    Self.hasHeaderType(schema)
                else { return false }
                let isUnique: Bool = names.insert(name.lowercased()).inserted
                if !isUnique { return false }
            }
            for (keyword, value) in schema.members ?? [] where !Self.dataKeywords.contains(keyword) {
                let named: [RawJSON]? = Self.schemaMaps.contains(keyword) ? value.members?.map(\.value) : nil
                for child in named ?? value.elements ?? [value] {
                    pending.append((child, isReachable && keyword == "properties"))
                }
            }
        }
        return true
    }

    private static func hasHeaderType(_ schema: RawJSON) -> Bool {
        guard let type = schema["type"] else { return true }
        return (type.elements ?? [type]).allSatisfy { headerTypes.contains($0.string ?? "") }
    }

    /// The syntax of a header name in RFC 9110, section 5.6.2.
    private static func isToken(_ name: String) -> Bool {
        let delimiters: [UInt8] = Array(#""(),/:;<=>?@[\]{}"#.utf8)
        return !name.isEmpty && name.utf8.allSatisfy { 0x21...0x7E ~= $0 && !delimiters.contains($0) }
    }
}
