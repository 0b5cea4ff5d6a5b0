/// Encodes a single value, such as a raw-value enum. If the type requests a keyed or unkeyed container, this
/// sets `isDocument`, and the caller retries with `JSONEncoder`.
final class ScalarEncoder: Encoder, SingleValueEncodingContainer {
    private struct DocumentDetected: Error {}
    private enum NoKey: CodingKey {}

    let codingPath: [any CodingKey] = []
    let userInfo: [CodingUserInfoKey: Any] = [:]
    private(set) var value = SQLValue.null
    private(set) var isDocument = false
    /// For a wrapper such as an optional, the wrapped value if it was encoded as JSON.
    private(set) var document: (any Encodable)?

    func singleValueContainer() -> any SingleValueEncodingContainer { self }

    func container<Key: CodingKey>(keyedBy type: Key.Type) -> KeyedEncodingContainer<Key> {
        isDocument = true
        return KeyedEncodingContainer(Container(encoder: self))
    }

    func unkeyedContainer() -> any UnkeyedEncodingContainer {
        isDocument = true
        return Container<NoKey>(encoder: self)
    }

    func encodeNil() { value = .null }
    func encode<Value: Encodable>(_ value: Value) throws {
        (self.value, document) = try SQLValue.encode(value)
    }

    /// A container that throws on its first value, because the caller will use `JSONEncoder` instead.
    private struct Container<Key: CodingKey>: KeyedEncodingContainerProtocol, UnkeyedEncodingContainer {
        let encoder: ScalarEncoder
        var codingPath: [any CodingKey] { [] }
        var count: Int { 0 }

        func encodeNil(forKey key: Key) throws { throw DocumentDetected() }
        func encode<Value: Encodable>(_ value: Value, forKey key: Key) throws { throw DocumentDetected() }
        func nestedContainer<Other: CodingKey>(
            keyedBy type: Other.Type, forKey key: Key
        ) -> KeyedEncodingContainer<Other> { encoder.container(keyedBy: type) }
        func nestedUnkeyedContainer(forKey key: Key) -> any UnkeyedEncodingContainer { self }
        func superEncoder() -> any Encoder { encoder }
        func superEncoder(forKey key: Key) -> any Encoder { encoder }

        func encodeNil() throws { throw DocumentDetected() }
        func encode<Value: Encodable>(_ value: Value) throws { throw DocumentDetected() }
        func nestedContainer<Other: CodingKey>(
            keyedBy type: Other.Type
        ) -> KeyedEncodingContainer<Other> { encoder.container(keyedBy: type) }
        func nestedUnkeyedContainer() -> any UnkeyedEncodingContainer { self }
    }
}
