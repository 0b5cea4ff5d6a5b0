import ApusBase

/// A JSON parsing error and its position.
package struct JSONError: Error, Hashable, Sendable, CustomStringConvertible {
    package enum Reason: Hashable, Sendable {
        case syntax, notUTF8, tooDeep, truncated, trailingBytes, duplicateMember
    }
    package var reason: Reason
    /// The zero-based byte offset.
    package var offset: Int

    package var description: String {
        let what =
            switch reason {
            case .syntax: "not valid JSON"
            case .notUTF8: "not valid UTF-8"
            case .tooDeep: "nested deeper than \(JSONScanner.depthMax) levels"
            case .truncated: "truncated"
            case .trailingBytes: "followed by extra data"
            case .duplicateMember: "ambiguous: duplicate member"
            }
        return "\(what) at byte \(offset)"
    }
}

/// A strict JSON scanner (RFC 8259) that validates text and locates values without decoding them.
///
/// Payloads pass through Apus as the bytes that the client sent. `Span` checks the bounds of every access.
package enum JSONScanner {
    /// The maximum nesting depth. It is 64 so that the stack of open containers fits in one word.
    package static let depthMax = 64

    /// Checks that the bytes are exactly one JSON value. `levels` is the number of containers that will
    /// enclose the value, which count toward the depth limit.
    /// - Returns: The value's range, without surrounding whitespace.
    package static func validate(
        _ bytes: borrowing Span<UInt8>, inside levels: Int = 0
    ) throws(JSONError) -> Range<Int> {
        var index = 0
        skipSpace(bytes, &index)
        let start = index
        try skipValue(bytes, &index, depth: levels)
        let end = index
        skipSpace(bytes, &index)
        guard index == bytes.count else { throw JSONError(reason: .trailingBytes, offset: index) }
        return start..<end
    }

    static func forEachMember(
        _ bytes: borrowing Span<UInt8>,
        visit: (_ name: Range<Int>, _ value: Range<Int>) throws(JSONError) -> Void
    ) throws(JSONError) {
        try forEachMember(bytes, wrap: { $0 }, visit: visit)
    }

    /// Visits the members of an object in order, with the ranges of each name (without quotes) and value.
    static func forEachMember<Failure: Error>(
        _ bytes: borrowing Span<UInt8>, wrap: (JSONError) -> Failure,
        visit: (_ name: Range<Int>, _ value: Range<Int>) throws(Failure) -> Void
    ) throws(Failure) {
        var index = 0
        do throws(JSONError) {
            skipSpace(bytes, &index)
            try expect(UInt8(ascii: "{"), bytes, &index)
            skipSpace(bytes, &index)
        } catch { throw wrap(error) }
        var first = true
        while true {
            let name: Range<Int>, value: Range<Int>
            do throws(JSONError) {
                guard let byte = byte(bytes, index) else {
                    throw JSONError(reason: .truncated, offset: index)
                }
                if byte == UInt8(ascii: "}") {
                    index += 1
                    skipSpace(bytes, &index)
                    guard index == bytes.count else { throw JSONError(reason: .trailingBytes, offset: index) }
                    return
                }
                if !first {
                    try expect(UInt8(ascii: ","), bytes, &index)
                    skipSpace(bytes, &index)
                }
                let nameStart = index + 1
                try skipString(bytes, &index)
                name = nameStart..<(index - 1)
                skipSpace(bytes, &index)
                try expect(UInt8(ascii: ":"), bytes, &index)
                skipSpace(bytes, &index)
                let valueStart = index
                try skipValue(bytes, &index, depth: 1)
                value = valueStart..<index
                skipSpace(bytes, &index)
            } catch { throw wrap(error) }
            first = false
            try visit(name, value)
        }
    }

    /// Returns the ranges of the elements of a validated array.
    package static func elements(
        _ bytes: borrowing Span<UInt8>, in place: Range<Int>
    ) throws(JSONError) -> [Range<Int>] {
        var index = place.lowerBound
        try expect(UInt8(ascii: "["), bytes, &index)
        var found: [Range<Int>] = []
        skipSpace(bytes, &index)
        while index < place.upperBound, bytes[index] != UInt8(ascii: "]") {
            let start = index
            try skipValue(bytes, &index)
            found.append(start..<index)
            skipSpace(bytes, &index)
            if byte(bytes, index) == UInt8(ascii: ",") { index += 1 }
            skipSpace(bytes, &index)
        }
        return found
    }

    @inline(__always)
    static func byte(_ bytes: borrowing Span<UInt8>, _ index: Int) -> UInt8? {
        index < bytes.count ? bytes[index] : nil
    }

    @inline(__always)
    static func skipSpace(_ bytes: borrowing Span<UInt8>, _ index: inout Int) {
        while index < bytes.count {
            switch bytes[index] {
            case 0x20, 0x0A, 0x0D, 0x09: index += 1
            default: return
            }
        }
    }

    /// Returns the index of the closing quote of the string that opens at `start`, without validating it.
    @inline(__always)
    static func closingQuote(from start: Int, _ bytes: borrowing Span<UInt8>) -> Int {
        var index = start + 1
        while index < bytes.count, bytes[index] != UInt8(ascii: "\"") {
            index += bytes[index] == UInt8(ascii: "\\") ? 2 : 1
        }
        return index
    }

    static func areEqual(_ a: Range<Int>, _ b: Range<Int>, _ bytes: borrowing Span<UInt8>) -> Bool {
        guard a.count == b.count else { return false }
        for offset in 0..<a.count where bytes[a.lowerBound + offset] != bytes[b.lowerBound + offset] {
            return false
        }
        return true
    }

    static func expect(_ wanted: UInt8, _ bytes: borrowing Span<UInt8>, _ index: inout Int) throws(JSONError)
    {
        guard let byte = byte(bytes, index) else { throw JSONError(reason: .truncated, offset: index) }
        guard byte == wanted else { throw JSONError(reason: .syntax, offset: index) }
        index += 1
    }
}

