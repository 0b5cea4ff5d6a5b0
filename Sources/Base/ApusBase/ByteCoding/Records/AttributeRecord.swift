/// The search attributes of one actor: the only item in `ItemSpace.attributes`.
///
///     version u8 | signature u64 | count varint | (name, is list, count varint, values)...
package struct AttributeRecord: Hashable, Sendable {
    package struct Attribute: Hashable, Sendable {
        package var name: String
        package var isList: Bool
        /// The attribute's values. The array is empty if the actor has none.
        package var values: [AttributeValue]

        package init(name: String, isList: Bool, values: [AttributeValue]) {
            self.name = name
            self.isList = isList
            self.values = values
        }
    }

    package static let version: UInt8 = 1
    package static let itemID: [UInt8] = [0]

    /// Identifies the declarations that produced the values; see `AttributeSchema.signature`.
    package var signature: UInt64
    package var attributes: [Attribute]

    package init(signature: UInt64, attributes: [Attribute]) {
        self.signature = signature
        self.attributes = attributes
    }

    package subscript(name: String) -> [AttributeValue] { attributes.first { $0.name == name }?.values ?? [] }

    package func contains(_ name: String) -> Bool { attributes.contains { $0.name == name } }

    package func encoded() -> [UInt8] {
        var writer = ByteWriter(version: Self.version, capacity: 96)
        writer.fixed(signature)
        writer.varint(attributes.count)
        for attribute in attributes {
            writer.string(attribute.name)
            writer.bool(attribute.isList)
            writer.varint(attribute.values.count)
            for value in attribute.values { writer.blob(value.bytes) }
        }
        return writer.bytes
    }

    package static func decode(_ bytes: [UInt8]) throws(WireError) -> AttributeRecord {
        var reader = try ByteReader(versioned: bytes, "search attributes", newest: version)
        var record = AttributeRecord(signature: try reader.fixed(), attributes: [])
        for _ in 0..<(try reader.count("search attributes", limit: AttributeSchema.countMax)) {
            var attribute = Attribute(name: try reader.string(), isList: try reader.bool(), values: [])
            for _ in 0..<(try reader.count("attribute values", limit: reader.remaining)) {
                attribute.values.append(try AttributeValue(stored: try reader.blob()))
            }
            record.attributes.append(attribute)
        }
        try reader.finish()
        return record
    }
}

/// The search attributes that a kind declares.
package struct AttributeSchema: Hashable, Sendable {
    package struct Attribute: Hashable, Sendable {
        package var name: String
        package var type: AttributeType
        package var isList: Bool
        /// A number that the application increments when it changes how the value is derived.
        package var version: Int
        /// Whether the declared type can hold values outside the `Int64` range. Such values are indexed as
        /// `Int64.min` or `Int64.max`.
        package var isClamped: Bool

        package init(name: String, type: AttributeType, isList: Bool, version: Int, isClamped: Bool = false) {
            self.isClamped = isClamped
            self.name = name
            self.type = type
            self.isList = isList
            self.version = version
        }
    }

    /// The maximum number of attributes of one kind.
    package static let countMax = 32

    /// The attributes, sorted by name so that reordering the declarations causes no backfill.
    package let attributes: [Attribute]
    /// A hash of the declarations. An actor's attributes are recomputed if they were stored with a different
    /// signature.
    package let signature: UInt64
    /// The number of state migrations. It is part of the signature, because a migration can change any value.
    private let migrationCount: Int

    package init(_ attributes: [Attribute], migrationCount: Int = 0) {
        self.migrationCount = migrationCount
        self.attributes = attributes.sorted { $0.name < $1.name }
        var writer = ByteWriter()
        for attribute in self.attributes {
            writer.string(attribute.name)
            writer.byte(attribute.type.rawValue)
            writer.bool(attribute.isList)
            writer.signed(Int64(attribute.version))
        }
        if migrationCount > 0 { writer.varint(migrationCount) }
        signature = XXH64.hash(writer.bytes)
    }

    /// Returns whether the record was derived from these declarations, ignoring attributes that were declared
    /// after the record was stored.
    package func isSource(of record: AttributeRecord) -> Bool {
        record.signature == signature
            || record.signature
                == AttributeSchema(
                    attributes.filter { record.contains($0.name) }, migrationCount: migrationCount
                ).signature
    }

    /// The signature that is stored for an actor whose attribute code traps. Such an actor counts as not
    /// indexed.
    package var trapSignature: UInt64 { ~signature }

    package var isEmpty: Bool { attributes.isEmpty }

    package subscript(name: String) -> Attribute? { attributes.first { $0.name == name } }
}
