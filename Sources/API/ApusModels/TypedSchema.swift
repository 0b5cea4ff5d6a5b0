import Apus
import ApusBase

/// The JSON Schema of a `Codable` type, for tool arguments and typed output, with the matching decoder.
///
/// Providers require an object at the top level, so any other type is wrapped in the member `value`.
public struct TypedSchema<Value: Codable>: Sendable {
    /// The schema to send to the model.
    public let json: RawJSON
    /// A message that explains why the schema is incomplete and how to fix it, or `nil` if the schema is
    /// complete.
    public let problem: String?
    private let isWrapped: Bool

    /// Derives the schema by running the type's `init(from:)`. Create a schema once and keep it.
    public init(_ type: Value.Type = Value.self) {
        let probe = TypeProbe(hints: TypeHints.forModels)
        let schema = probe.shape(of: type).modelSchema
        isWrapped = schema["properties"] == nil
        let definitions = RawJSON.object(
            probe.definitions.sorted { $0.key < $1.key }.map { ("type\($0)", $1.modelSchema) })
        json = (isWrapped ? .objectSchema([("value", schema)], required: ["value"]) : schema).merging([
            "$defs": probe.definitions.isEmpty ? nil : definitions
        ])
        problem = probe.incompleteTypes.first.map {
            "cannot derive the schema of \($0), because decoding rejects sample values; conform it to "
                + "SchemaDescribed and declare a valid schemaExample"
        }
    }

    /// Decodes JSON that a model wrote, with or without a Markdown code fence around it.
    /// - Throws: ``SchemaMismatch``, whose description helps the model to correct itself.
    public func decode(_ text: String) throws(SchemaMismatch) -> Value {
        let (value, whole) = try parse(text)
        do {
            return try PayloadCoding.decode(Value.self, from: value.bytes)
        } catch {
            throw json.violation(by: whole, root: json, isDecodable: false).map { SchemaMismatch($0) }
                ?? SchemaMismatch(error, root: isWrapped ? ["value"] : [])
        }
    }

    /// Validates tool arguments more strictly than `decode`: also rejects unknown fields and dates that are
    /// not strings.
    package func validate(_ text: String) throws(SchemaMismatch) {
        _ = try decode(text)
        if let violation = json.violation(by: try parse(text).whole, root: json, isDecodable: true) {
            throw SchemaMismatch(violation)
        }
    }

    /// Parses a model's output, and returns it without (`value`) and with (`whole`) the `{"value": …}`
    /// wrapper. The model may omit the wrapper. If the schema has no wrapper, both results are equal.
    private func parse(_ text: String) throws(SchemaMismatch) -> (value: RawJSON, whole: RawJSON) {
        guard let parsed = RawJSON(parsing: text) ?? RawJSON(parsing: Self.strippingCodeFence(text)) else {
            throw SchemaMismatch("the text is not valid JSON")
        }
        guard !parsed.isAmbiguous else { throw .ambiguous }
        guard isWrapped else { return (parsed, parsed) }
        let hasWrapper = parsed.members.map { $0.isEmpty || $0.contains { $0.name == "value" } } ?? false
        return hasWrapper ? (parsed["value"] ?? .null, parsed) : (parsed, ["value": parsed])
    }

    /// Decodes the arguments of a tool call.
    /// - Throws: ``SchemaMismatch`` if the arguments do not match or the call is truncated.
    public func decode(_ call: ToolCall) throws(SchemaMismatch) -> Value {
        // A chat also marks the invalid arguments of a tool with an approval rule as truncated.
        guard !call.isTruncated else {
            throw SchemaMismatch("the arguments are malformed, or the output limit cut them short")
        }
        return try decode(call.arguments)
    }

    private static func strippingCodeFence(_ text: String) -> String {
        let lines = text.split(whereSeparator: \.isNewline)
        let fences = lines.indices.filter { lines[$0].drop(while: \.isWhitespace).hasPrefix("```") }
        return fences.count == 2 ? lines[(fences[0] + 1)..<fences[1]].joined(separator: "\n") : ""
    }
}

/// The reason that JSON from a model does not match its schema.
public struct SchemaMismatch: Error, Hashable, Sendable, CustomStringConvertible {
    public var description: String

    package static let ambiguous: Self = SchemaMismatch("the JSON has a repeated member or invalid Unicode")

    /// Creates an error with the given message.
    public init(_ description: String) { self.description = description }

    fileprivate init(_ error: any Error, root: [String]) {
        func name(_ path: [any CodingKey]) -> String {
            let names = root + path.map { $0.intValue.map(String.init) ?? $0.stringValue }
            return names.isEmpty ? "the value" : "\"\(names.joined(separator: "."))\""
        }
        switch error as? DecodingError {
        case .keyNotFound(let key, let context): self.init("\(name(context.codingPath + [key])) is missing")
        case .valueNotFound(_, let context): self.init("\(name(context.codingPath)) is missing or null")
        case .typeMismatch(let type, let context):
            self.init("\(name(context.codingPath)) has the wrong type; expected \(type)")
        case .dataCorrupted(let context):
            self.init("\(name(context.codingPath)) is invalid: \(context.debugDescription)")
        default: self.init("\(error)")
        }
    }
}
