import Foundation

/// Base64 for the modules that cannot import Foundation.
package enum Base64 {
    package static func encode(_ bytes: [UInt8]) -> [UInt8] { [UInt8](Data(bytes).base64EncodedData()) }
    package static func decode(_ text: String) -> [UInt8]? { Data(base64Encoded: text).map { [UInt8]($0) } }

    /// Encodes bytes with the URL-safe alphabet of RFC 4648, without padding.
    package static func encodeURLSafe(_ bytes: [UInt8]) -> [UInt8] {
        encode(bytes).compactMap { digit in
            switch digit {
            case UInt8(ascii: "+"): UInt8(ascii: "-")
            case UInt8(ascii: "/"): UInt8(ascii: "_")
            case UInt8(ascii: "="): nil
            default: digit
            }
        }
    }

    /// Decodes text in either alphabet of RFC 4648, with or without padding.
    package static func decodeAnyAlphabet(_ text: some Sequence<UInt8>) -> [UInt8]? {
        let standard: [UInt8] = text.map { digit in
            switch digit {
            case UInt8(ascii: "-"): UInt8(ascii: "+")
            case UInt8(ascii: "_"): UInt8(ascii: "/")
            default: digit
            }
        }
        let padding = repeatElement(UInt8(ascii: "="), count: (4 - standard.count % 4) % 4)
        return Data(base64Encoded: Data(standard + padding)).map { [UInt8]($0) }
    }
}
