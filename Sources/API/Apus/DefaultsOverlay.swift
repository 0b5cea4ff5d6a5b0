import ApusProtocol
import Foundation

/// Decodes a stored value, filling in missing fields from their default values.
///
/// A synthesized `init(from:)` requires every non-optional field, even if it has a default. When a field is
/// missing, `PayloadCoding` retries with this wrapper. The wrapper looks for the field in the
/// `Defaulted.init()` value of the type that declares it, and then in the default values of the enclosing
/// types. If none has the field, decoding throws the usual missing-key error.
struct DefaultsOverlay<Value: Decodable>: Decodable {
    let value: Value

    init(from decoder: any Decoder) throws {
        value = try OverlayDecoding.decode(Value.self, from: decoder, inherited: [], trace: nil)
    }
}

/// Runs `Value.init(from:)` to record which JSON members it reads.
struct TracedDecoding<Value: Decodable>: Decodable {
    let trace: DecodingTrace = DecodingTrace()

    init(from decoder: any Decoder) {
        // Ignore errors: the members that were not reached count as unread, and are therefore preserved.
        _ = try? OverlayDecoding.decode(Value.self, from: decoder, inherited: [], trace: trace)
    }
}

private enum OverlayDecoding {
    static func decode<Value: Decodable>(
        _ type: Value.Type, from stored: any Decoder, inherited: [Defaults], trace: DecodingTrace?
    ) throws -> Value {
        // Dictionaries inherit no defaults, because an absent entry is not a missing field.
        let inherited = type is any AnyDictionary.Type ? [] : inherited
        let own = (type as? any Defaulted.Type).flatMap { Defaults(of: $0.init()) }
        let defaults = (own.map { [$0] } ?? []) + inherited
        // An optional and its wrapped value share a trace, so the innermost type is recorded.
        trace?.type = ObjectIdentifier(type)
        trace?.form = type is any AnyDictionary.Type ? .dictionary : type is any AnySet.Type ? .set : .plain
        let value = try Value(from: OverlayDecoder(base: stored, defaults: defaults, trace: trace))
        trace?.value = value
        if let trace, let dictionary = value as? any AnyDictionary { trace.entryCount = dictionary.count }
        return value
    }

    /// Whether the type must go straight to the real decoder, either because the decoder handles it specially
    /// or because its `init(from:)` would recurse forever.
    static func bypassesOverlay(_ type: any Decodable.Type) -> Bool {
        bypassedTypes.contains(ObjectIdentifier(type))
    }

    private static let bypassedTypes: Set<ObjectIdentifier> = {
        let types: [any Decodable.Type] = [
            Bool.self, String.self, Double.self, Float.self, Int.self, Int8.self, Int16.self, Int32.self,
            Int64.self, Int128.self, UInt.self, UInt8.self, UInt16.self, UInt32.self, UInt64.self,
            UInt128.self, Date.self, Data.self, URL.self, Decimal.self,
        ]
        return Set(types.map { ObjectIdentifier($0) })
    }()
}

/// The fields of a default value, as JSON.
private struct Defaults {
    private let json: [UInt8]
    private let members: [String: JSONSlice]

    /// Parses a JSON object. Returns nil for any other value.
    init?(json: [UInt8]) {
        guard let members = try? JSONSlice.members(of: json.span) else { return nil }
        self.json = json
        self.members = members
    }

    init?(of value: some Encodable) {
        guard let json = try? PayloadCoding.encode(value) else { return nil }
        self.init(json: json)
    }

    subscript(key: any CodingKey) -> [UInt8]? { members[key.stringValue]?.payload(in: json.span).bytes }
}

private protocol AnyDictionary { var count: Int { get } }
extension Dictionary: AnyDictionary {}

private protocol AnySet {}
extension Set: AnySet {}

/// Decodes a value that bypasses the overlay, if necessary from a number's text. Adds the coding path to
/// Foundation's error for an out-of-range number, which lacks one.
private func decodeScalar<Value: Decodable>(
    _ type: Value.Type, _ path: @autoclosure () -> [any CodingKey], value: @autoclosure () throws -> Value,
    text: @autoclosure () throws -> String
) throws -> Value {
    do {
        let decoded = try value()
        NumberText.didRead(type, at: path)
        return decoded
    } catch let error as DecodingError {
        return try NumberText.recover(from: error, at: path, text: text)
    } catch {
        throw DecodingError.typeMismatch(type, .init(codingPath: path(), debugDescription: "\(error)"))
    }
}

private struct OverlayDecoder: Decoder {
    let base: any Decoder
    /// The default values to search for a missing field, from the innermost type outward.
    let defaults: [Defaults]
    let trace: DecodingTrace?

    var codingPath: [any CodingKey] { base.codingPath }
    var userInfo: [CodingUserInfoKey: Any] { base.userInfo }

    func container<Key: CodingKey>(keyedBy type: Key.Type) throws -> KeyedDecodingContainer<Key> {
        KeyedDecodingContainer(
            OverlayFields(base: try base.container(keyedBy: type), defaults: defaults, trace: trace))
    }

    func unkeyedContainer() throws -> any UnkeyedDecodingContainer {
        OverlayElements(base: try base.unkeyedContainer(), trace: trace)
    }

    func singleValueContainer() throws -> any SingleValueDecodingContainer {
        OverlayValue(decoder: self, base: try base.singleValueContainer())
    }
}

// Each container's generic `decode` also satisfies the type-specific protocol requirements.

