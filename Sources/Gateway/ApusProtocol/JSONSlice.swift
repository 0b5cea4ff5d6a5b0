import ApusBase

/// The location of a value in validated JSON text. The accessors decode the value on demand.
package struct JSONSlice: Hashable, Sendable {
    /// The value's byte range, without surrounding whitespace.
    package var range: Range<Int>

    /// Creates a slice. `place` must cover exactly one value that `JSONScanner` has validated.
    package init(place: Range<Int>) { self.range = place }

    /// Validates that the bytes are one JSON value, and returns a copy without surrounding whitespace.
    package static func payload(checking bytes: borrowing Span<UInt8>) throws(JSONError) -> Payload {
        JSONSlice(place: try JSONScanner.validate(bytes)).payload(in: bytes)
    }

    /// Returns a copy of the value's JSON text.
    package func payload(in bytes: borrowing Span<UInt8>) -> Payload {
        Payload(bytes.extracting(range).withUnsafeBufferPointer { Array($0) })
    }

    /// Decodes a string. Returns `nil` for other types, and for a string with a lone surrogate.
    package func string(in bytes: borrowing Span<UInt8>) -> String? {
        guard bytes[range.lowerBound] == UInt8(ascii: "\"") else { return nil }
        return Self.text(of: (range.lowerBound + 1)..<(range.upperBound - 1), in: bytes)
    }

    /// Decodes an integer from 0 to 2^53 - 1, the range that all JSON parsers represent exactly (RFC 7493
    /// section 2.2). Returns `nil` for any other value.
    package func integer(in bytes: borrowing Span<UInt8>) -> UInt64? {
        guard range.count <= 16 else { return nil }
        var value: UInt64 = 0
        for index in range {
            guard 0x30...0x39 ~= bytes[index] else { return nil }
            value = value * 10 + UInt64(bytes[index] - 0x30)
        }
        return value <= Self.integerMax ? value : nil
    }

    package static let integerMax: UInt64 = 1 << 53 - 1

    package func boolean(in bytes: borrowing Span<UInt8>) -> Bool? {
        switch bytes[range.lowerBound] {
        case UInt8(ascii: "t"): true
        case UInt8(ascii: "f"): false
        default: nil
        }
    }

    package func isNull(in bytes: borrowing Span<UInt8>) -> Bool {
        bytes[range.lowerBound] == UInt8(ascii: "n")
    }

    /// Decodes a string or an array of strings, the two forms of a key. Returns `nil` for other types.
    package func strings(in bytes: borrowing Span<UInt8>) -> [String]? {
        if let single = string(in: bytes) { return [single] }
        guard bytes[range.lowerBound] == UInt8(ascii: "["),
            let elements = try? JSONScanner.elements(bytes, in: range)
        else { return nil }
        var texts: [String] = []
        for element in elements {
            guard let text = JSONSlice(place: element).string(in: bytes) else { return nil }
            texts.append(text)
        }
        return texts
    }

    /// Decodes an object whose values are all strings. Returns `nil` for any other value.
    package func stringMembers(in bytes: borrowing Span<UInt8>) -> [String: String]? {
        guard let members = try? Self.members(of: bytes.extracting(range)) else { return nil }
        var found: [String: String] = [:]
        let inner = bytes.extracting(range)
        for (name, slice) in members {
            guard let text = slice.string(in: inner) else { return nil }
            found[name] = text
        }
        return found
    }

    /// Returns the members of an object by name. A duplicate name is an error.
    package static func members(of bytes: borrowing Span<UInt8>) throws(JSONError) -> [String: JSONSlice] {
        var found: [String: JSONSlice] = [:]
        try JSONScanner.forEachMember(bytes) { (name, value) throws(JSONError) in
            guard let text = Self.text(of: name, in: bytes) else {
                throw JSONError(reason: .syntax, offset: name.lowerBound)
            }
            guard found.updateValue(JSONSlice(place: value), forKey: text) == nil else {
                throw JSONError(reason: .duplicateMember, offset: name.lowerBound)
            }
        }
        return found
    }

    /// Returns the members of a valid object in order. Keeps duplicate names, including names that differ
    /// only in Unicode normalization.
    package static func orderedMembers(of bytes: borrowing Span<UInt8>) -> [(name: String, value: JSONSlice)]
    {
        var found: [(name: String, value: JSONSlice)] = []
        _ = try? JSONScanner.forEachMember(bytes) { (name, value) throws(JSONError) in
            if let text = Self.text(of: name, in: bytes) { found.append((text, JSONSlice(place: value))) }
        }
        return found
    }

    /// Decodes the contents of a validated string. The range excludes the quotes.
    static func text(of place: Range<Int>, in bytes: borrowing Span<UInt8>) -> String? {
        for index in place where bytes[index] == UInt8(ascii: "\\") { return unescaped(place, in: bytes) }
        return bytes.extracting(place).withUnsafeBufferPointer { String(decoding: $0, as: UTF8.self) }
    }

    private static func unescaped(_ place: Range<Int>, in bytes: borrowing Span<UInt8>) -> String? {
        var text: [UInt8] = []
        text.reserveCapacity(place.count)
        var index = place.lowerBound
        while index < place.upperBound {
            guard bytes[index] == UInt8(ascii: "\\") else {
                text.append(bytes[index])
                index += 1
                continue
            }
            let kind = bytes[index + 1]
            index += 2
            switch kind {
            case UInt8(ascii: "b"): text.append(0x08)
            case UInt8(ascii: "f"): text.append(0x0C)
            case UInt8(ascii: "n"): text.append(0x0A)
            case UInt8(ascii: "r"): text.append(0x0D)
            case UInt8(ascii: "t"): text.append(0x09)
            case UInt8(ascii: "u"):
                guard let scalar = escapedScalar(&index, place.upperBound, bytes) else { return nil }
                text.append(contentsOf: String(Character(scalar)).utf8)
            default: text.append(kind)
            }
        }
        return String(decoding: text, as: UTF8.self)
    }

    /// Decodes the `\uXXXX` escape whose digits start at `index`, together with the next escape if they form
    /// a surrogate pair. Returns `nil` for a lone surrogate.
    private static func escapedScalar(
        _ index: inout Int, _ end: Int, _ bytes: borrowing Span<UInt8>
    ) -> Unicode.Scalar? {
        let first = hexCodeUnit(at: index, bytes)
        index += 4
        guard 0xD800...0xDBFF ~= first else { return Unicode.Scalar(first) }
        guard index + 6 <= end, bytes[index] == UInt8(ascii: "\\"), bytes[index + 1] == UInt8(ascii: "u")
        else {
            return nil
        }
        let second = hexCodeUnit(at: index + 2, bytes)
        guard 0xDC00...0xDFFF ~= second else { return nil }
        index += 6
        return Unicode.Scalar(0x10000 + (first - 0xD800) << 10 + (second - 0xDC00))
    }

    private static func hexCodeUnit(at index: Int, _ bytes: borrowing Span<UInt8>) -> UInt32 {
        (index..<(index + 4)).reduce(0) { $0 << 4 | UInt32(bytes[$1].hexValue ?? 0) }
    }
}
