import Apus
import ApusBase

/// A decoder that supplies sample values, and records the calls of one `init(from:)` as a JSON Schema.
final class SchemaRecorder: Decoder, SingleValueDecodingContainer, UnkeyedDecodingContainer {
    private struct NoSample: Error {}

    private let builder: SchemaBuilder
    /// Selects which enum case or `ProbeSample` this decoder supplies.
    private let variant: Int
    private let example: RawJSON?
    private var descriptions: [String: String] = [:]
    private var isEnumeration: Bool = false
    private var isOpen: Bool = false
    private var singleValueSchema: RawJSON?
    private var fields: [(name: String, recorder: SchemaRecorder, isOptional: Bool)] = []
    /// The number of coding keys, if the type has asked for a keyed container.
    private var keyCount: Int?

    private init(_ builder: SchemaBuilder, variant: Int, example: RawJSON?) {
        (self.builder, self.variant, self.example) = (builder, variant, example)
    }

    static func run<Value: Decodable>(
        _ type: Value.Type, _ builder: SchemaBuilder, variant: Int
    ) -> (recorder: SchemaRecorder, value: Value?) {
        let described = type as? any SchemaDescribed.Type
        let recorder = SchemaRecorder(builder, variant: variant, example: described?.schemaExample)
        recorder.descriptions = described?.fieldDescriptions ?? [:]
        let value = try? Value(from: recorder)
        if let value, recorder.isEnumeration, Mirror(reflecting: value).displayStyle != .enum {
            (recorder.isEnumeration, recorder.isOpen) = (false, true)
        }
        return (recorder, value)
    }

    /// The number of cases if the type is an enum with associated values, and otherwise nil.
    var caseCount: Int? { isEnumeration ? keyCount : nil }

    var hasUnreadFields: Bool { fields.count < keyCount ?? 0 }

    var schema: RawJSON {
        if let singleValueSchema { return singleValueSchema }
        let properties = fields.map { field -> (name: String, value: RawJSON?) in
            (
                field.name,
                field.recorder.schema.merging(["description": descriptions[field.name].map(RawJSON.string)])
            )
        }
        return .objectSchema(
            properties, required: fields.filter { !$0.isOptional }.map(\.name), isOpen: isOpen)
    }

    private func field(_ key: some CodingKey, isOptional: Bool = false) -> SchemaRecorder {
        if let known = fields.first(where: { $0.name == key.stringValue }) { return known.recorder }
        let recorder = SchemaRecorder(builder, variant: variant, example: example?[key.stringValue])
        fields.append((key.stringValue, recorder, isOptional))
        return recorder
    }

    // MARK: Decoder

    var codingPath: [any CodingKey] { [] }
    var userInfo: [CodingUserInfoKey: Any] { [:] }
    var count: Int? { 0 }
    var isAtEnd: Bool { true }
    var currentIndex: Int { 0 }

    func container<Key>(keyedBy type: Key.Type) -> KeyedDecodingContainer<Key> {
        keyCount = SchemaBuilder.cases(of: type)?.count
        return KeyedDecodingContainer(Fields<Key>(recorder: self))
    }

    func unkeyedContainer() -> any UnkeyedDecodingContainer {
        singleValueSchema = ["type": "array", "items": .object([])]
        return SchemaRecorder(builder, variant: variant, example: nil)
    }

    func singleValueContainer() -> any SingleValueDecodingContainer { self }
    func nestedContainer<Key>(keyedBy type: Key.Type) -> KeyedDecodingContainer<Key> {
        container(keyedBy: type)
    }
    func nestedUnkeyedContainer() -> any UnkeyedDecodingContainer { self }
    func superDecoder() -> any Decoder { self }
    func decodeNil() -> Bool { false }

    func decode<Value: Decodable>(_ type: Value.Type) throws -> Value {
        builder.remainingCalls -= 1
        guard builder.remainingCalls > 0 else { throw NoSample() }
        let (built, sample) = (builder.build(type), ProbeSample.all[variant % ProbeSample.all.count])
        singleValueSchema = built.schema
        if let example, let value = try? PayloadCoding.decode(type, from: example.bytes) { return value }
        if type == String.self, let text = sample.text as? Value { return text }
        if let integer = type as? any FixedWidthInteger.Type,
            let number = integer.init(clamping: sample.number) as? Value
        {
            return number
        }
        guard let value = built.value else { throw NoSample() }
        return value
    }

    private struct Fields<Key: CodingKey>: KeyedDecodingContainerProtocol {
        let recorder: SchemaRecorder

        var codingPath: [any CodingKey] { [] }

        var allKeys: [Key] {
            let keys = SchemaBuilder.cases(of: Key.self) ?? []
            (recorder.isEnumeration, recorder.isOpen) = (!keys.isEmpty, keys.isEmpty)
            return Array(keys.dropFirst(recorder.variant).prefix(1))
        }

        func contains(_ key: Key) -> Bool { !decodeNil(forKey: key) }
        func decodeNil(forKey key: Key) -> Bool { recorder.field(key, isOptional: true).decodeNil() }
        func decode<Value: Decodable>(_ type: Value.Type, forKey key: Key) throws -> Value {
            try recorder.field(key).decode(type)
        }

        func decodeIfPresent<Value: Decodable>(_ type: Value.Type, forKey key: Key) -> Value? {
            try? recorder.field(key, isOptional: true).decode(type)
        }

        func nestedContainer<Nested>(
            keyedBy type: Nested.Type, forKey key: Key
        ) -> KeyedDecodingContainer<Nested> {
            recorder.field(key).container(keyedBy: type)
        }

        func nestedUnkeyedContainer(forKey key: Key) -> any UnkeyedDecodingContainer {
            recorder.field(key).unkeyedContainer()
        }

        func superDecoder(forKey key: Key) -> any Decoder { recorder.field(key) }

        func superDecoder() -> any Decoder {
            recorder.isOpen = true
            return SchemaRecorder(recorder.builder, variant: recorder.variant, example: nil)
        }
    }
}
