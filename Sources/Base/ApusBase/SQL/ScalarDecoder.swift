/// Decodes one column as a single value. If the type requests a keyed or unkeyed container, this sets
/// `isDocument`, and the caller retries with `JSONDecoder`.
final class ScalarDecoder: Decoder, SingleValueDecodingContainer {
    let codingPath: [any CodingKey]
    let userInfo: [CodingUserInfoKey: Any] = [:]
    private let value: SQLValue
    private(set) var isDocument = false

    init(_ value: SQLValue, path: [any CodingKey]) {
        self.value = value
        codingPath = path
    }

    func singleValueContainer() -> any SingleValueDecodingContainer { self }

    func container<Key: CodingKey>(keyedBy type: Key.Type) throws -> KeyedDecodingContainer<Key> {
        isDocument = true
        throw value.mismatchError([String: Any].self, codingPath)
    }

    func unkeyedContainer() throws -> any UnkeyedDecodingContainer {
        isDocument = true
        throw value.mismatchError([Any].self, codingPath)
    }

    func decodeNil() -> Bool { value == .null }
    func decode<Value: Decodable>(_ type: Value.Type) throws -> Value {
        try value.decode(type, path: codingPath)
    }
}
