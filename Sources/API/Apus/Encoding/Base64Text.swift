import ApusBase
import Foundation

/// The decoding strategy for `Data` in user values.
enum Base64Text {
    /// Accepts both alphabets of RFC 4648, because Pydantic writes the URL-safe one.
    @Sendable static func read(_ decoder: any Decoder) throws -> Data {
        let container = try decoder.singleValueContainer()
        let text = try container.decode(String.self)
        guard let data = Data(base64Encoded: text) ?? Base64.decodeAnyAlphabet(text.utf8).map({ Data($0) })
        else {
            throw DecodingError.dataCorruptedError(in: container, debugDescription: "it is not valid Base64")
        }
        return data
    }
}
