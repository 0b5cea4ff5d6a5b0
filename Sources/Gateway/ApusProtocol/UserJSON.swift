/// Helpers for JSON that users type or save from an editor.
package enum UserJSON {
    /// Converts UTF-16 text to UTF-8, and removes any byte-order mark. Windows editors and PowerShell often
    /// save files as UTF-16.
    ///
    /// The byte order can be detected because JSON starts with an ASCII character, whose other UTF-16 byte is
    /// zero (RFC 4627 section 3). Unrecognized input is returned unchanged, and fails validation later.
    package static func utf8(_ bytes: [UInt8]) -> [UInt8] {
        if bytes.starts(with: [0xEF, 0xBB, 0xBF]) { return Array(bytes.dropFirst(3)) }
        guard bytes.count >= 2, bytes.count.isMultiple(of: 2) else { return bytes }
        let isLittle: Bool
        switch (bytes[0], bytes[1]) {
        case (0xFF, 0xFE), (0x01..., 0x00): isLittle = true
        case (0xFE, 0xFF), (0x00, 0x01...): isLittle = false
        default: return bytes
        }
        let units = stride(from: 0, to: bytes.count, by: 2).map { index in
            let first = UInt16(bytes[index])
            let second = UInt16(bytes[index + 1])
            return isLittle ? second << 8 | first : first << 8 | second
        }
        let text = String(validating: units.first == 0xFEFF ? units[1...] : units[...], as: UTF16.self)
        return text.map { Array($0.utf8) } ?? bytes
    }

    /// Describes a JSON error, with a hint for common mistakes.
    package static func explain(_ error: JSONError, in bytes: [UInt8]) -> String {
        if error.reason == .duplicateMember, bytes.indices.contains(error.offset) {
            let name = bytes[error.offset...].prefix(80).prefix { $0 != UInt8(ascii: "\"") }
            return "\(error): \"\(String(decoding: name, as: UTF8.self))\""
        }
        guard error.reason == .syntax, bytes.indices.contains(error.offset) else { return "\(error)" }
        let hint: String? =
            switch bytes[error.offset] {
            case UInt8(ascii: "'"): "strings must be enclosed in double quotes"
            case UInt8(ascii: "}") where isAfterComma(error.offset, bytes),
                UInt8(ascii: "]") where isAfterComma(error.offset, bytes):
                "remove the trailing comma"
            case UInt8(ascii: "/"), UInt8(ascii: "#"): "JSON does not allow comments"
            case UInt8(ascii: "a")...UInt8(ascii: "z"), UInt8(ascii: "A")...UInt8(ascii: "Z"):
                isForm(bytes)
                    ? "expected JSON, but found form data (NAME=VALUE)"
                    : "strings must be enclosed in double quotes"
            default: nil
            }
        return hint.map { "\(error): \($0)" } ?? "\(error)"
    }

    private static func isAfterComma(_ offset: Int, _ bytes: [UInt8]) -> Bool {
        let before = bytes[..<offset].last { ![0x20, 0x0A, 0x0D, 0x09].contains($0) }
        return before == UInt8(ascii: ",")
    }

    private static func isForm(_ bytes: [UInt8]) -> Bool {
        let name = bytes.prefix { $0 != UInt8(ascii: "=") }
        return name.count < min(bytes.count, 100)
            && name.allSatisfy { $0 > 0x20 && $0 != UInt8(ascii: "{") && $0 != UInt8(ascii: "\"") }
    }
}
