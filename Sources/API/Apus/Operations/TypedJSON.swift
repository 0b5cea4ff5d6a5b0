/// The JSON of a value, and the type that decides whether other JSON represents the same value (W160).
///
/// Equal values can have different JSON: a set has no order, and an encrypted value has a random nonce.
package struct TypedJSON: Sendable {
    package let json: [UInt8]
    /// Nil if only the JSON can be compared.
    private let type: Any.Type?

    package init(_ json: [UInt8], as type: Any.Type? = nil) {
        self.json = json
        self.type = type
    }

    /// Whether the type decodes `recorded` as this value. It runs the user's decoder, and throws its error.
    package func matches(_ recorded: [UInt8]) throws -> Bool {
        if json == recorded { return true }
        guard let type = type as? any Codable.Type else { return false }
        return try matches(recorded, as: type)
    }

    private func matches<Value: Codable>(_ recorded: [UInt8], as type: Value.Type) throws -> Bool {
        let old: Value = try RecordedInput.decode(type, from: recorded, addingFieldsOf: json)
        let new: Value = try RecordedInput.decode(type, from: json, addingFieldsOf: nil)
        return try Self.canonical(old) == Self.canonical(new) || ValueEquality.areEqual(old, new)
    }

    /// Encodes a value with its sets and dictionaries sorted.
    private static func canonical<Value: Codable>(_ value: Value) throws -> [UInt8] {
        let json: [UInt8] = try PayloadCoding.encode(value)
        guard json.contains(UInt8(ascii: "[")) else { return json }
        let tree: ValueTree? = try? ValueTree(encoded: json, by: Value.self)
        return tree?.content ?? json
    }
}
