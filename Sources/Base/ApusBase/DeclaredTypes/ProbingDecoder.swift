import Foundation

/// Records the decoding calls that one type makes while `TypeProbe` probes it.
final class ShapeRecorder {
    /// A member of the object. A nested container has its own recorder.
    private typealias Member = (field: TypeShape.Field, nested: ShapeRecorder?)

    let probe: TypeProbe
    let sample: ProbeSample
    let hints: TypeHints?
    /// The position of this container within the probed type.
    private let path: [String]
    private var recordedShape: TypeShape?
    private var members: [Member]?
    /// The number of cases of the type's coding keys, if they are an enum.
    var keyCount: Int = 0
    /// Whether the type received a sample that differs between attempts.
    var usedSample: Bool = false
    /// Whether decoding was incomplete, so the type may have more fields.
    private var isIncomplete = false
    /// A shape that the decoder rejects on purpose, to reveal whether the type falls back to another shape.
    private let rejectedShape: TypeShape?
    /// When probing an enum with associated values, the index of the case that the decoder pretends to
    /// contain.
    var caseIndex: Int?
    /// Whether the type has asked which members exist, as an enum does.
    var hasListedKeys: Bool = false
    private var decodeCallCount = 0
    /// The maximum number of decode calls, which stops types that would decode elements forever.
    private static let decodeCallsMax = 1_000

    init(
        _ probe: TypeProbe, _ sample: ProbeSample, _ hints: TypeHints? = nil, at path: [String] = [],
        rejecting rejectedShape: TypeShape? = nil
    ) {
        self.probe = probe
        self.sample = sample
        self.hints = hints
        self.path = path
        self.rejectedShape = rejectedShape
    }

    var fields: [TypeShape.Field] {
        (members ?? []).map { field, nested in
            let shape = nested.map { probe.finished($0.shape) } ?? field.shape
            let text = path.isEmpty ? hints?.descriptions[field.name] : nil
            return .init(
                name: field.name, shape: text.map { .described(shape, $0) } ?? shape,
                isOptional: field.isOptional)
        }
    }

    /// The recorded shape, or `unknown` if the type requested conflicting shapes.
    var shape: TypeShape {
        guard members != nil else { return recordedShape ?? .unknown }
        return recordedShape == nil ? .object(fields, isWhole: !isIncomplete && !hasListedKeys) : .unknown
    }

    func record(_ shape: TypeShape) {
        recordedShape = recordedShape == nil || recordedShape == shape ? shape : .unknown
    }

    func recordObject() { if members == nil { members = [] } }

    func record(_ name: String, _ shape: TypeShape, isOptional: Bool) {
        recordObject()
        guard let index = members?.firstIndex(where: { $0.field.name == name }),
            let field = members?[index].field
        else {
            members?.append((TypeShape.Field(name: name, shape: shape, isOptional: isOptional), nil))
            return
        }
        // Replace the `unknown` shape that an earlier presence check recorded. Two different known shapes
        // conflict, which also gives `unknown`.
        members?[index].field.shape = field.shape == .unknown || field.shape == shape ? shape : .unknown
    }

    /// Returns the recorder of a nested container.
    func nestedRecorder(_ name: String) -> ShapeRecorder {
        record(name, .unknown, isOptional: false)
        let index = members?.firstIndex { $0.field.name == name } ?? 0
        let nested = members?[index].nested ?? ShapeRecorder(probe, sample, hints, at: path + [name])
        members?[index].nested = nested
        return nested
    }

    /// Probes a nested type, passes its shape to `record`, and returns a sample value of that type.
    /// - Parameter name: The member that has the type, or nil for a single value.
    func value<Value: Decodable>(
        _ type: Value.Type, name: String? = nil, record: (TypeShape) -> Void
    ) throws -> Value {
        decodeCallCount += 1
        let finding = probe.inferShape(of: type)
        guard decodeCallCount <= Self.decodeCallsMax, finding.shape != rejectedShape else { throw NoValue() }
        record(finding.shape)
        let example = hints?.example(path + (name.map { [$0] } ?? []), type).flatMap { $0 as? Value }
        guard let value = example ?? sampleValue(type) ?? finding.value else { throw NoValue() }
        return value
    }

    private func sampleValue<Value>(_ type: Value.Type) -> Value? {
        let value: Any? =
            switch type {
            case is String.Type: sample.text
            case let number as any FixedWidthInteger.Type: number.init(clamping: sample.number)
            case let number as any BinaryFloatingPoint.Type: number.init(sample.number)
            case is Decimal.Type: Decimal(sample.number)
            default: nil
            }
        guard let value else { return nil }
        usedSample = true
        return value as? Value
    }

    func markIncomplete() { isIncomplete = true }
}

/// Thrown when no sample value is available to continue decoding.
struct NoValue: Error {}

