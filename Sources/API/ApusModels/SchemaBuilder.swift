import Apus
import ApusBase

#if canImport(FoundationEssentials)
import FoundationEssentials
#else
import Foundation
#endif

/// Derives the JSON Schema of a type, including enumerations and recursion, which `TypeShape` cannot express.
final class SchemaBuilder {
    /// The schemas of recursive types, by name.
    private(set) var definitions: [String: RawJSON] = [:]
    /// The types with fields that could not be discovered.
    private(set) var incompleteTypes: [String] = []
    private var enclosingTypes: [ObjectIdentifier] = []
    private var recursiveNames: [ObjectIdentifier: String] = [:]
    private var sampleValues: [ObjectIdentifier: Any] = [:]
    /// The number of `decode` calls that are still allowed. The limit stops a custom decoder that never
    /// terminates.
    var remainingCalls: Int = 100_000

    /// Returns a type's schema and a sample value. The enclosing type needs the sample to continue decoding.
    func build<Value: Decodable>(_ type: Value.Type) -> (schema: RawJSON, value: Value?) {
        let id = ObjectIdentifier(type)
        if let known = builtInSchema(type) { return (known.schema, known.value as? Value) }
        guard enclosingTypes.count < 32 else { return ([:], nil) }
        if enclosingTypes.contains(id) {
            let name = recursiveNames[id] ?? "type\(recursiveNames.count + 1)"
            recursiveNames[id] = name
            return (["$ref": "#/$defs/\(name)"], sampleValues[id] as? Value)
        }
        enclosingTypes.append(id)
        defer { enclosingTypes.removeLast() }
        let earlier = incompleteTypes
        var (schema, value) = derive(type)
        if let first = value, recursiveNames[id] != nil, incompleteTypes != earlier {
            // Decoding stopped at a recursive field for lack of a sample value. Derive the schema again with
            // the first result as the sample, to discover the remaining fields.
            (sampleValues[id], incompleteTypes) = (first, earlier)
            (schema, value) = derive(type)
        }
        if let described = type as? any SchemaDescribed.Type {
            value = value ?? (try? PayloadCoding.decode(type, from: described.schemaExample.bytes))
            if !described.jsonSchema.isNull { (schema, incompleteTypes) = (described.jsonSchema, earlier) }
        }
        if let name = recursiveNames[id] { definitions[name] = schema }
        return (schema, value)
    }

    private func derive<Value: Decodable>(_ type: Value.Type) -> (RawJSON, Value?) {
        if let cases = Self.cases(of: type), let schema = Self.schema(ofConstants: cases) {
            return (schema, cases.first)
        }
        var attempts = [SchemaRecorder.run(type, self, variant: 0)]
        if let count = attempts[0].recorder.caseCount {
            attempts += (0..<count).dropFirst().map { SchemaRecorder.run(type, self, variant: $0) }
            if attempts.contains(where: { $0.value == nil }) { incompleteTypes.append("\(type)") }
            return (["anyOf": .array(attempts.map(\.recorder.schema))], attempts.compactMap(\.value).first)
        }
        var (recorder, value) = attempts[0]
        for variant in ProbeSample.all.indices.dropFirst() where value == nil {
            (recorder, value) = SchemaRecorder.run(type, self, variant: variant)
        }
        if value == nil, recorder.hasUnreadFields { incompleteTypes.append("\(type)") }
        guard let codable = type as? any Codable.Type else { return (recorder.schema, value) }
        switch TypeProbe.shape(of: codable) {
        // Allow any value, because the type's custom decoder has no single JSON shape.
        case .unknown: return ([:], value)
        default: return (recorder.schema, value)
        }
    }

    private static func schema(ofConstants cases: [Any]) -> RawJSON? {
        let constants = cases.compactMap { value -> RawJSON? in
            guard let value = value as? any Encodable else { return nil }
            return (try? PayloadCoding.encode(value)).flatMap(RawJSON.init(bytes:))
        }
        guard !constants.isEmpty else { return nil }
        if constants.allSatisfy({ $0.string != nil }) {
            return ["type": "string", "enum": .array(constants)]
        }
        guard constants.allSatisfy({ Double($0.description) != nil }) else { return nil }
        let isWhole = constants.allSatisfy { $0.integer != nil }
        return ["type": .string(isWhole ? "integer" : "number"), "enum": .array(constants)]
    }

    /// Returns the cases of an enumeration without associated values, even if it is not `CaseIterable`.
    static func cases<Value>(of type: Value.Type) -> [Value]? {
        func listed<Listed: CaseIterable>(_: Listed.Type) -> [Value] {
            Listed.allCases.compactMap { $0 as? Value }
        }
        if let iterable = type as? any CaseIterable.Type { return listed(iterable) }
        return type is any RawRepresentable.Type || type is any CodingKey.Type ? EnumCases.all(of: type) : nil
    }

    private func builtInSchema(_ type: any Decodable.Type) -> (schema: RawJSON, value: Any)? {
        switch type {
        case let container as any SchemaContainer.Type: container.schema(self)
        case let integer as any FixedWidthInteger.Type: (["type": "integer"], integer.init(clamping: 0))
        case let number as any BinaryFloatingPoint.Type: (["type": "number"], number.init(1 as Double))
        case is Decimal.Type: (["type": "number"], Decimal(1))
        case is Bool.Type: (["type": "boolean"], false)
        case is String.Type: (["type": "string"], "")
        case is URL.Type: (["type": "string"], URL(filePath: "/"))
        case is Data.Type: (["type": "string", "description": "Base64"], Data())
        case is UUID.Type: (["type": "string", "format": "uuid"], UUID())
        case is Date.Type: (["type": "string", "format": "date-time"], Date(timeIntervalSince1970: 0))
        case is NoInput.Type: (.objectSchema([], required: []), NoInput())
        default: nil
        }
    }
}

/// An optional or a collection, whose schema follows from its element type.
private protocol SchemaContainer {
    static func schema(_ builder: SchemaBuilder) -> (schema: RawJSON, value: Any)
}

extension Optional: SchemaContainer where Wrapped: Decodable {
    fileprivate static func schema(_ builder: SchemaBuilder) -> (schema: RawJSON, value: Any) {
        (["anyOf": .array([builder.build(Wrapped.self).schema, ["type": "null"]])], Self.none as Any)
    }
}

extension Array: SchemaContainer where Element: Decodable {
    fileprivate static func schema(_ builder: SchemaBuilder) -> (schema: RawJSON, value: Any) {
        (["type": "array", "items": builder.build(Element.self).schema], Self())
    }
}

extension Set: SchemaContainer where Element: Decodable {
    fileprivate static func schema(_ builder: SchemaBuilder) -> (schema: RawJSON, value: Any) {
        ([Element].schema(builder).schema, Self())
    }
}

extension Dictionary: SchemaContainer where Key: Decodable, Value: Decodable {
    fileprivate static func schema(_ builder: SchemaBuilder) -> (schema: RawJSON, value: Any) {
        let value = builder.build(Value.self).schema
        if Key.self is any CodingKeyRepresentable.Type {
            return (["type": "object", "additionalProperties": value], Self())
        }
        let item: RawJSON = ["anyOf": .array([builder.build(Key.self).schema, value])]
        return (["type": "array", "description": "Alternating keys and values", "items": item], Self())
    }
}
