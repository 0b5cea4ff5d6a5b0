/// Records the decoding calls that one type makes while `TypeProbe` probes it.
final class ShapeRecorder {
    let probe: TypeProbe
    let sample: ProbeSample
    private var recordedShape: TypeShape?
    private var fields: [TypeShape.Field]?
    /// Whether the type received a sample string or integer.
    private(set) var usedSample = false
    /// Whether decoding was incomplete, so the type may have more fields.
    private var isIncomplete = false
    /// A shape that the decoder rejects on purpose, to reveal whether the type falls back to another shape.
    private let rejectedShape: TypeShape?
    /// When probing an enum with associated values, the index of the case that the decoder pretends to
    /// contain.
    var caseIndex: Int?
    /// The last nested container, which holds the associated values of the case at `caseIndex`.
    fileprivate(set) var nested: (key: String, recorder: ShapeRecorder)?
    private var decodeCallCount = 0
    /// The maximum number of decode calls, which stops types that would decode elements forever.
    private static let decodeCallsMax = 1_000

    init(_ probe: TypeProbe, _ sample: ProbeSample, rejecting rejectedShape: TypeShape? = nil) {
        (self.probe, self.sample, self.rejectedShape) = (probe, sample, rejectedShape)
    }

    /// The recorded shape, or `unknown` if the type requested conflicting shapes.
    var shape: TypeShape {
        if let fields { return recordedShape == nil ? .object(fields, isWhole: !isIncomplete) : .unknown }
        return recordedShape ?? .unknown
    }

    func record(_ shape: TypeShape) {
        recordedShape = recordedShape == nil || recordedShape == shape ? shape : .unknown
    }

    func recordObject() { if fields == nil { fields = [] } }

    func record(_ name: String, _ shape: TypeShape, isOptional: Bool) {
        recordObject()
        guard let index = fields?.firstIndex(where: { $0.name == name }), let field = fields?[index] else {
            fields?.append(TypeShape.Field(name: name, shape: shape, isOptional: isOptional))
            return
        }
        // Replace the `unknown` shape that an earlier presence check recorded. Two different known shapes
        // conflict, which also gives `unknown`.
        fields?[index].shape = field.shape == .unknown || field.shape == shape ? shape : .unknown
    }

    /// Probes a nested type, passes its shape to `record`, and returns a sample value of that type.
    func value<Value: Decodable>(_ type: Value.Type, record: (TypeShape) -> Void) throws -> Value {
        decodeCallCount += 1
        let finding = probe.inferShape(of: type)
        guard decodeCallCount <= Self.decodeCallsMax, finding.shape != rejectedShape else { throw NoValue() }
        record(finding.shape)
        if let value = sampleValue(type) ?? finding.value { return value }
        isIncomplete = true
        throw NoValue()
    }

    private func sampleValue<Value>(_ type: Value.Type) -> Value? {
        if type == String.self {
            usedSample = true
            return sample.text as? Value
        }
        guard let number = type as? any FixedWidthInteger.Type else { return nil }
        usedSample = true
        return number.init(clamping: sample.number) as? Value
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
        recorder.markIncomplete()
        guard let index = recorder.caseIndex, let keys = EnumCases.all(of: Key.self) else { return [] }
        return Array(keys.dropFirst(index).prefix(1))
    }

    init(decoder: ProbingDecoder) { self.decoder = decoder }

    func contains(_ key: Key) -> Bool {
        recorder.record(key.stringValue, .unknown, isOptional: true)
        return true
    }

    func decodeNil(forKey key: Key) -> Bool {
        recorder.record(key.stringValue, .unknown, isOptional: true)
        return false
    }

    func decode<Value: Decodable>(_ type: Value.Type, forKey key: Key) throws -> Value {
        try recorder.value(type) { recorder.record(key.stringValue, $0, isOptional: false) }
    }

    func decodeIfPresent<Value: Decodable>(_ type: Value.Type, forKey key: Key) -> Value? {
        recorder.record(key.stringValue, recorder.probe.inferShape(of: type).shape, isOptional: true)
        return nil
    }

    private func fieldDecoder(_ key: Key) -> ProbingDecoder {
        recorder.record(key.stringValue, .unknown, isOptional: false)
        let inner = decoder.nestedDecoder
        recorder.nested = (key.stringValue, inner.recorder)
        return inner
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
