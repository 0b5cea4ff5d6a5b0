import ApusBase

/// A JSON document in the client protocol. Nodes and clients use the same type to encode and decode it.
///
/// New properties must be optional, because nodes of earlier releases do not send them.
package protocol WireDocument: Codable, Hashable, Sendable {
    init()
}

extension WireDocument {
    /// Creates a document, and passes it to `fill` to set its members.
    package init(with fill: (inout Self) throws -> Void) rethrows {
        self.init()
        try fill(&self)
    }
}

/// An ad hoc JSON object, for output that has no `WireDocument` type. Members keep their order, and `nil`
/// members are omitted.
package struct JSONMembers: Encodable, ExpressibleByDictionaryLiteral {
    private var pairs: [(String, (any Encodable)?)]

    package init(pairs: [(String, (any Encodable)?)]) { self.pairs = pairs }
    package init(dictionaryLiteral pairs: (String, (any Encodable)?)...) { self.pairs = pairs }

    package static func + (first: Self, second: Self) -> Self { Self(pairs: first.pairs + second.pairs) }

    package func encode(to encoder: any Encoder) {
        guard let encoder = encoder as? DocumentEncoder else { return }
        encoder.open("{", "}")
        for case (let name, let value?) in pairs { encoder.beginValue(name).write(value) }
    }
}

extension Payload {
    /// Wraps valid JSON so that `Payload(encoding:depth:)` embeds it without re-encoding it.
    package struct Verbatim: Encodable {
        fileprivate let bytes: [UInt8]
        package func encode(to encoder: any Encoder) { (encoder as? DocumentEncoder)?.bytes += bytes }
    }

    package var verbatim: Verbatim { Verbatim(bytes: bytes) }

    /// Encodes a document, with its members in the order of their declaration.
    /// - Parameter depth: The number of containers that will enclose the value in a larger document.
    package init<Value: Encodable>(encoding value: Value, depth: Int = 0) {
        let encoder = DocumentEncoder(depth: depth)
        if Value.self == ActorDocument.self, let actor = value as? ActorDocument {
            encoder.writeActor(actor)
        } else {
            encoder.write(value)
        }
        self.init(encoder.bytes)
    }

    package static func object(_ members: JSONMembers) -> Payload { Payload(encoding: members) }
}

extension ActorAddress {
    package var members: JSONMembers { ["kind": kind.name, "key": key.parts] }
}

extension JSONValue {
    /// Encodes `members` in order as a JSON object, to be nested one level deep in a document.
    package static func ordered(_ members: JSONMembers) -> Self {
        .encoded(Payload(encoding: members, depth: 1).bytes)
    }
}

/// A single-pass JSON encoder for documents. Unlike `JSONEncoder`, it embeds already encoded JSON without
/// decoding it. Encoded types must not throw or request nested containers. Structs with a synthesized
/// `Encodable` conformance meet this requirement.
final class DocumentEncoder: Encoder, SingleValueEncodingContainer {
    var bytes: [UInt8] = []
    private var closingBrackets: [UInt8] = []
    private let outerDepth: Int
    let codingPath: [any CodingKey] = []
    let userInfo: [CodingUserInfoKey: Any] = [:]

    /// Creates an encoder for a value at nesting level `depth`. Two more levels are reserved for the frame or
    /// list that encloses the document.
    init(depth: Int) { outerDepth = depth + 2 }

    func write<Value: Encodable>(_ value: Value) {
        let depth = closingBrackets.count
        if Value.self == String.self, let text = value as? String {
            encode(text)
        } else if Value.self == Instant.self, let text = (value as? Instant)?.text {
            encode(text)
        } else if Value.self == JSONValue.self, case .encoded(let json)? = value as? JSONValue {
            // Embed invalid or too deeply nested JSON as a string, so that the document stays decodable.
            let isReadable = Payload(json).validationError(atDepth: outerDepth + depth) == nil
            bytes += isReadable ? json : Payload(textOf: Payload(json)).bytes
        } else if Value.self == [String: Int].self, let counts = value as? [String: Int] {
            open("{", "}")
            for (name, count) in counts.sorted(by: { $0.key < $1.key }) { beginValue(name).write(count) }
        } else {
            try? value.encode(to: self)
        }
        while closingBrackets.count > depth { close() }
    }

    func open(_ opening: Unicode.Scalar, _ closing: Unicode.Scalar) {
        bytes.append(UInt8(ascii: opening))
        closingBrackets.append(UInt8(ascii: closing))
    }

    func close() { bytes.append(closingBrackets.removeLast()) }

    /// Starts the next array element or object member by writing a comma, if needed, and the member's name.
    func beginValue(_ name: String? = nil) -> DocumentEncoder {
        if bytes.last != UInt8(ascii: "{"), bytes.last != UInt8(ascii: "[") {
            bytes.append(UInt8(ascii: ","))
        }
        guard let name else { return self }
        encode(name)
        bytes.append(UInt8(ascii: ":"))
        return self
    }

    func encodeNil() { bytes += Payload.null.bytes }
    func encode(_ value: String) { JSONWriter.append(string: value, to: &bytes) }
    func encode(_ value: Bool) { bytes += value.description.utf8 }
    func encode(_ value: Float) { encode(Double(value)) }
    func encode(_ value: Double) { bytes += (Int(exactly: value)?.description ?? value.description).utf8 }
    func encode<Value: Encodable & BinaryInteger>(_ value: Value) { bytes += value.description.utf8 }
    func encode<Value: Encodable>(_ value: Value) { write(value) }
    func singleValueContainer() -> any SingleValueEncodingContainer { self }

    func container<Key>(keyedBy type: Key.Type) -> KeyedEncodingContainer<Key> {
        open("{", "}")
        return KeyedEncodingContainer(Container<Key>(encoder: self))
    }

    func unkeyedContainer() -> any UnkeyedEncodingContainer {
        open("[", "]")
        return Container<NoKey>(encoder: self)
    }

    private enum NoKey: CodingKey {}

    private struct Container<Key: CodingKey>: KeyedEncodingContainerProtocol, UnkeyedEncodingContainer {
        typealias Keyed = KeyedEncodingContainer

        let encoder: DocumentEncoder
        let codingPath: [any CodingKey] = []
        let count: Int = 0

        func encode<Value: Encodable>(_ value: Value) { encoder.beginValue().write(value) }
        func encode<Value: Encodable>(_ value: Value, forKey key: Key) { beginMember(key).write(value) }
        func encodeNil() { encoder.beginValue().encodeNil() }
        func encodeNil(forKey key: Key) { beginMember(key).encodeNil() }
        func superEncoder() -> any Encoder { encoder.beginValue() }
        func superEncoder(forKey key: Key) -> any Encoder { beginMember(key) }
        func nestedUnkeyedContainer() -> any UnkeyedEncodingContainer {
            encoder.beginValue().unkeyedContainer()
        }
        func nestedUnkeyedContainer(forKey key: Key) -> any UnkeyedEncodingContainer {
            beginMember(key).unkeyedContainer()
        }
        func nestedContainer<K>(keyedBy type: K.Type) -> Keyed<K> {
            encoder.beginValue().container(keyedBy: type)
        }
        func nestedContainer<K>(keyedBy type: K.Type, forKey key: Key) -> Keyed<K> {
            beginMember(key).container(keyedBy: type)
        }
        private func beginMember(_ key: Key) -> DocumentEncoder { encoder.beginValue(key.stringValue) }
    }
}
