/// Appends JSON strings and numbers to a byte array. The caller writes the surrounding structure.
package enum JSONWriter {
    /// Which characters of a string are escaped.
    package enum Escaping: Sendable {
        /// Escapes only the characters that RFC 8259 section 7 requires.
        case minimal
        /// Matches `JSONEncoder`, which also escapes `/`. Stored values use this form.
        case foundation
        /// Like `minimal`, but also escapes DEL and C1 control characters, so that the text is safe to print
        /// in a terminal.
        case terminal
    }

    /// Appends a quoted string with the minimal escaping of RFC 8259 section 7.
    package static func append(string: String, to bytes: inout [UInt8]) {
        append(string: string, escaping: .minimal, to: &bytes)
    }

    /// Appends a string with its quotes.
    /// - Returns: whether the string contains a control character.
    @discardableResult
    package static func append(string: String, escaping: Escaping, to bytes: inout [UInt8]) -> Bool {
        let (escapesSlash, escapesC1) = (escaping == .foundation, escaping == .terminal)
        var (text, hasControl) = (string, false)
        bytes.append(UInt8(ascii: "\""))
        text.withUTF8 { utf8 in
            // Copy the bytes between escapes in bulk. Most strings need only one copy.
            var runStart = 0
            for index in 0..<utf8.count {
                let byte = utf8[index]
                // Detect the C1 controls U+0080 to U+009F, which UTF-8 encodes as 0xC2 followed by 0x80 to
                // 0x9F.
                let isC1 = escapesC1 && byte & 0xE0 == 0x80 && utf8[index - 1] == 0xC2
                let isControl = byte < 0x20 || isC1 || escapesC1 && byte == 0x7F
                guard isControl || byte == 0x22 || byte == 0x5C || escapesSlash && byte == 0x2F else {
                    continue
                }
                bytes.append(contentsOf: utf8[runStart..<(isC1 ? index - 1 : index)])
                appendEscape(of: byte, escaping, to: &bytes)
                (runStart, hasControl) = (index + 1, hasControl || isControl)
            }
            bytes.append(contentsOf: utf8[runStart..<utf8.count])
        }
        bytes.append(UInt8(ascii: "\""))
        return hasControl
    }

    /// Appends a whole number in decimal.
    package static func append(integer: UInt64, to bytes: inout [UInt8]) {
        withUnsafeTemporaryAllocation(of: UInt8.self, capacity: 20) { digits in
            var (value, start) = (integer, digits.count)
            repeat {
                start -= 1
                digits[start] = UInt8(ascii: "0") + UInt8(value % 10)
                value /= 10
            } while value > 0
            bytes.append(contentsOf: UnsafeBufferPointer(rebasing: digits[start...]))
        }
    }

    /// Appends already encoded JSON text.
    @inline(__always)
    package static func append(raw: String, to bytes: inout [UInt8]) {
        var raw = raw
        raw.withUTF8 { bytes.append(contentsOf: $0) }
    }

    /// Appends `{"group":…,"code":…,"message":…,"metadata":{…}}`, with the metadata sorted by key.
    package static func append(error: ActorError, to bytes: inout [UInt8]) {
        append(raw: "{\"group\":", to: &bytes)
        append(string: error.group, to: &bytes)
        append(raw: ",\"code\":", to: &bytes)
        append(string: error.code, to: &bytes)
        append(raw: ",\"message\":", to: &bytes)
        append(string: error.message, to: &bytes)
        append(raw: ",\"metadata\":{", to: &bytes)
        for (index, (name, value)) in error.metadata.sorted(by: { $0.key < $1.key }).enumerated() {
            if index > 0 { bytes.append(UInt8(ascii: ",")) }
            append(string: name, to: &bytes)
            bytes.append(UInt8(ascii: ":"))
            append(string: value, to: &bytes)
        }
        append(raw: "}}", to: &bytes)
    }

    private static func appendEscape(of byte: UInt8, _ escaping: Escaping, to bytes: inout [UInt8]) {
        bytes.append(UInt8(ascii: "\\"))
        switch byte {
        case 0x22, 0x2F, 0x5C: bytes.append(byte)
        case 0x08 where escaping == .foundation: bytes.append(UInt8(ascii: "b"))
        case 0x0C where escaping == .foundation: bytes.append(UInt8(ascii: "f"))
        case 0x09: bytes.append(UInt8(ascii: "t"))
        case 0x0A: bytes.append(UInt8(ascii: "n"))
        case 0x0D: bytes.append(UInt8(ascii: "r"))
        default: append(raw: (byte < 0x10 ? "u000" : "u00") + String(byte, radix: 16), to: &bytes)
        }
    }
}
