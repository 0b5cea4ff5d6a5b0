import ApusBase
import ApusProtocol
import Foundation

/// Formats times, sizes and values for display.
package enum Phrases {
    static func partitions(_ count: Int) -> String { count == 1 ? "1 partition" : "\(count) partitions" }

    /// Formats a duration, such as `340 ms`, `4.2 s`, `3m 12s`, `5h 03m` or `2d 04h`.
    package static func duration(_ seconds: Double) -> String {
        let seconds = max(0, seconds)
        if seconds < 0.9995 { return "\(Int((seconds * 1_000).rounded())) ms" }
        if seconds < 59.95 { return "\(Double(Int((seconds * 10).rounded())) / 10) s" }
        let whole = Int(seconds.rounded())
        func twoDigits(_ value: Int) -> String { value < 10 ? "0\(value)" : String(value) }
        if whole < 3_600 { return "\(whole / 60)m \(twoDigits(whole % 60))s" }
        if whole < 86_400 { return "\(whole / 3_600)h \(twoDigits(whole / 60 % 60))m" }
        return "\(whole / 86_400)d \(twoDigits(whole / 3_600 % 24))h"
    }

    /// Formats a date and time, such as `2026-11-23 03:26:40 UTC`.
    package static func time(_ instant: Instant) -> String {
        "\(Date(timeIntervalSince1970: instant.seconds.rounded(.down)).formatted(dateFormat)) UTC"
    }

    /// Formats a time of day, such as `03:26:40.133`.
    package static func timeOfDay(_ instant: Instant) -> String {
        let millis = (instant.seconds * 1_000).rounded()
        let rest = 1_000 + Int(millis.truncatingRemainder(dividingBy: 1_000))
        let text = Date(timeIntervalSince1970: (millis / 1_000).rounded(.down)).formatted(dateFormat)
        return text.suffix(8) + "." + String(rest).dropFirst()
    }

    /// Formats the remaining time, such as `in 2d 04h`. Returns `now` if the time has passed.
    package static func remainingTime(_ instant: Instant, _ now: Instant) -> String {
        instant > now ? "in \(duration(instant - now))" : "now"
    }

    package static func bytes(_ count: UInt64) -> String {
        switch count {
        case ..<10_240: "\(count) bytes"
        case ..<(10 << 20): "\(count >> 10) KiB"
        default: "\(count >> 20) MiB"
        }
    }

    /// Formats a value on one line, truncated to `columns`.
    package static func preview(_ value: JSONValue?, _ columns: Int = 48) -> String {
        guard let value, value != .null else { return "" }
        return truncated(value.description, columns)
    }

    package static func truncated(_ text: String, _ columns: Int) -> String {
        text.count <= columns ? text : text.prefix(columns - 1) + "…"
    }

    /// Replaces line breaks and control characters in untrusted text with spaces.
    package static func oneLine(_ text: String) -> String {
        String(text.map { isControl($0) ? " " : $0 })
    }

    private static func isControl(_ character: Character) -> Bool {
        if character.isNewline { return true }
        return character.unicodeScalars.contains {
            $0.properties.generalCategory == .control || $0.properties.isBidiControl
        }
    }

    private static let dateFormat = Date.ISO8601FormatStyle(dateTimeSeparator: .space).year().month().day()
        .time(includingFractionalSeconds: false)
}