/// A decoder without input, which records each call and returns sample values.
struct ProbingDecoder: Decoder {
    let recorder: ShapeRecorder
    let depth: Int
    var codingPath: [any CodingKey] { [] }
    var userInfo: [CodingUserInfoKey: Any] { [:] }

    /// Limits recursion through nested decoders.
    private func checkDepth() throws { if depth > 32 { throw NoValue() } }

    /// A decoder for the next nesting level.
    var nestedDecoder: ProbingDecoder {
        ProbingDecoder(recorder: ShapeRecorder(recorder.probe, recorder.sample), depth: depth + 1)
    }

    func container<Key>(keyedBy type: Key.Type) throws -> KeyedDecodingContainer<Key> {
        try checkDepth()
        recorder.recordObject()
        recorder.keyCount = EnumCases.counts(of: type)?.empty ?? 0
        return KeyedDecodingContainer(ProbingFields<Key>(decoder: self))
    }

    func unkeyedContainer() throws -> any UnkeyedDecodingContainer {
        try checkDepth()
        recorder.record(.array(.unknown))
        return ProbingElements(decoder: nestedDecoder)
    }

    func singleValueContainer() throws -> any SingleValueDecodingContainer {
        try checkDepth()
        return ProbingValue(recorder: recorder)
    }
}

private struct ProbingFields<Key: CodingKey>: KeyedDecodingContainerProtocol {
    let decoder: ProbingDecoder
    private var recorder: ShapeRecorder { decoder.recorder }
    var codingPath: [any CodingKey] { [] }
    /// Returns the key at `caseIndex`, so that an enum's synthesized decoder selects that case. A type that
    /// inspects its keys may have fields that the probe never sees, so its shape is marked as incomplete.
    var allKeys: [Key] {
        recorder.hasListedKeys = true
        guard let index = recorder.caseIndex, let keys = EnumCases.all(of: Key.self) else { return [] }
        return Array(keys.dropFirst(index).prefix(1))
    }

    func contains(_ key: Key) -> Bool {
        recorder.record(key.stringValue, .unknown, isOptional: true)
        return true
    }

    func decodeNil(forKey key: Key) -> Bool {
        recorder.record(key.stringValue, .unknown, isOptional: true)
        return false
    }

    func decode<Value: Decodable>(_ type: Value.Type, forKey key: Key) throws -> Value {
        try value(type, key, isOptional: false)
    }

    /// Returns nil for the first sample, so that the probe also tries the type without its optional fields.
    func decodeIfPresent<Value: Decodable>(_ type: Value.Type, forKey key: Key) -> Value? {
        let value = try? value(type, key, isOptional: true)
        recorder.usedSample = true
        return recorder.sample.number == 0 ? nil : value
    }

    private func value<Value: Decodable>(_ type: Value.Type, _ key: Key, isOptional: Bool) throws -> Value {
        try recorder.value(type, name: key.stringValue) {
            recorder.record(key.stringValue, $0, isOptional: isOptional)
        }
    }

    private func fieldDecoder(_ key: Key) -> ProbingDecoder {
        ProbingDecoder(recorder: recorder.nestedRecorder(key.stringValue), depth: decoder.depth + 1)
    }

    func nestedContainer<Nested>(
        keyedBy type: Nested.Type, forKey key: Key
    ) throws -> KeyedDecodingContainer<Nested> { try fieldDecoder(key).container(keyedBy: type) }

    func nestedUnkeyedContainer(forKey key: Key) throws -> any UnkeyedDecodingContainer {
        try fieldDecoder(key).unkeyedContainer()
    }

    func superDecoder() -> any Decoder {
        recorder.markIncomplete()
        return decoder.nestedDecoder
    }

    func superDecoder(forKey key: Key) -> any Decoder { fieldDecoder(key) }
}

/// An unkeyed container that appears empty.
private struct ProbingElements: UnkeyedDecodingContainer {
    let decoder: ProbingDecoder
    var codingPath: [any CodingKey] { [] }
    var count: Int? { 0 }
    var isAtEnd: Bool { true }
    var currentIndex: Int { 0 }

    func decodeNil() -> Bool { false }

    func decode<Value: Decodable>(_ type: Value.Type) throws -> Value {
        try decoder.recorder.value(type) { _ in }
    }

    func nestedContainer<Nested>(keyedBy type: Nested.Type) throws -> KeyedDecodingContainer<Nested> {
        try decoder.nestedDecoder.container(keyedBy: type)
    }

    func nestedUnkeyedContainer() throws -> any UnkeyedDecodingContainer {
        try decoder.nestedDecoder.unkeyedContainer()
    }

    func superDecoder() -> any Decoder { decoder.nestedDecoder }
}

private struct ProbingValue: SingleValueDecodingContainer {
    let recorder: ShapeRecorder
    var codingPath: [any CodingKey] { [] }

    func decodeNil() -> Bool { false }

    func decode<Value: Decodable>(_ type: Value.Type) throws -> Value {
        try recorder.value(type, record: recorder.record)
    }
}
