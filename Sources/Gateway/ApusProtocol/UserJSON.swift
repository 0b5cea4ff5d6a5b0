/// Helpers for JSON that users type or save from an editor.
package enum UserJSON {
    /// Describes a JSON error, with a hint for common mistakes.
    package static func explain(_ error: JSONError, in bytes: [UInt8]) -> String {
        // UTF-16 without a byte-order mark can be valid UTF-8, but has zero bytes.
        if error.reason == .notUTF8 || bytes.contains(0) { return "\(error); encode the JSON as UTF-8" }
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