extension JSONScanner {
    /// Skips the value at `index` without recursion, so deep nesting uses neither stack nor heap. `open` has
    /// one bit for each enclosing container: 1 for an object and 0 for an array.
    static func skipValue(
        _ bytes: borrowing Span<UInt8>, _ index: inout Int, depth outer: Int = 0
    ) throws(JSONError) {
        var open: UInt64 = 0
        var depth = 0
        while true {
            // `index` is at the start of a value. Enter a container, or skip a scalar.
            guard let byte = byte(bytes, index) else { throw JSONError(reason: .truncated, offset: index) }
            if byte == UInt8(ascii: "{") || byte == UInt8(ascii: "[") {
                guard depth + outer < depthMax else { throw JSONError(reason: .tooDeep, offset: index) }
                let isObject = byte == UInt8(ascii: "{")
                index += 1
                skipSpace(bytes, &index)
                if self.byte(bytes, index) == (isObject ? UInt8(ascii: "}") : UInt8(ascii: "]")) {
                    index += 1
                } else {
                    open = open << 1 | (isObject ? 1 : 0)
                    depth += 1
                    if isObject { try skipName(bytes, &index) }
                    continue
                }
            } else {
                try skipScalar(byte, bytes, &index)
            }
            // After a value, close all containers that end here and advance to the next value.
            var inside = true
            while inside {
                guard depth > 0 else { return }
                skipSpace(bytes, &index)
                let isObject = open & 1 == 1
                guard let next = self.byte(bytes, index) else {
                    throw JSONError(reason: .truncated, offset: index)
                }
                if next == UInt8(ascii: ",") {
                    index += 1
                    skipSpace(bytes, &index)
                    if isObject { try skipName(bytes, &index) }
                    inside = false
                } else if next == (isObject ? UInt8(ascii: "}") : UInt8(ascii: "]")) {
                    index += 1
                    open >>= 1
                    depth -= 1
                } else {
                    throw JSONError(reason: .syntax, offset: index)
                }
            }
        }
    }

    private static func skipName(_ bytes: borrowing Span<UInt8>, _ index: inout Int) throws(JSONError) {
        try skipString(bytes, &index)
        skipSpace(bytes, &index)
        try expect(UInt8(ascii: ":"), bytes, &index)
        skipSpace(bytes, &index)
    }

    private static func skipScalar(
        _ first: UInt8, _ bytes: borrowing Span<UInt8>, _ index: inout Int
    ) throws(JSONError) {
        switch first {
        case UInt8(ascii: "\""): try skipString(bytes, &index)
        case UInt8(ascii: "t"): try skipWord("true", bytes, &index)
        case UInt8(ascii: "f"): try skipWord("false", bytes, &index)
        case UInt8(ascii: "n"): try skipWord("null", bytes, &index)
        case UInt8(ascii: "-"), 0x30...0x39: try skipNumber(bytes, &index)
        default: throw JSONError(reason: first < 0x80 ? .syntax : .notUTF8, offset: index)
        }
    }

