import ApusBase

/// Marks dates in stored JSON so that HTTP responses can show them as text.
///
/// Foundation encodes a `Date` as seconds since 2001. Actor state, log records and Swift clients use that
/// number, but other clients expect text. To tell dates from other numbers, Apus appends a zero exponent, as
/// in `804589200.25E+000`. The suffix does not change the number's value, and no ordinary encoder writes it.
package enum DateMarker {
    /// The suffix that marks a number as a date.
    static let mark = Array("E+000".utf8)

    /// Encodes a date as a JSON number with the marker. Returns `nil` if the number is so large that it needs
    /// an exponent (such as 1e20), or is not finite.
    package static func json(secondsSince2001 seconds: Double) -> String? {
        let text = abs(seconds) < 1 ? withoutNegativeExponent(seconds) : "\(seconds)"
        let digits = text.hasSuffix(".0") ? text.dropLast(2) : text[...]
        return digits.utf8.allSatisfy { 0x30...0x39 ~= $0 || $0 == 0x2D || $0 == 0x2E }
            ? digits + "E+000" : nil
    }

    /// Writes 1.5e-06 as 0.0000015, because a number cannot have both an exponent and the marker.
    private static func withoutNegativeExponent(_ number: Double) -> String {
        let parts = "\(number)".split(separator: "e")
        guard parts.count == 2, let exponent = Int(parts[1]), exponent < 0 else { return "\(number)" }
        let sign = number < 0 ? "-" : ""
        let zeros = String(repeating: "0", count: -exponent - 1)
        let digits: String = parts[0].filter(\.isNumber)
        return "\(sign)0.\(zeros)\(digits)"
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
        asText(json, formatter: timestamp(secondsSince2001:))
    }

    /// Replaces the marked dates in well-formed JSON with strings.
    /// - Parameter formatter: Converts seconds since 2001 to text that needs no escaping. If it returns nil,
    ///   the number stays.
    package static func asText(_ json: [UInt8], formatter: (Double) -> String?) -> [UInt8] {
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
                if let date = seconds(at: number..<index, span).flatMap(formatter) {
                    text.append(contentsOf: json[copied..<number])
                    text.append(UInt8(ascii: "\""))
                    text.append(contentsOf: date.utf8)
                    text.append(UInt8(ascii: "\""))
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

    /// The values of the numbers in a JSON text.
    package struct Numbers {
        /// The numbers that are spelled as Apus writes a date.
        package var dates: Set<Double> = []
        package var others: Set<Double> = []
    }

    /// Classifies the numbers in well-formed JSON.
    package static func numbers(in json: [UInt8]) -> Numbers {
        var numbers = Numbers()
        var index = 0
        while index < json.count {
            switch json[index] {
            case UInt8(ascii: "\""): index = JSONScanner.closingQuote(from: index, json.span) + 1
            case UInt8(ascii: "-"), UInt8(ascii: "0")...UInt8(ascii: "9"):
                let digits: ArraySlice<UInt8> = json[index...].prefix(while: JSONNumber.allows)
                index = digits.endIndex
                guard let number = Double(String(decoding: digits, as: UTF8.self)) else { continue }
                if isDate(digits, number) {
                    numbers.dates.insert(number)
                } else {
                    numbers.others.insert(number)
                }
            default: index += 1
            }
        }
        return numbers
    }

    /// A date that needs an exponent of its own, such as `1e+20`, cannot have the marker.
    private static func isDate(_ digits: ArraySlice<UInt8>, _ number: Double) -> Bool {
        if digits.suffix(mark.count).elementsEqual(mark) { return true }
        return digits.contains(UInt8(ascii: "e")) && json(secondsSince2001: number) == nil
    }

    private static func isMarked(_ index: Int, _ json: borrowing Span<UInt8>) -> Bool {
        guard index + mark.count <= json.count else { return false }
        for offset in mark.indices where json[index + offset] != mark[offset] { return false }
        return index + mark.count == json.count || !(0x30...0x39 ~= json[index + mark.count])
    }

    private static func seconds(at place: Range<Int>, _ json: borrowing Span<UInt8>) -> Double? {
        let digits = json.extracting(place).withUnsafeBufferPointer { String(decoding: $0, as: UTF8.self) }
        return Double(digits)
    }

    private static func timestamp(secondsSince2001 seconds: Double) -> String? {
        guard abs(seconds) < 1e12 else { return nil }
        let micros = microsWithinSecond(of: seconds)
        let unixSeconds = Int(seconds.rounded(.down)) + 978_307_200
        let millis = unixSeconds * 1_000 + micros / 1_000
        guard let text = DateText.text(millis: millis, alwaysWithMillis: micros > 0) else { return nil }
        guard !micros.isMultiple(of: 1_000) else { return text }
        let lastDigits = String(1_000_000 + micros).suffix(3)
        return "\(text.dropLast())\(lastDigits)Z"
    }

    /// Rounds the fraction to microseconds, but never into the next second, which may be in another year.
    ///
    /// Centuries away from 2001, several microseconds share one `Double`. The result is then the one that a
    /// client most likely sent: a whole millisecond, or the last microsecond.
    private static func microsWithinSecond(of seconds: Double) -> Int {
        let whole = seconds.rounded(.down)
        let fraction = seconds - whole
        let millis = (fraction * 1_000).rounded()
        if whole + millis / 1_000 == seconds { return Int(millis) * 1_000 }
        if seconds.nextUp == whole + 1 { return 999_999 }
        return min(Int((fraction * 1_000_000).rounded()), 999_999)
    }
}
