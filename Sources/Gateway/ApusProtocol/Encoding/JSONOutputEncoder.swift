/// The `Encoder` that writes one value into a `JSONOutput`.
struct JSONOutputEncoder: Encoder {
    let output: JSONOutput
    let position: JSONOutput.Position

    var userInfo: [CodingUserInfoKey: Any] { [:] }
    var codingPath: [any CodingKey] { output.path(to: position) }

    func container<Key: CodingKey>(keyedBy type: Key.Type) -> KeyedEncodingContainer<Key> {
        output.beginContainer(at: position, isObject: true)
        return KeyedEncodingContainer(Keyed(encoder: self))
    }

    func unkeyedContainer() -> any UnkeyedEncodingContainer {
        output.beginContainer(at: position, isObject: false)
        return Unkeyed(encoder: self, count: output.count(at: position))
    }

    func singleValueContainer() -> any SingleValueEncodingContainer { self }

    private func nextEncoder(_ key: String? = nil) -> JSONOutputEncoder {
        output.beginValue(in: position, key: key)
        return JSONOutputEncoder(output: output, position: output.position)
    }

    private func triggerFallback() -> any Encoder {
        output.fallBack()
        return self
    }

    private struct Keyed<Key: CodingKey>: KeyedEncodingContainerProtocol {
        let encoder: JSONOutputEncoder
        var codingPath: [any CodingKey] { encoder.codingPath }

        private func nextEncoder(_ key: Key) -> JSONOutputEncoder { encoder.nextEncoder(key.stringValue) }

        func encodeNil(forKey key: Key) { nextEncoder(key).encodeNil() }
        func encode(_ value: Bool, forKey key: Key) { nextEncoder(key).encode(value) }
        func encode(_ value: String, forKey key: Key) { nextEncoder(key).encode(value) }
        func encode(_ value: Int, forKey key: Key) { nextEncoder(key).encode(value) }
        func encode(_ value: Double, forKey key: Key) { nextEncoder(key).encode(value) }
        func encode(_ value: Int128, forKey key: Key) { nextEncoder(key).encode(value) }
        func encode(_ value: UInt128, forKey key: Key) { nextEncoder(key).encode(value) }
        func encode(_ value: some Encodable, forKey key: Key) throws { try nextEncoder(key).encode(value) }
        func nestedContainer<Nested>(
            keyedBy type: Nested.Type, forKey key: Key
        ) -> KeyedEncodingContainer<Nested> {
            nextEncoder(key).container(keyedBy: type)
        }
        func nestedUnkeyedContainer(forKey key: Key) -> any UnkeyedEncodingContainer {
            nextEncoder(key).unkeyedContainer()
        }
        func superEncoder() -> any Encoder { encoder.nextEncoder("super").triggerFallback() }
        func superEncoder(forKey key: Key) -> any Encoder { nextEncoder(key).triggerFallback() }
    }

    private struct Unkeyed: UnkeyedEncodingContainer {
        let encoder: JSONOutputEncoder
        var codingPath: [any CodingKey] { encoder.codingPath }
        var count: Int

        private mutating func nextEncoder() -> JSONOutputEncoder {
            count += 1
            return encoder.nextEncoder()
        }

        mutating func encodeNil() { nextEncoder().encodeNil() }
        mutating func encode(_ value: Int128) { nextEncoder().encode(value) }
        mutating func encode(_ value: UInt128) { nextEncoder().encode(value) }
        mutating func encode(_ value: some Encodable) throws { try nextEncoder().encode(value) }
        mutating func nestedContainer<Nested>(keyedBy type: Nested.Type) -> KeyedEncodingContainer<Nested> {
            nextEncoder().container(keyedBy: type)
        }
        mutating func nestedUnkeyedContainer() -> any UnkeyedEncodingContainer {
            nextEncoder().unkeyedContainer()
        }
        mutating func superEncoder() -> any Encoder { nextEncoder().triggerFallback() }
    }
}

extension JSONOutputEncoder: SingleValueEncodingContainer {
    /// Returns `output`. Sets `needsFallback` if a value has already been written at this position.
    private var checkedOutput: JSONOutput {
        if output.bytes.count != position.offset { output.fallBack() }
        return output
    }

    func encodeNil() { checkedOutput.write(plain: "null") }
    func encode(_ value: Bool) { checkedOutput.write(plain: value ? "true" : "false") }
    func encode(_ value: String) { checkedOutput.write(text: value) }
    func encode(_ value: Double) { checkedOutput.write(number: value) }
    func encode(_ value: Float) { checkedOutput.write(number: value) }
    func encode(_ value: Int) { checkedOutput.write(integer: value) }
    func encode(_ value: Int8) { checkedOutput.write(integer: value) }
    func encode(_ value: Int16) { checkedOutput.write(integer: value) }
    func encode(_ value: Int32) { checkedOutput.write(integer: value) }
    func encode(_ value: Int64) { checkedOutput.write(integer: value) }
    func encode(_ value: Int128) { checkedOutput.write(integer: value) }
    func encode(_ value: UInt) { checkedOutput.write(integer: value) }
    func encode(_ value: UInt8) { checkedOutput.write(integer: value) }
    func encode(_ value: UInt16) { checkedOutput.write(integer: value) }
    func encode(_ value: UInt32) { checkedOutput.write(integer: value) }
    func encode(_ value: UInt64) { checkedOutput.write(integer: value) }
    func encode(_ value: UInt128) { checkedOutput.write(integer: value) }
    func encode(_ value: some Encodable) throws { try checkedOutput.write(value) }
}
