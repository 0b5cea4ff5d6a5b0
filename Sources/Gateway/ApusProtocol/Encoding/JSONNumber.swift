/// The spellings of a JSON number.
package enum JSONNumber {
    private static let digitsMax: Int = 400
    private static let zero: UInt8 = UInt8(ascii: "0")
    private static let minus: UInt8 = UInt8(ascii: "-")
    private static let point: UInt8 = UInt8(ascii: ".")

    /// Whether a byte can be part of a number.
    package static func allows(_ byte: UInt8) -> Bool {
        switch Unicode.Scalar(byte) {
        case "+", "-", ".", "e", "E": true
        default: byte &- zero < 10
        }
    }

    /// Rewrites a number without an exponent or needless zeros. Returns nil for any other text.
    ///
    /// Stored request fingerprints depend on the result, so it must never change.
    package static func plainDigits(_ text: ArraySlice<UInt8>) -> [UInt8]? {
        guard text.count <= digitsMax, text.allSatisfy(allows) else { return nil }
        let bytes = Array(text)
        guard (try? JSONScanner.validate(bytes.span)) != nil else { return nil }
        let parts = bytes.split { $0 == UInt8(ascii: "e") || $0 == UInt8(ascii: "E") }
        let exponent: Int? = parts.count == 1 ? 0 : Int(String(decoding: parts[1], as: UTF8.self))
        guard let exponent, exponent.magnitude <= digitsMax else { return nil }
        let halves = parts[0].drop { $0 == minus }.split(separator: point)
        let zeros = [UInt8](repeating: zero, count: abs(exponent))
        let padded: [UInt8] = zeros + Array(halves.joined()) + zeros
        let wholeCount = zeros.count + halves[0].count + exponent
        let whole = padded.prefix(wholeCount).drop { $0 == zero }
        var fraction = padded.dropFirst(wholeCount)
        while fraction.last == zero { fraction.removeLast() }

        var digits: [UInt8] = whole.isEmpty ? [zero] : Array(whole)
        if !fraction.isEmpty { digits += [point] + fraction }
        if bytes[0] == minus, digits != [zero] { digits.insert(minus, at: 0) }
        return digits
    }
}
