import ApusBase
import Foundation

/// Decoding settings for JSON from third-party services, such as API responses and webhook requests.
package enum ForeignJSON {
    /// A decoder that reads a date as RFC 3339 text or as a Unix time in seconds or milliseconds.
    package static let decoder: JSONDecoder = {
        let decoder = JSONDecoder()
        decoder.dateDecodingStrategy = .custom { decoder in
            let container = try decoder.singleValueContainer()
            let number = try? container.decode(Double.self)
            let text = try number.map { "\($0)" } ?? container.decode(String.self)
            guard let date = number.map(date(unixTime:)) ?? SQLDate.date(from: text) else {
                throw DecodingError.dataCorruptedError(
                    in: container,
                    debugDescription: """
                        "\(text.prefix(40))" is not a valid date; expected a format like \
                        2026-07-01T09:00:00Z, or a Unix time in seconds or milliseconds
                        """)
            }
            return date
        }
        return decoder
    }()

    private static func date(unixTime number: Double) -> Date? {
        // Treat values below 1e11 as seconds: 1e11 seconds is in the year 5138, and 1e11 milliseconds is in
        // 1973. Also accept 31 December 9999 in seconds, which services often use to mean "never".
        if abs(number) < 1e11 || (253_402_214_400...253_402_300_799).contains(number) {
            return Date(timeIntervalSince1970: number)
        }
        return abs(number) <= 253_402_300_799_999 ? Date(timeIntervalSince1970: number / 1_000) : nil
    }
}
