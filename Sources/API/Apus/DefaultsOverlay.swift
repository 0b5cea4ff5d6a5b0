import ApusProtocol

#if canImport(FoundationEssentials)
import FoundationEssentials
#else
import Foundation
#endif

/// Decodes a stored value, filling in missing fields from their default values.
///
/// A synthesized `init(from:)` requires every non-optional field, even if it has a default. When a field is
/// missing, `PayloadCoding` retries with this wrapper, whose containers forward to the real ones. They take a
/// missing field from `Defaulted.init()` of its own type, or else from the default of an enclosing value. If
/// neither has it, decoding fails as before.
struct DefaultsOverlay<Value: Decodable>: Decodable {
    let value: Value

    init(from decoder: any Decoder) throws {
        value = try Overlay.decode(Value.self, from: decoder, inherited: [], trace: nil)
    }
}

/// Decodes a value only to record the members that it reads.
struct TracedDecoding<Value: Decodable>: Decodable {
    let trace: DecodingTrace = DecodingTrace()

    init(from decoder: any Decoder) {
        // Ignore errors: the members that were not reached count as unread, and are therefore preserved.
        _ = try? Overlay.decode(Value.self, from: decoder, inherited: [], trace: trace)
    }
}

private enum Overlay {
    static func decode<Value: Decodable>(
        _ type: Value.Type, from stored: any Decoder, inherited: [Defaults], trace: DecodingTrace?
    ) throws -> Value {
        // Dictionaries inherit no defaults, because an absent entry is not a missing field.
        let inherited = type is any AnyDictionary.Type ? [] : inherited
        let own = (type as? any Defaulted.Type).flatMap { Defaults(of: $0.init()) }
        let defaults = (own.map { [$0] } ?? []) + inherited
        let value = try Value(from: OverlayDecoder(stored: stored, defaults: defaults, trace: trace))
        if let trace {
            if type is any AnyDictionary.Type { trace.isDictionary = true }
            if let set = value as? any AnySet { trace.hasMergedElements = set.count < trace.children.count }
        }
        return value
    }

    /// Whether the type must go straight to the real decoder, either because the decoder handles it specially
    /// or because its `init(from:)` would recurse forever.
    static func isPlain(_ type: any Decodable.Type) -> Bool {
        plain.contains(ObjectIdentifier(type))
    }

