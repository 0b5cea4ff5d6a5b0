extension ByteReader {
    /// Reads the content of a value whose first byte is the version of its encoding, from 1 to `newest`.
    package init(versioned bytes: [UInt8], _ what: String, newest: UInt8) throws(WireError) {
        self.init(bytes)
        try checkVersion(of: what, newest: newest)
    }

    /// Reads and returns the version byte of a record. Throws unless it is from 1 to `newest`.
    @inlinable @discardableResult
    package mutating func checkVersion(of what: String, newest: UInt8) throws(WireError) -> UInt8 {
        let found: UInt8 = try byte()
        guard found >= 1, found <= newest else {
            throw .version(what: what, found: UInt64(found), newest: UInt64(newest))
        }
        return found
    }

    /// Reads one byte as the raw value of an enum. Throws if the enum has no such case.
    @inlinable
    package mutating func tag<Value: RawRepresentable<UInt8>>(
        _ what: @autoclosure () -> String
    ) throws(WireError) -> Value {
        let raw: UInt8 = try byte()
        guard let value = Value(rawValue: raw) else { throw .unknown(what: what(), value: UInt64(raw)) }
        return value
    }
}
