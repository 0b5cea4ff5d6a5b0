extension SQLRow {
    /// The row as a value: a single one from one column, or a type with a property for each column it wants.
    func decode<Row: Decodable>(_ type: Row.Type) throws -> Row {
        if type is any SQLScalar.Type { return try onlyValue(as: type) }
        return try Row(from: RowDecoder(row: self))
    }

    fileprivate func onlyValue<Value: Decodable>(as type: Value.Type) throws -> Value {
        guard values.count == 1 else {
            let text = "decoding \(type) requires one column, but the result has \(values.count)"
            throw DecodingError.typeMismatch(type, .init(codingPath: [], debugDescription: text))
        }
        return try values[0].decode(type, path: [ColumnKey(stringValue: columns[0])])
    }
}

private struct ColumnKey: CodingKey {
    let stringValue: String
    var intValue: Int? { nil }

    init(stringValue: String) { self.stringValue = stringValue }
    init?(intValue: Int) { nil }
}

private struct RowDecoder: Decoder, SingleValueDecodingContainer {
    let row: SQLRow
    var codingPath: [any CodingKey] { [] }
    var userInfo: [CodingUserInfoKey: Any] { [:] }

    func container<Key: CodingKey>(keyedBy type: Key.Type) -> KeyedDecodingContainer<Key> {
        KeyedDecodingContainer(Columns(row: row))
    }

    func unkeyedContainer() throws -> any UnkeyedDecodingContainer {
        // One column with a list in it, as JSON.
        try row.onlyValue(as: JSONList.self).container()
    }

    func singleValueContainer() -> any SingleValueDecodingContainer { self }

    func decodeNil() -> Bool { row.values.allSatisfy { $0 == .null } }
    func decode<Value: Decodable>(_ type: Value.Type) throws -> Value { try row.decode(type) }
}

/// Lets `JSONDecoder` make the container for the elements of a list.
private struct JSONList: Decodable {
    private let decoder: any Decoder
    init(from decoder: any Decoder) throws {
        self.decoder = decoder
        _ = try decoder.unkeyedContainer()
    }
    func container() throws -> any UnkeyedDecodingContainer { try decoder.unkeyedContainer() }
}

private struct Columns<Key: CodingKey>: KeyedDecodingContainerProtocol {
    let row: SQLRow
    var codingPath: [any CodingKey] { [] }
    var allKeys: [Key] { row.columns.compactMap { Key(stringValue: $0) } }

    private func value(_ key: Key) throws -> SQLValue {
        if let value = row[key.stringValue] { return value }
        let names = row.columns.map { "\"\($0)\"" }.joined(separator: ", ")
        let text = "the result has no column \"\(key.stringValue)\"; its columns are \(names)"
        throw DecodingError.keyNotFound(key, .init(codingPath: [], debugDescription: text))
    }

    func contains(_ key: Key) -> Bool { row[key.stringValue] != nil }
    func decodeNil(forKey key: Key) throws -> Bool { try value(key) == .null }
    func decode<Value: Decodable>(_ type: Value.Type, forKey key: Key) throws -> Value {
        try value(key).decode(type, path: [key])
    }

    func superDecoder() -> any Decoder { RowDecoder(row: row) }
    func superDecoder(forKey key: Key) throws -> any Decoder { ScalarDecoder(try value(key), path: [key]) }

    // Fields within a column are JSON, whose type `decode` is asked for.
    func nestedContainer<Other: CodingKey>(
        keyedBy type: Other.Type, forKey key: Key
    ) throws -> KeyedDecodingContainer<Other> {
        try ScalarDecoder(try value(key), path: [key]).container(keyedBy: type)
    }
    func nestedUnkeyedContainer(forKey key: Key) throws -> any UnkeyedDecodingContainer {
        try ScalarDecoder(try value(key), path: [key]).unkeyedContainer()
    }
}