    private static let plain: Set<ObjectIdentifier> = {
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

private protocol AnyDictionary {}
extension Dictionary: AnyDictionary {}

private protocol AnySet { var count: Int { get } }
extension Set: AnySet {}

/// Adds the coding path to Foundation's error for an out-of-range number, which lacks one.
private func withCodingPath<Value: Decodable>(
    _ type: Value.Type, _ path: @autoclosure () -> [any CodingKey], _ decode: () throws -> Value
) throws -> Value {
    do { return try decode() } catch let error as DecodingError { throw error } catch {
        throw DecodingError.typeMismatch(type, .init(codingPath: path(), debugDescription: "\(error)"))
    }
}

private struct OverlayDecoder: Decoder {
    let stored: any Decoder
    /// The default values to search for a missing field, from the innermost type outward.
    let defaults: [Defaults]
    let trace: DecodingTrace?

    var codingPath: [any CodingKey] { stored.codingPath }
    var userInfo: [CodingUserInfoKey: Any] { stored.userInfo }

    func container<Key: CodingKey>(keyedBy type: Key.Type) throws -> KeyedDecodingContainer<Key> {
        KeyedDecodingContainer(
            OverlayFields(stored: try stored.container(keyedBy: type), defaults: defaults, trace: trace))
    }

    func unkeyedContainer() throws -> any UnkeyedDecodingContainer {
        OverlayElements(stored: try stored.unkeyedContainer(), trace: trace)
    }

    func singleValueContainer() throws -> any SingleValueDecodingContainer {
        OverlayValue(decoder: self, stored: try stored.singleValueContainer())
    }
}

// Each container's generic `decode` also satisfies the type-specific protocol requirements.

private struct OverlayFields<Key: CodingKey>: KeyedDecodingContainerProtocol {
    let stored: KeyedDecodingContainer<Key>
    let defaults: [Defaults]
    let trace: DecodingTrace?

    var codingPath: [any CodingKey] { stored.codingPath }
    var allKeys: [Key] { stored.allKeys }
    func contains(_ key: Key) -> Bool { stored.contains(key) }
    func decodeNil(forKey key: Key) throws -> Bool { try stored.decodeNil(forKey: key) }

    func decode<Value: Decodable>(_ type: Value.Type, forKey key: Key) throws -> Value {
        let trace = trace?.read(key.stringValue)
        guard stored.contains(key) else {
            guard let standard = defaults.lazy.compactMap({ $0[key] }).first else {
                return try stored.decode(type, forKey: key)
            }
            return try PayloadCoding.decode(type, from: standard)
        }
        guard !Overlay.isPlain(type) else {
            return try withCodingPath(type, codingPath + [key]) { try stored.decode(type, forKey: key) }
        }
        let inner = defaults.compactMap { $0[key].flatMap { Defaults(json: $0) } }
        return try Overlay.decode(
            type, from: try stored.superDecoder(forKey: key), inherited: inner, trace: trace)
    }

    // Manually nested containers and enum cases have no defaults of their own.

    func nestedContainer<Nested: CodingKey>(
        keyedBy type: Nested.Type, forKey key: Key
    ) throws -> KeyedDecodingContainer<Nested> {
        let nested = try stored.nestedContainer(keyedBy: type, forKey: key)
        return KeyedDecodingContainer(
            OverlayFields<Nested>(stored: nested, defaults: [], trace: trace?.read(key.stringValue)))
    }

    func nestedUnkeyedContainer(forKey key: Key) throws -> any UnkeyedDecodingContainer {
        OverlayElements(
            stored: try stored.nestedUnkeyedContainer(forKey: key), trace: trace?.read(key.stringValue))
    }

    func superDecoder() throws -> any Decoder {
        OverlayDecoder(stored: try stored.superDecoder(), defaults: [], trace: trace?.read("super"))
    }

    func superDecoder(forKey key: Key) throws -> any Decoder {
        OverlayDecoder(
            stored: try stored.superDecoder(forKey: key), defaults: [], trace: trace?.read(key.stringValue))
    }
}

private struct IndexKey: CodingKey {
    var intValue: Int?
    var stringValue: String { "[\(intValue ?? 0)]" }
    init(intValue: Int) { self.intValue = intValue }
    init?(stringValue: String) { nil }
}

private struct OverlayElements: UnkeyedDecodingContainer {
    var stored: any UnkeyedDecodingContainer
    let trace: DecodingTrace?

    /// The trace of the element that `stored` has just returned.
    private var lastTrace: DecodingTrace? { trace?.read(String(currentIndex - 1)) }

    var codingPath: [any CodingKey] { stored.codingPath }
    var count: Int? { stored.count }
    var isAtEnd: Bool { stored.isAtEnd }
    var currentIndex: Int { stored.currentIndex }
    mutating func decodeNil() throws -> Bool { try stored.decodeNil() }

    mutating func decode<Value: Decodable>(_ type: Value.Type) throws -> Value {
        guard !Overlay.isPlain(type) else {
            let place = IndexKey(intValue: currentIndex)
            return try withCodingPath(type, codingPath + [place]) { try stored.decode(type) }
        }
        return try Overlay.decode(type, from: try stored.superDecoder(), inherited: [], trace: lastTrace)
    }

    mutating func nestedContainer<Nested: CodingKey>(
        keyedBy type: Nested.Type
    ) throws -> KeyedDecodingContainer<Nested> {
        let nested = try stored.nestedContainer(keyedBy: type)
        return KeyedDecodingContainer(OverlayFields<Nested>(stored: nested, defaults: [], trace: lastTrace))
    }

    mutating func nestedUnkeyedContainer() throws -> any UnkeyedDecodingContainer {
        OverlayElements(stored: try stored.nestedUnkeyedContainer(), trace: lastTrace)
    }

    mutating func superDecoder() throws -> any Decoder {
        OverlayDecoder(stored: try stored.superDecoder(), defaults: [], trace: lastTrace)
    }
}

private struct OverlayValue: SingleValueDecodingContainer {
    let decoder: OverlayDecoder
    let stored: any SingleValueDecodingContainer

    var codingPath: [any CodingKey] { stored.codingPath }
    func decodeNil() -> Bool { stored.decodeNil() }

    func decode<Value: Decodable>(_ type: Value.Type) throws -> Value {
        guard !Overlay.isPlain(type) else {
            return try withCodingPath(type, codingPath) { try stored.decode(type) }
        }
        return try Overlay.decode(
            type, from: decoder.stored, inherited: decoder.defaults, trace: decoder.trace)
    }
}
