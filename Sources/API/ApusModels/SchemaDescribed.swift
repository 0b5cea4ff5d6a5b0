/// A type that customizes the JSON Schema that a model receives. All requirements have defaults.
///
/// ```swift
/// struct Refund: Codable, SchemaDescribed {
///     static let fieldDescriptions = ["cents": "The amount in euro cents"]
///     var order: String, cents: Int
/// }
/// ```
public protocol SchemaDescribed: Codable {
    /// The description of each field, by its name in JSON.
    static var fieldDescriptions: [String: String] { get }
    /// A valid value as JSON, for a type whose `init(from:)` rejects arbitrary values.
    static var schemaExample: RawJSON { get }
    /// A JSON Schema that replaces the derived schema.
    static var jsonSchema: RawJSON { get }
}

extension SchemaDescribed {
    /// By default, fields have no description.
    public static var fieldDescriptions: [String: String] { [:] }
    /// By default, there is no example.
    public static var schemaExample: RawJSON { .null }
    /// By default, the schema is derived.
    public static var jsonSchema: RawJSON { .null }
}
