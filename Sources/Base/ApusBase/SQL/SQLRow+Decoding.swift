extension SQLRow {
    /// Decodes the row as a scalar from its only column, or as a type whose properties match the columns.
    func decode<Row: Decodable>(_ type: Row.Type) throws -> Row {
        if type is any SQLScalar.Type { return try onlyValue(as: type) }
        let use = ColumnUse()
        let fromColumns = Result { try Row(from: RowDecoder(row: self, use: use)) }
        guard use.isKeyed else { return try fromColumns.get() }
        if values.count == 1, case .text(let json) = values[0], try isDocument(json, for: type, use) {
            do {
                return try onlyValue(as: type)
            } catch {
                // The JSON does not decode as `Row`, so fall back to decoding by column name. For a
                // dictionary, this gives one entry whose value is the JSON text.
                guard use.hasMatch, let row = try? fromColumns.get() else { throw error }
                return row
            }
        }
        // Without this check, a type with only optional properties would silently decode as all nil.
        if !use.hasMatch, !use.missingProperties.isEmpty, case .success = fromColumns {
            let text = "no column matches a property of \(type); the columns are \(quotedColumns)"
            throw DecodingError.typeMismatch(type, .init(codingPath: [], debugDescription: text))
        }
        return try fromColumns.get()
    }

    /// Whether the row's only column contains the whole value as JSON, rather than one of its properties.
    private func isDocument(_ json: String, for type: any Any.Type, _ use: ColumnUse) throws -> Bool {
        guard json.utf8.first(where: { $0 > 0x20 }) == UInt8(ascii: "{"), type != [String: SQLValue].self
        else { return false }
        if !use.hasMatch || use.isEnumerated { return true }
        // The column is named like a property, so its JSON could be that property or the whole value. Report
        // the ambiguity if the JSON's keys look like the type's properties.
        guard !use.missingProperties.isEmpty,
            let members = try? SQLValue.decodeDocument([String: AnyMember].self, from: json).keys,
            members.contains(where: use.missingProperties.contains),
            members.allSatisfy({ use.missingProperties.contains($0) || $0 == columns[0] })
        else { return false }
        let text = """
            the column \(quotedColumns) could be a property of \(type) or the whole value as JSON; rename it \
            with AS to decode the whole value, or select the other properties too
            """
        throw DecodingError.typeMismatch(type, .init(codingPath: [], debugDescription: text))
    }

    fileprivate var quotedColumns: String { columns.map { "\"\($0)\"" }.joined(separator: ", ") }

    /// Returns the value of the column that matches a property. Without an exact match, case and underscores
    /// are ignored, so `created_at` matches `createdAt`.
    fileprivate func value(forProperty name: String) -> SQLValue? {
        if let value = self[name] { return value }
        func folded(_ name: String) -> some Sequence<UInt8> {
            name.utf8.lazy.filter { $0 != UInt8(ascii: "_") }.map {
                (0x41...0x5A).contains($0) ? $0 | 0x20 : $0
            }
        }
        return columns.firstIndex { folded($0).elementsEqual(folded(name)) }.map { values[$0] }
    }

    fileprivate func onlyValue<Value: Decodable>(as type: Value.Type) throws -> Value {
        guard values.count == 1 else {
            let text = "decoding \(type) requires one column, but the result has \(values.count)"
            throw DecodingError.typeMismatch(type, .init(codingPath: [], debugDescription: text))
        }
        return try values[0].decode(type, path: [columns[0].codingKey])
    }
}

/// Records how a type's decoder used the columns of a row.
private final class ColumnUse {
    var isKeyed = false
    /// Whether the decoder listed all columns, as a dictionary's decoder does.
    var isEnumerated = false
    /// Whether any column matched a property.
    var hasMatch = false
    /// The properties that the decoder requested but that matched no column.
    var missingProperties: [String] = []
}

/// Accepts any JSON value, so that the member names of an object can be read.
private struct AnyMember: Decodable {
    init(from decoder: any Decoder) {}
}

private struct RowDecoder: Decoder, SingleValueDecodingContainer {
    let row: SQLRow
    let use: ColumnUse
    var codingPath: [any CodingKey] { [] }
    var userInfo: [CodingUserInfoKey: Any] { [:] }

    func container<Key: CodingKey>(keyedBy type: Key.Type) -> KeyedDecodingContainer<Key> {
        use.isKeyed = true
        return KeyedDecodingContainer(Columns(row: row, use: use))
    }

    func unkeyedContainer() throws -> any UnkeyedDecodingContainer {
        // Expect a single column that contains a JSON array.
        try row.onlyValue(as: JSONList.self).container()
    }

    func singleValueContainer() -> any SingleValueDecodingContainer { self }

    func decodeNil() -> Bool { row.values.allSatisfy { $0 == .null } }
    func decode<Value: Decodable>(_ type: Value.Type) throws -> Value { try row.decode(type) }
}

/// Captures `JSONDecoder`'s unkeyed container for a JSON array.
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
    let use: ColumnUse
    var codingPath: [any CodingKey] { [] }

    var allKeys: [Key] {
        use.isEnumerated = true
        return row.columns.compactMap { Key(stringValue: $0) }
    }

    private func find(_ key: Key) -> SQLValue? {
        let value = row.value(forProperty: key.stringValue)
        if value == nil {
            use.missingProperties.append(key.stringValue)
        } else {
            use.hasMatch = true
        }
        return value
    }

    private func value(_ key: Key) throws -> SQLValue {
        if let value = find(key) { return value }
        let text = "the result has no column \"\(key.stringValue)\"; its columns are \(row.quotedColumns)"
        throw DecodingError.keyNotFound(key, .init(codingPath: [], debugDescription: text))
    }

    func contains(_ key: Key) -> Bool { find(key) != nil }
    func decodeNil(forKey key: Key) throws -> Bool { try value(key) == .null }
    func decode<Value: Decodable>(_ type: Value.Type, forKey key: Key) throws -> Value {
        try value(key).decode(type, path: [key])
    }

    func superDecoder() -> any Decoder { RowDecoder(row: row, use: use) }
    func superDecoder(forKey key: Key) throws -> any Decoder { ScalarDecoder(try value(key), path: [key]) }

    // These always throw: nested values are stored as JSON, and must be read with `decode(_:forKey:)`.
    func nestedContainer<Other: CodingKey>(
        keyedBy type: Other.Type, forKey key: Key
    ) throws -> KeyedDecodingContainer<Other> {
        try ScalarDecoder(try value(key), path: [key]).container(keyedBy: type)
    }
    func nestedUnkeyedContainer(forKey key: Key) throws -> any UnkeyedDecodingContainer {
        try ScalarDecoder(try value(key), path: [key]).unkeyedContainer()
    }
}