private struct OverlayFields<Key: CodingKey>: KeyedDecodingContainerProtocol {
    let base: KeyedDecodingContainer<Key>
    let defaults: [Defaults]
    let trace: DecodingTrace?

    var codingPath: [any CodingKey] { base.codingPath }
    func decodeNil(forKey key: Key) throws -> Bool { try base.decodeNil(forKey: key) }

    var allKeys: [Key] {
        trace?.listsKeys = true
        return base.allKeys
    }

    func contains(_ key: Key) -> Bool {
        if base.contains(key) { return true }
        trace?.missingNames.insert(key.stringValue)
        return false
    }

    func decode<Value: Decodable>(_ type: Value.Type, forKey key: Key) throws -> Value {
        let trace = trace?.recordRead(key.stringValue)
        guard contains(key) else {
            guard let standard = defaults.lazy.compactMap({ $0[key] }).first else {
                return try base.decode(type, forKey: key)
            }
            return try PayloadCoding.decode(type, from: standard)
        }
        guard !OverlayDecoding.bypassesOverlay(type) else {
            return try decodeScalar(
                type, codingPath + [key], value: base.decode(type, forKey: key),
                text: base.decode(String.self, forKey: key))
        }
        let inner = defaults.compactMap { $0[key].flatMap { Defaults(json: $0) } }
        return try OverlayDecoding.decode(
            type, from: try base.superDecoder(forKey: key), inherited: inner, trace: trace)
    }

    // Nested containers get no defaults, because they have no type of their own to provide any.

    func nestedContainer<Nested: CodingKey>(
        keyedBy type: Nested.Type, forKey key: Key
    ) throws -> KeyedDecodingContainer<Nested> {
        let nested = try base.nestedContainer(keyedBy: type, forKey: key)
        return KeyedDecodingContainer(
            OverlayFields<Nested>(base: nested, defaults: [], trace: trace?.recordRead(key.stringValue)))
    }

    func nestedUnkeyedContainer(forKey key: Key) throws -> any UnkeyedDecodingContainer {
        OverlayElements(
            base: try base.nestedUnkeyedContainer(forKey: key), trace: trace?.recordRead(key.stringValue))
    }

    func superDecoder() throws -> any Decoder {
        OverlayDecoder(base: try base.superDecoder(), defaults: [], trace: trace?.recordRead("super"))
    }

    func superDecoder(forKey key: Key) throws -> any Decoder {
        OverlayDecoder(
            base: try base.superDecoder(forKey: key), defaults: [], trace: trace?.recordRead(key.stringValue))
    }
}

private struct IndexKey: CodingKey {
    var intValue: Int?
    var stringValue: String { "[\(intValue ?? 0)]" }
    init(intValue: Int) { self.intValue = intValue }
    init?(stringValue: String) { nil }
}

private struct OverlayElements: UnkeyedDecodingContainer {
    var base: any UnkeyedDecodingContainer
    let trace: DecodingTrace?

    /// The trace of the element that `base` most recently returned.
    private var lastTrace: DecodingTrace? { trace?.recordRead(String(currentIndex - 1)) }

    var codingPath: [any CodingKey] { base.codingPath }
    var count: Int? { base.count }
    var isAtEnd: Bool { base.isAtEnd }
    var currentIndex: Int { base.currentIndex }
    mutating func decodeNil() throws -> Bool { try base.decodeNil() }

    mutating func decode<Value: Decodable>(_ type: Value.Type) throws -> Value {
        // A failure must not consume the element, because a decoder may try another type for it.
        var advanced = self
        let value = try advanced.consume(type)
        self = advanced
        return value
    }

    private mutating func consume<Value: Decodable>(_ type: Value.Type) throws -> Value {
        guard !OverlayDecoding.bypassesOverlay(type) else {
            let place = IndexKey(intValue: currentIndex)
            let value = try decodeScalar(
                type, codingPath + [place], value: base.decode(type), text: base.decode(String.self))
            lastTrace?.value = value
            return value
        }
        return try OverlayDecoding.decode(
            type, from: try base.superDecoder(), inherited: [], trace: lastTrace)
    }

    mutating func nestedContainer<Nested: CodingKey>(
        keyedBy type: Nested.Type
    ) throws -> KeyedDecodingContainer<Nested> {
        let nested = try base.nestedContainer(keyedBy: type)
        return KeyedDecodingContainer(OverlayFields<Nested>(base: nested, defaults: [], trace: lastTrace))
    }

    mutating func nestedUnkeyedContainer() throws -> any UnkeyedDecodingContainer {
        OverlayElements(base: try base.nestedUnkeyedContainer(), trace: lastTrace)
    }

    mutating func superDecoder() throws -> any Decoder {
        OverlayDecoder(base: try base.superDecoder(), defaults: [], trace: lastTrace)
    }
}

private struct OverlayValue: SingleValueDecodingContainer {
    let decoder: OverlayDecoder
    let base: any SingleValueDecodingContainer

    var codingPath: [any CodingKey] { base.codingPath }
    func decodeNil() -> Bool { base.decodeNil() }

    func decode<Value: Decodable>(_ type: Value.Type) throws -> Value {
        guard !OverlayDecoding.bypassesOverlay(type) else {
            return try decodeScalar(
                type, codingPath, value: base.decode(type), text: base.decode(String.self))
        }
        return try OverlayDecoding.decode(
            type, from: decoder.base, inherited: decoder.defaults, trace: decoder.trace)
    }
}
