import ApusBase
import Foundation

/// Parses dates in HTTP headers.
package enum HTTPDate {
    /// Parses the three header formats of RFC 9110, section 5.6.7.
    package static func parse(header: String) -> Date? {
        var words = header.lowercased().split { " ,-".contains($0) }.dropFirst().filter { $0 != "gmt" }
        guard words.count == 4 else { return nil }
        // Reorder the asctime format, "Sun Nov  6 08:49:37 1994", to day, month, year and time.
        if words[2].contains(":") { words = [words[1], words[0], words[3], words[2]] }
        guard let day = Int(words[0]), let month = months.firstIndex(of: words[1]) else { return nil }
        func padded(_ number: Int) -> String { number < 10 ? "0\(number)" : "\(number)" }
        let year = words[2].count == 2 ? (words[2] < "70" ? "20" : "19") + words[2] : String(words[2])
        return SQLDate.date(from: "\(year)-\(padded(month + 1))-\(padded(day)) \(words[3])")
    }

    private static let months = "jan feb mar apr may jun jul aug sep oct nov dec".split(separator: " ")
}
