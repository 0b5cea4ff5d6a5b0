import ApusBase

/// A CBOR decoding error and its position.
package struct CBORError: Error, Hashable, Sendable, CustomStringConvertible {
    package enum Reason: Hashable, Sendable {
        case truncated, trailingBytes, tooDeep, notUTF8, tooLarge
        /// The value is invalid or has no JSON equivalent.
        case unsupported(String)
    }
    package var reason: Reason
    /// The zero-based byte offset.
    package var offset: Int

    package var description: String {
        let what =
            switch reason {
            case .truncated: "truncated"
            case .trailingBytes: "followed by extra data"
            case .tooDeep: "nested deeper than \(JSONScanner.depthMax) levels"
            case .notUTF8: "not valid UTF-8"
            case .tooLarge: "too large when converted to JSON"
            case .unsupported(let what): what
            }
        return "CBOR \(what) at byte \(offset)"
    }
}

/// Converts CBOR to JSON text, following RFC 8949 section 6.1.
///
/// Byte strings become unpadded base64url text, and tags are ignored. Values without a JSON equivalent (NaN,
/// infinities and non-string map keys) are errors.
package struct CBORReader {
    private let bytes: [UInt8]
    private var index = 0
    private var json: [UInt8] = []
    private let jsonBytesMax: Int

    private init(_ bytes: [UInt8], jsonBytesMax: Int) {
        self.bytes = bytes
        self.jsonBytesMax = jsonBytesMax
        json.reserveCapacity(bytes.count + bytes.count / 4)
    }

    /// Converts one CBOR value, and fails if the JSON would exceed `jsonBytesMax`.
    package static func json(from bytes: [UInt8], jsonBytesMax: Int) throws(CBORError) -> [UInt8] {
        var reader = CBORReader(bytes, jsonBytesMax: jsonBytesMax)
        try reader.appendValue(depth: 0)
        guard reader.index == bytes.count else { throw reader.error(.trailingBytes) }
        guard reader.json.count <= jsonBytesMax else { throw reader.error(.tooLarge) }
        return reader.json
    }

    private func error(_ reason: CBORError.Reason) -> CBORError { CBORError(reason: reason, offset: index) }

    private mutating func readByte() throws(CBORError) -> UInt8 {
        guard index < bytes.count else { throw error(.truncated) }
        defer { index += 1 }
        return bytes[index]
    }

    /// Reads the integer argument of a data item (RFC 8949 section 3). `information` is the low five bits of
    /// the item's first byte. Returns `nil` for an indefinite length.
    private mutating func readArgument(_ information: UInt8) throws(CBORError) -> UInt64? {
        switch information {
        case 0..<24: return UInt64(information)
        case 24...27:
            var value: UInt64 = 0
            for _ in 0..<(1 << (information - 24)) { value = value << 8 | UInt64(try readByte()) }
            return value
        case 31: return nil
        default: throw error(.unsupported("with a reserved initial byte"))
        }
    }

    private var isAtBreak: Bool { index < bytes.count && bytes[index] == 0xFF }

    private mutating func appendValue(depth: Int) throws(CBORError) {
        guard json.count <= jsonBytesMax else { throw error(.tooLarge) }
        let head = try readByte()
        let argument = try readArgument(head & 0x1F)
        switch head >> 5 {
        case 0: JSONWriter.append(integer: try requireDefinite(argument), to: &json)
        case 1:
            let rest = try requireDefinite(argument)
            guard rest < .max else { throw error(.unsupported("number below -2^64")) }
            json.append(UInt8(ascii: "-"))
            JSONWriter.append(integer: rest + 1, to: &json)
        case 2: appendBase64URL(try readString(argument, major: 2))
        case 3: try appendText(argument)
        case 4, 5: try appendContainer(argument, isMap: head >> 5 == 5, depth: depth)
        case 6:
            // Tags can be nested, so they count toward the depth limit.
            guard depth < JSONScanner.depthMax else { throw error(.tooDeep) }
            _ = try requireDefinite(argument)
            try appendValue(depth: depth + 1)
        default: try appendSimpleValue(head & 0x1F, argument)
        }
    }

    private func requireDefinite(_ argument: UInt64?) throws(CBORError) -> UInt64 {
        guard let argument else { throw error(.unsupported("with an invalid length")) }
        return argument
    }

    private mutating func appendSimpleValue(_ information: UInt8, _ argument: UInt64?) throws(CBORError) {
        switch (information, argument) {
        case (20, _): JSONWriter.append(raw: "false", to: &json)
        case (21, _): JSONWriter.append(raw: "true", to: &json)
        case (22, _), (23, _): JSONWriter.append(raw: "null", to: &json)
        case (25, let bits?): try append(Double(Float16(bitPattern: UInt16(truncatingIfNeeded: bits))))
        case (26, let bits?): try append(Double(Float(bitPattern: UInt32(truncatingIfNeeded: bits))))
        case (27, let bits?): try append(Double(bitPattern: bits))
        default: throw error(.unsupported("simple value without a JSON equivalent"))
        }
    }

    /// Appends a finite number. Swift's description of such a number is valid JSON and round-trips exactly.
    private mutating func append(_ number: Double) throws(CBORError) {
        guard number.isFinite else { throw error(.unsupported("number that is not finite")) }
        JSONWriter.append(raw: "\(number)", to: &json)
    }

    /// Reads the bytes of a string, and concatenates its chunks if it has an indefinite length.
    private mutating func readString(_ argument: UInt64?, major: UInt8) throws(CBORError) -> [UInt8] {
        if let argument { return Array(try take(argument)) }
        var joined: [UInt8] = []
        while !isAtBreak {
            let head = try readByte()
            guard head >> 5 == major else { throw error(.unsupported("string chunk of the wrong type")) }
            joined += try take(try requireDefinite(try self.readArgument(head & 0x1F)))
        }
        index += 1
        return joined
    }

    private mutating func take(_ count: UInt64) throws(CBORError) -> ArraySlice<UInt8> {
        guard count <= UInt64(bytes.count - index) else { throw error(.truncated) }
        defer { index += Int(count) }
        return bytes[index..<index + Int(count)]
    }

    private mutating func appendText(_ argument: UInt64?) throws(CBORError) {
        let utf8 = try readString(argument, major: 3)
        guard let text = String(validating: utf8, as: UTF8.self) else { throw error(.notUTF8) }
        JSONWriter.append(string: text, to: &json)
        // Check the limit after appending, because JSON escaping can make a string up to six times as long.
        guard json.count <= jsonBytesMax else { throw error(.tooLarge) }
    }

    private mutating func appendContainer(_ count: UInt64?, isMap: Bool, depth: Int) throws(CBORError) {
        guard depth < JSONScanner.depthMax else { throw error(.tooDeep) }
        json.append(UInt8(ascii: isMap ? "{" : "["))
        var done: UInt64 = 0
        while try hasMoreElements(done, of: count) {
            if done > 0 { json.append(UInt8(ascii: ",")) }
            if isMap {
                let head = try readByte()
                guard head >> 5 == 3 else { throw error(.unsupported("map with a key that is not a string")) }
                try appendText(try readArgument(head & 0x1F))
                json.append(UInt8(ascii: ":"))
            }
            try appendValue(depth: depth + 1)
            done += 1
        }
        json.append(UInt8(ascii: isMap ? "}" : "]"))
    }

    /// Returns whether another element follows. Consumes the break code of an indefinite-length item.
    private mutating func hasMoreElements(_ done: UInt64, of count: UInt64?) throws(CBORError) -> Bool {
        if let count { return done < count }
        guard index < bytes.count else { throw error(.truncated) }
        guard isAtBreak else { return true }
        index += 1
        return false
    }

    private mutating func appendBase64URL(_ data: [UInt8]) {
        json.append(UInt8(ascii: "\""))
        json += Base64.encodeURLSafe(data)
        json.append(UInt8(ascii: "\""))
    }
}
