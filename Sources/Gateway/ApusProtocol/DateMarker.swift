import ApusBase

/// Marks dates in stored JSON so that HTTP responses can show them as text.
///
/// Foundation encodes a `Date` as seconds since 2001. Actor state, log records and Swift clients use that
/// number, but other clients expect text. To tell dates from other numbers, Apus appends a zero exponent, as
/// in `804589200.25E+000`. The suffix does not change the number's value, and no ordinary encoder writes it.
package enum DateMarker {
    /// The suffix that marks a number as a date.
    static let mark = Array("E+000".utf8)

    /// Encodes a date as a JSON number with the marker. Returns `nil` if the number already has an exponent
    /// (such as 1e20) or is not finite.
    package static func json(secondsSince2001 seconds: Double) -> String? {
        let text = "\(seconds)"
        let digits = text.hasSuffix(".0") ? text.dropLast(2) : text[...]
        return digits.utf8.allSatisfy { 0x30...0x39 ~= $0 || $0 == 0x2D || $0 == 0x2E }
            ? digits + "E+000" : nil
    }

    /// Returns the byte count to compare with the size limit `limit`. For compatibility, date markers do not
    /// count toward size limits. They are subtracted only if the JSON exceeds `limit`, which avoids a scan.
    package static func unmarkedByteCount(of json: [UInt8], ifOver limit: Int) -> Int {
        guard json.count > limit else { return json.count }
        var index = 0
        var marks = 0
        let span = json.span
        while index < span.count {
            if span[index] == UInt8(ascii: "\"") {
                index = JSONScanner.closingQuote(from: index, span) + 1
            } else {
                if span[index] == UInt8(ascii: "E"), isMarked(index, span) { marks += 1 }
                index += 1
            }
        }
        return json.count - marks * mark.count
    }

    /// Replaces the marked dates in well-formed JSON with strings such as `"2026-07-01T09:00:00.250Z"`.
    package static func asText(_ json: [UInt8]) -> [UInt8] {
        var text = [UInt8]()
        var copied = 0
        var index = 0
        var number = 0
        let span = json.span
        while index < span.count {
            switch span[index] {
            case UInt8(ascii: "\""):
                index = JSONScanner.closingQuote(from: index, span) + 1
                continue
            case UInt8(ascii: ","), UInt8(ascii: ":"), UInt8(ascii: "["), 0x20, 0x0A, 0x0D, 0x09:
                number = index + 1
            case UInt8(ascii: "E") where isMarked(index, span):
                if let date = date(number..<index, span) {
                    text.append(contentsOf: json[copied..<number])
                    text.append(contentsOf: date.utf8)
                    copied = index + mark.count
                }
                index += mark.count
                continue
            default: break
            }
            index += 1
        }
        guard copied > 0 else { return json }
        text.append(contentsOf: json[copied...])
        return text
    }

    private static func isMarked(_ index: Int, _ json: borrowing Span<UInt8>) -> Bool {
        guard index + mark.count <= json.count else { return false }
        for offset in mark.indices where json[index + offset] != mark[offset] { return false }
        return index + mark.count == json.count || !(0x30...0x39 ~= json[index + mark.count])
    }

    private static func date(_ place: Range<Int>, _ json: borrowing Span<UInt8>) -> String? {
        let digits = json.extracting(place).withUnsafeBufferPointer { String(decoding: $0, as: UTF8.self) }
        guard let seconds = Double(digits), abs(seconds) < 1e12 else { return nil }
        let millis = Int((seconds * 1_000).rounded()) + 978_307_200_000
        return DateText.text(millis: millis).map { "\"\($0)\"" }
    }
}
