import Foundation

/// Decodes text that users save with an editor or a shell.
package enum UserText {
    /// Decodes UTF-8, or UTF-16 with a byte-order mark, and omits the mark.
    /// - Returns: nil for any other content, including text with a NUL character, such as unmarked UTF-16.
    package static func decode(_ bytes: [UInt8]) -> String? {
        let text: String? = String(bytes: bytes, encoding: hasUTF16Mark(bytes) ? .utf16 : .utf8)
        return text?.utf8.contains(0) == false ? text : nil
    }

    /// Like `decode`, but replaces invalid UTF-8 with U+FFFD.
    package static func decodeRepairing(_ bytes: [UInt8]) -> String? {
        if hasUTF16Mark(bytes) || bytes.contains(0) { return decode(bytes) }
        return String(decoding: removingUTF8Mark(bytes), as: UTF8.self)
    }

    package static func hasUTF16Mark(_ bytes: some Sequence<UInt8>) -> Bool {
        bytes.starts(with: [0xFF, 0xFE]) || bytes.starts(with: [0xFE, 0xFF])
    }

    /// Removes a leading byte-order mark, for callers that parse UTF-8 without converting it to a string.
    package static func removingUTF8Mark(_ bytes: [UInt8]) -> [UInt8] {
        bytes.starts(with: "\u{FEFF}".utf8) ? Array(bytes.dropFirst(3)) : bytes
    }
}
