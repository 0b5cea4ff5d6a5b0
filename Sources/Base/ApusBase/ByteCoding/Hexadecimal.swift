extension Sequence<UInt8> {
    /// The bytes as lowercase hexadecimal digits.
    package var hex: String { map { UInt64($0).hexadecimal(digits: 2) }.joined() }
}

extension UInt64 {
    /// Returns the number in lowercase hexadecimal, with leading zeros up to a length of `digits`.
    package func hexadecimal(digits: Int) -> String {
        let text = String(self, radix: 16)
        return String(repeating: "0", count: Swift.max(0, digits - text.utf8.count)) + text
    }
}
