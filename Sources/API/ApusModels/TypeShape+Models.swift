import Apus
import ApusBase

extension TypeShape {
    /// The JSON Schema for a model. Unlike OpenAPI, it keeps the field order and forbids other fields.
    var modelSchema: RawJSON {
        switch self {
        case .unknown: [:]
        case .boolean: ["type": "boolean"]
        case .integer: ["type": "integer"]
        case .number: ["type": "number"]
        case .string: ["type": "string"]
        case .formatted(let format): ["type": "string", "format": .string(format)]
        case .literals(let texts), .symbols(let texts, _):
            ["type": "string", "enum": .array(texts.map(RawJSON.string))]
        case .numbers(let constants):
            [
                "type": .string(constants.allSatisfy { $0.value.integer != nil } ? "integer" : "number"),
                "enum": .array(constants.compactMap { RawJSON(parsing: $0.text) }),
            ]
        case .cases(let cases):
            ["anyOf": .array(cases.map { TypeShape.object([$0], isWhole: true).modelSchema })]
        case .array(let element): ["type": "array", "items": element.modelSchema]
        case .pairs(let key, let value):
            [
                "type": "array", "description": "Alternating keys and values",
                "items": ["anyOf": .array([key.modelSchema, value.modelSchema])],
            ]
        case .map(let value): ["type": "object", "additionalProperties": value.modelSchema]
        case .optional(let wrapped): ["anyOf": .array([wrapped.modelSchema, ["type": "null"]])]
        case .object(let fields, let isWhole):
            .objectSchema(
                fields.map { ($0.name, $0.shape.modelSchema) },
                required: fields.filter { !$0.isOptional }.map(\.name), isOpen: !isWhole)
        case .reference(let number): ["$ref": "#/$defs/type\(number)"]
        case .described(let shape, let text): shape.modelSchema.merging(["description": .string(text)])
        case .named(let shape, _): shape.modelSchema
        case .custom(let schema): RawJSON(bytes: schema) ?? [:]
        }
    }
}

extension TypeHints {
    /// Returns the additions that a type declares with `SchemaDescribed`.
    static func forModels(_ type: any Any.Type) -> TypeHints? {
        if type == NoInput.self { return TypeHints(schema: RawJSON.objectSchema([], required: []).bytes) }
        guard let described = type as? any SchemaDescribed.Type else { return nil }
        let schema = described.jsonSchema
        let example = described.schemaExample
        return TypeHints(
            descriptions: described.fieldDescriptions, schema: schema.isNull ? nil : schema.bytes
        ) {
            path, type in
            guard !example.isNull, let json = path.reduce(example, { (json: RawJSON?, name) in json?[name] })
            else {
                return nil
            }
            return try? PayloadCoding.decode(type, from: json.bytes)
        }
    }
}
