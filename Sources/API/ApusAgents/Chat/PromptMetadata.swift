import Apus
import ApusBase
import ApusModels

/// JSON that a client sends with a prompt, such as its time zone. Tools receive it, but the model does not.
public struct PromptMetadata: Hashable, Sendable, Codable, ExpressibleByDictionaryLiteral {
    static let bytesMax: Int = 16 << 10
    static let depthMax: Int = 16

    /// The metadata, usually an object.
    public let json: RawJSON

    /// Wraps a JSON value.
    public init(_ json: RawJSON) { self.json = json }

    public init(dictionaryLiteral elements: (String, RawJSON?)...) { json = .object(elements) }

    /// Returns a member of the object, or `nil` if the member is absent or `null`.
    public subscript(name: String) -> RawJSON? { json[name] }

    /// Decodes the metadata as `type`.
    /// - Throws: `DecodingError` if the metadata does not match the type.
    public func decode<Value: Decodable>(_ type: Value.Type) throws -> Value {
        try PayloadCoding.decode(type, from: json.bytes)
    }

    public init(from decoder: any Decoder) throws {
        guard let json = RawJSON(bytes: try PayloadCoding.encode(JSONValue(from: decoder))) else {
            throw DecodingError.dataCorrupted(
                .init(codingPath: decoder.codingPath, debugDescription: "the metadata is nested too deeply"))
        }
        self.json = json
    }

    public func encode(to encoder: any Encoder) throws { try JSONValue(json.bytes).encode(to: encoder) }

    /// Whether the metadata is small and shallow enough to fit into the records and pages that contain it.
    var isWithinLimits: Bool { json.bytes.count <= Self.bytesMax && Self.depth(of: json) <= Self.depthMax }

    private static func depth(of json: RawJSON) -> Int {
        guard let children = json.members?.map(\.value) ?? json.elements else { return 0 }
        return 1 + (children.map(depth).max() ?? 0)
    }
}
