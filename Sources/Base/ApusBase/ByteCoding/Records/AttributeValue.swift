/// The type of a search attribute.
package enum AttributeType: UInt8, CaseIterable, Sendable {
    case string = 1, integer, number, boolean, date
    /// A UUID, which is stored as an uppercase string.
    case uuid

    package var name: String { "\(self)" }
}

/// One value of a search attribute, encoded so that bytewise comparison sorts values correctly.
///
/// The first byte is the type. A string ends with 0x00, and an embedded 0x00 is escaped as 0x00 0xFF.
package struct AttributeValue: Hashable, Comparable, Sendable {
    package enum Content: Hashable, Sendable {
        case string(String)
        case integer(Int64)
        case number(Double)
        case boolean(Bool)
        /// Milliseconds since 1970.
        case date(Int64)
    }

    /// The maximum number of bytes of a string that are indexed.
    package static let stringBytesMax = 512
    /// The length up to which an indexed string is known to be complete. Truncation keeps whole scalars, so a
    /// truncated string can be a few bytes shorter than `stringBytesMax`.
    package static let exactBytesMax: Int = stringBytesMax - 4
    private static let signBit: UInt64 = 1 << 63

    package let bytes: [UInt8]

    package init(_ content: Content) {
        func fixed(_ type: AttributeType, _ bits: UInt64) -> [UInt8] {
            [type.rawValue] + TurnOperation.itemID(bits)
        }
        switch content {
        case .string(let text): bytes = Self.stringPrefix(text.prefix(bytes: Self.stringBytesMax)) + [0]
        case .integer(let number): bytes = fixed(.integer, UInt64(bitPattern: number) ^ Self.signBit)
        case .date(let millis): bytes = fixed(.date, UInt64(bitPattern: millis) ^ Self.signBit)
        case .boolean(let flag): bytes = [AttributeType.boolean.rawValue, flag ? 1 : 0]
        case .number(let number):
            // Normalize negative zero, so that both zeros have the same encoding.
            let bits = (number == 0 ? 0 : number).bitPattern
            bytes = fixed(.number, bits & Self.signBit == 0 ? bits | Self.signBit : ~bits)
        }
    }

    /// Validates a stored encoding.
    package init(stored: [UInt8]) throws(WireError) {
        guard let content = Self.decode(stored), Self(content).bytes == stored else {
            throw .invalid("invalid value of a search attribute")
        }
        bytes = stored
    }

    /// Returns the encoded prefix that all strings starting with `text` share.
    package static func stringPrefix(_ text: String) -> [UInt8] {
        var bytes = [AttributeType.string.rawValue]
        bytes.reserveCapacity(text.utf8.count + 2)
        for byte in text.utf8 {
            bytes.append(byte)
            if byte == 0 { bytes.append(0xFF) }
        }
        return bytes
    }

    /// The length of the encoded value that begins at `start`.
    package static func length(in bytes: [UInt8], at start: Int) -> Int {
        guard start < bytes.count else { return 0 }
        guard bytes[start] == AttributeType.string.rawValue else {
            return min(bytes.count - start, bytes[start] == AttributeType.boolean.rawValue ? 2 : 9)
        }
        var index = start + 1
        while index < bytes.count {
            index += 1
            if bytes[index - 1] == 0, index == bytes.count || bytes[index] != 0xFF { break }
        }
        return index - start
    }

    // The `false` fallback is unreachable, because both initializers produce decodable bytes.
    package var content: Content { Self.decode(bytes) ?? .boolean(false) }

    private static func decode(_ bytes: [UInt8]) -> Content? {
        guard let type = bytes.first.flatMap(AttributeType.init(rawValue:)) else { return nil }
        let bits = bytes.dropFirst().prefix(8).reduce(UInt64(0)) { $0 << 8 | UInt64($1) }
        switch type {
        case .string, .uuid:
            return String(validating: bytes.dropFirst().dropLast().filter { $0 != 0xFF }, as: UTF8.self)
                .map(Content.string)
        case .integer: return .integer(Int64(bitPattern: bits ^ signBit))
        case .date: return .date(Int64(bitPattern: bits ^ signBit))
        case .boolean: return .boolean(bits == 1)
        case .number:
            let number = Double(bitPattern: bits & signBit == 0 ? ~bits : bits ^ signBit)
            return number.isFinite ? .number(number) : nil
        }
    }

    package static func < (a: Self, b: Self) -> Bool { a.bytes.lexicographicallyPrecedes(b.bytes) }
}
