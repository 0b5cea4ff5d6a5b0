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

extension UInt8 {
    /// The value of an ASCII hexadecimal digit in either case, or nil for any other byte.
    package var hexValue: UInt8? {
        switch self {
        case UInt8(ascii: "0")...UInt8(ascii: "9"): self - UInt8(ascii: "0")
        case UInt8(ascii: "A")...UInt8(ascii: "F"): self - UInt8(ascii: "A") + 10
        case UInt8(ascii: "a")...UInt8(ascii: "f"): self - UInt8(ascii: "a") + 10
        default: nil
        }
    }
}