    private static func skipWord(
        _ word: String, _ bytes: borrowing Span<UInt8>, _ index: inout Int
    ) throws(JSONError) {
        for wanted in word.utf8 { try expect(wanted, bytes, &index) }
    }

    private static func skipNumber(_ bytes: borrowing Span<UInt8>, _ index: inout Int) throws(JSONError) {
        if bytes[index] == UInt8(ascii: "-") { index += 1 }
        if byte(bytes, index) == UInt8(ascii: "0") {
            index += 1
        } else {
            try skipDigits(bytes, &index)
        }
        if byte(bytes, index) == UInt8(ascii: ".") {
            index += 1
            try skipDigits(bytes, &index)
        }
        if let byte = byte(bytes, index), byte | 0x20 == UInt8(ascii: "e") {
            index += 1
            if let sign = self.byte(bytes, index), sign == UInt8(ascii: "+") || sign == UInt8(ascii: "-") {
                index += 1
            }
            try skipDigits(bytes, &index)
        }
    }

    private static func skipDigits(_ bytes: borrowing Span<UInt8>, _ index: inout Int) throws(JSONError) {
        let start = index
        while index < bytes.count, 0x30...0x39 ~= bytes[index] { index += 1 }
        guard index > start else {
            throw JSONError(reason: index < bytes.count ? .syntax : .truncated, offset: index)
        }
    }

    /// Skips a string and its quotes. Accepts escaped lone surrogates (RFC 8259 section 8.2), and rejects
    /// invalid UTF-8.
    static func skipString(_ bytes: borrowing Span<UInt8>, _ index: inout Int) throws(JSONError) {
        try expect(UInt8(ascii: "\""), bytes, &index)
        while index < bytes.count {
            let byte = bytes[index]
            switch byte {
            case UInt8(ascii: "\""):
                index += 1
                return
            case UInt8(ascii: "\\"): try skipEscape(bytes, &index)
            case 0..<0x20: throw JSONError(reason: .syntax, offset: index)
            case 0x20..<0x80: index += 1
            default: try skipUTF8Sequence(byte, bytes, &index)
            }
        }
        throw JSONError(reason: .truncated, offset: index)
    }

    private static func skipEscape(_ bytes: borrowing Span<UInt8>, _ index: inout Int) throws(JSONError) {
        guard let kind = byte(bytes, index + 1) else { throw JSONError(reason: .truncated, offset: index) }
        switch kind {
        case UInt8(ascii: "\""), UInt8(ascii: "\\"), UInt8(ascii: "/"), UInt8(ascii: "b"), UInt8(ascii: "f"),
            UInt8(ascii: "n"), UInt8(ascii: "r"), UInt8(ascii: "t"):
            index += 2
        case UInt8(ascii: "u"):
            guard index + 6 <= bytes.count else { throw JSONError(reason: .truncated, offset: index) }
            for place in (index + 2)..<(index + 6) where bytes[place].hexValue == nil {
                throw JSONError(reason: .syntax, offset: place)
            }
            index += 6
        default: throw JSONError(reason: .syntax, offset: index + 1)
        }
    }

    /// Validates and skips a multi-byte UTF-8 sequence (RFC 3629 section 4).
    private static func skipUTF8Sequence(
        _ first: UInt8, _ bytes: borrowing Span<UInt8>, _ index: inout Int
    ) throws(JSONError) {
        let second: ClosedRange<UInt8>
        let count: Int
        switch first {
        case 0xC2...0xDF: (second, count) = (0x80...0xBF, 2)
        case 0xE0: (second, count) = (0xA0...0xBF, 3)
        case 0xED: (second, count) = (0x80...0x9F, 3)
        case 0xE1...0xEF: (second, count) = (0x80...0xBF, 3)
        case 0xF0: (second, count) = (0x90...0xBF, 4)
        case 0xF1...0xF3: (second, count) = (0x80...0xBF, 4)
        case 0xF4: (second, count) = (0x80...0x8F, 4)
        default: throw JSONError(reason: .notUTF8, offset: index)
        }
        guard index + count <= bytes.count else { throw JSONError(reason: .notUTF8, offset: index) }
        guard second ~= bytes[index + 1] else { throw JSONError(reason: .notUTF8, offset: index + 1) }
        for place in (index + 2)..<(index + count) where !(0x80...0xBF ~= bytes[place]) {
            throw JSONError(reason: .notUTF8, offset: place)
        }
        index += count
    }
}
