/// Encodes a single value, such as a raw-value enum. If the type requests a keyed or unkeyed container, this
/// sets `isDocument`, and the caller retries with `JSONEncoder`.
final class ScalarEncoder: Encoder, SingleValueEncodingContainer {
    private struct DocumentDetected: Error {}

    let codingPath: [any CodingKey] = []
    let userInfo: [CodingUserInfoKey: Any] = [:]
    private(set) var value = SQLValue.null
    private(set) var isDocument = false
    /// For a wrapper such as an optional, the wrapped value if it was encoded as JSON.
    private(set) var document: (any Encodable)?

    func singleValueContainer() -> any SingleValueEncodingContainer { self }

    func container<Key: CodingKey>(keyedBy type: Key.Type) -> KeyedEncodingContainer<Key> {
        isDocument = true
        return KeyedEncodingContainer(Fields(encoder: self))
    }

    func unkeyedContainer() -> any UnkeyedEncodingContainer {
        isDocument = true
        return Elements(encoder: self)
    }

    func encodeNil() { value = .null }
    func encode<Value: Encodable>(_ value: Value) throws {
        (self.value, document) = try SQLValue.encode(value)
    }

    /// A keyed container that throws on the first field, because the caller will use `JSONEncoder` instead.
    private struct Fields<Key: CodingKey>: KeyedEncodingContainerProtocol {
        let encoder: ScalarEncoder
        var codingPath: [any CodingKey] { [] }

        func encodeNil(forKey key: Key) throws { throw DocumentDetected() }
        func encode<Value: Encodable>(_ value: Value, forKey key: Key) throws { throw DocumentDetected() }
        func nestedContainer<Other: CodingKey>(
            keyedBy type: Other.Type, forKey key: Key
        ) -> KeyedEncodingContainer<Other> { encoder.container(keyedBy: type) }
        func nestedUnkeyedContainer(forKey key: Key) -> any UnkeyedEncodingContainer {
            encoder.unkeyedContainer()
        }
        func superEncoder() -> any Encoder { encoder }
        func superEncoder(forKey key: Key) -> any Encoder { encoder }
    }

    /// An unkeyed container that throws on the first element, because the caller will use `JSONEncoder`
    /// instead.
    private struct Elements: UnkeyedEncodingContainer {
        let encoder: ScalarEncoder
        var codingPath: [any CodingKey] { [] }
        var count: Int { 0 }

        func encodeNil() throws { throw DocumentDetected() }
        func encode<Value: Encodable>(_ value: Value) throws { throw DocumentDetected() }
        func nestedContainer<Other: CodingKey>(
            keyedBy type: Other.Type
        ) -> KeyedEncodingContainer<Other> { encoder.container(keyedBy: type) }
        func nestedUnkeyedContainer() -> any UnkeyedEncodingContainer { self }
        func superEncoder() -> any Encoder { encoder }
    }
}
