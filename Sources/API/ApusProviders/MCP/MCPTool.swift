import ApusModels
import Foundation

/// A tool that an MCP server offers.
public struct MCPTool: Hashable, Sendable, Codable {
    /// The server's name for the tool, which can contain characters that model providers reject.
    public var name: String
    public var description: String
    /// The JSON Schema of the arguments.
    public var inputSchema: RawJSON
    /// Whether the server claims that the tool changes nothing.
    public var isReadOnly: Bool

    init(listed json: RawJSON) throws(MCPError) {
        let fields = json.fields
        guard let name = fields["name"]?.string else { throw MCPError("a listed tool has no name") }
        self.name = name
        description = (fields["description"] ?? fields["title"])?.string ?? ""
        // Default to empty `properties`. Servers omit them for a tool without input, but OpenAI requires
        // them.
        inputSchema = .object(
            [("type", .string("object")), ("properties", .object([]))],
            overriddenBy: fields["inputSchema"] ?? [:])
        isReadOnly = fields["annotations"]?["readOnlyHint"]?.boolean ?? false
    }

    /// Returns a definition for each tool, in order, with unique names that model providers accept.
    public static func definitions(of tools: [MCPTool], prefix: String = "") -> [ToolDefinition] {
        var used: Set<String> = []
        return tools.map { tool in
            let valid = String(
                (prefix + tool.name).map {
                    $0.isASCII && ($0.isLetter || $0.isNumber || $0 == "-") ? $0 : "_"
                })
            var name = String(valid.prefix(64))
            var number = used.count
            while name.isEmpty || !used.insert(name).inserted {
                number += 1
                name = "\(valid.prefix(56))_\(number)"
            }
            return ToolDefinition(name: name, description: tool.description, inputSchema: tool.inputSchema)
        }
    }

    /// Returns headers that carry the tool's name and the arguments that the schema marks with
    /// `x-mcp-header`.
    func routingHeaders(for arguments: RawJSON) -> [String: String] {
        var headers = ["Mcp-Name": Self.headerValue(name)]
        var pending = [(schema: inputSchema, value: arguments)]
        while let (schema, value) = pending.popLast() {
            let members = value.fields
            for (name, property) in schema["properties"]?.members ?? [] {
                guard let member = members[name] else { continue }
                if member.isObject {
                    pending.append((property, member))
                } else if let header = property["x-mcp-header"]?.string, member.elements == nil {
                    headers["Mcp-Param-\(header)"] = Self.headerValue(member.string ?? member.description)
                }
            }
        }
        return headers
    }

    /// Returns the text as a header value, encoding it as Base64 if necessary.
    private static func headerValue(_ text: String) -> String {
        let isPlain =
            text.utf8.allSatisfy { 0x20...0x7E ~= $0 } && text.first != " " && text.last != " "
            && !(text.hasPrefix("=?base64?") && text.hasSuffix("?="))
        return isPlain ? text : "=?base64?\(Data(text.utf8).base64EncodedString())?="
    }
}

/// The result of an MCP tool call.
public struct MCPToolResult: Hashable, Sendable, Codable {
    /// The content as text. Images, audio and binary resources are replaced by a short note.
    public var text: String
    /// The tool's structured output, if the server returned any.
    public var structuredContent: RawJSON?
    /// Whether the tool failed. ``text`` then explains the failure.
    public var isError: Bool

    /// The result's images and other binary content. They are excluded from `Codable`, to keep the run's
    /// history small.
    package var files: [File] = []

    package struct File: Hashable, Sendable {
        package var contentType: String?
        package var bytes: [UInt8]
    }

    private enum CodingKeys: CodingKey { case text, structuredContent, isError }

    /// The text, followed by the structured output unless the text already contains its values.
    package var modelText: String {
        func isShown(_ json: RawJSON) -> Bool {
            (json.members?.map(\.value) ?? json.elements)?.allSatisfy(isShown)
                ?? text.contains(json.string ?? json.description)
        }
        guard let structured = structuredContent else { return text }
        // The text may duplicate the structured output, either as JSON or as the plain value of `result`.
        let isCopy = RawJSON(parsing: text) != nil || structured.members?.map(\.name) == ["result"]
        return isCopy && isShown(structured) ? text : "\(text)\n\(structured)"
    }

    init(_ result: RawJSON) {
        let fields = result.fields
        let texts = (fields["content"]?.elements ?? []).map { item in
            let resource = item["resource"] ?? item
            let label = (resource["uri"] ?? resource["mimeType"])?.string ?? "content omitted"
            return resource["text"]?.string ?? "[\(item["type"]?.string ?? "unknown"): \(label)]"
        }
        for item in fields["content"]?.elements ?? [] {
            let resource = (item["resource"] ?? item).fields
            guard let text = (resource["data"] ?? resource["blob"])?.string,
                let data = Data(base64Encoded: text, options: .ignoreUnknownCharacters)
            else { continue }
            files.append(File(contentType: resource["mimeType"]?.string, bytes: Array(data)))
        }
        structuredContent = fields["structuredContent"]
        text = texts.isEmpty ? structuredContent?.description ?? "" : texts.joined(separator: "\n")
        // Pass on a result that has no readable members, such as one with a duplicate key, as it is.
        if result.members == nil { text = result.description }
        isError = fields["isError"]?.boolean ?? false
    }
}
