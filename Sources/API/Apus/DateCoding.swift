import ApusBase
import ApusProtocol
import Foundation
import Synchronization

/// The date strategies for user values. Decoding accepts numbers and common text formats. Encoding uses the
/// `DateMarker` format.
enum DateCoding {
    /// A random prefix that marks encoded dates for later replacement, because Foundation cannot emit custom
    /// number formats. The prefix never leaves the process, so user strings cannot be mistaken for dates.
    private static let placeholderPrefix: String = {
        (0..<4).map { _ in String(UInt32.random(in: 1 << 31 ... .max), radix: 16) }.joined()
    }()
    private static let quotedPrefixBytes = Array("\"\(placeholderPrefix)".utf8)
    /// The number of dates that this process has encoded. `withDatePlaceholders` skips the search for
    /// placeholders if the count did not change during encoding.
    private static let encodedDateCount = Atomic<Int>(0)

    @Sendable static func write(_ date: Date, _ encoder: any Encoder) throws {
        var container = encoder.singleValueContainer()
        let seconds = date.timeIntervalSinceReferenceDate
        // If `DateMarker` cannot represent the date, fall back to a plain number, which the encoder may
        // reject.
        guard let json = DateMarker.json(secondsSince2001: seconds) else {
            return try container.encode(seconds)
        }
        encodedDateCount.add(1, ordering: .relaxed)
        try container.encode(placeholderPrefix + json)
    }

    /// Runs `encode` and replaces the date placeholders in its output.
    static func withDatePlaceholders(_ encode: () throws -> [UInt8]) rethrows -> [UInt8] {
        let before = encodedDateCount.load(ordering: .relaxed)
        let json = try encode()
        return encodedDateCount.load(ordering: .relaxed) == before ? json : replacingPlaceholders(json)
    }

    private static func replacingPlaceholders(_ json: [UInt8]) -> [UInt8] {
        var result = [UInt8]()
        var index = 0
        result.reserveCapacity(json.count)
        while index < json.count {
            guard json[index] == quotedPrefixBytes[0], json[index...].starts(with: quotedPrefixBytes) else {
                result.append(json[index])
                index += 1
                continue
            }
            let start = index + quotedPrefixBytes.count
            let end = json[start...].firstIndex(of: quotedPrefixBytes[0]) ?? json.endIndex
            result.append(contentsOf: json[start..<end])
            index = end + 1
        }
        return result
    }

    @Sendable static func read(_ decoder: any Decoder) throws -> Date {
        let container = try decoder.singleValueContainer()
        if let seconds = try? container.decode(Double.self) {
            return Date(timeIntervalSinceReferenceDate: seconds)
        }
        let text = try container.decode(String.self)
        guard let date = SQLDate.date(from: text) else {
            throw DecodingError.dataCorruptedError(
                in: container,
                debugDescription: """
                    "\(text.prefix(40))" is not a valid date; expected a format like \
                    2026-07-01T09:00:00Z
                    """)
        }
        return date
    }
}

extension Timestamp {
    /// Converts a date, rounding to microseconds. Dates before 1970 become 1970, and dates that are too large
    /// become `distantFuture`.
    public init(_ date: Date) {
        // Whole seconds and the fraction are converted separately, which keeps the result exact until 2270.
        let seconds = date.timeIntervalSinceReferenceDate
        let whole = seconds.rounded(.down)
        guard whole > -978_307_201, !seconds.isNaN else {
            self.init(rawValue: 0)
            return
        }
        guard whole < 0x1p43 else {
            self.init(rawValue: .max)
            return
        }
        let rest = Int64(((seconds - whole) * 1_000_000).rounded())
        self.init(rawValue: UInt64(max(0, (Int64(whole) + 978_307_200) * 1_000_000 + rest)))
    }
}

extension Date {
    /// Creates a date from a timestamp.
    public init(_ time: Timestamp) {
        // Convert through `Date`'s epoch, 2001, to preserve its full precision.
        let seconds = Int64(time.rawValue / 1_000_000) - 978_307_200
        self.init(
            timeIntervalSinceReferenceDate: Double(seconds) + Double(time.rawValue % 1_000_000) / 1_000_000)
    }
}

/// A timestamp is encoded as a `Date`. A far-future timestamp that `Date` cannot represent exactly is encoded
/// as microseconds since 1970.
extension Timestamp: Codable {
    /// The threshold from which a decoded number is read as microseconds instead of seconds. No realistic
    /// date in seconds is this large.
    private static let microsMin: UInt64 = 1 << 53

    public init(from decoder: any Decoder) throws {
        let container = try decoder.singleValueContainer()
        if let micros = try? container.decode(UInt64.self), micros >= Self.microsMin {
            self.init(rawValue: micros)
        } else {
            self.init(try container.decode(Date.self))
        }
    }

    public func encode(to encoder: any Encoder) throws {
        var container = encoder.singleValueContainer()
        let date = Date(self)
        if rawValue >= Self.microsMin, Timestamp(date) != self {
            try container.encode(rawValue)
        } else {
            try container.encode(date)
        }
    }
}
