import Foundation

/// A time zone that uses the rules compiled into Foundation.
///
/// On Linux, system updates do not change these rules, so they are only a fallback for names without a zone
/// file. Schedules created by earlier releases can use such names, for example abbreviations.
package struct FoundationZone: ZoneRules {
    private let zone: TimeZone

    /// Looks up a time zone by name. Returns nil if Foundation does not recognize the name.
    package init?(_ name: String) {
        guard !Self.isMalformedOffset(name) else { return nil }
        let known =
            TimeZone(identifier: name)
            ?? TimeZone.knownTimeZoneIdentifiers
            .first { $0.lowercased() == name.lowercased() }.flatMap { TimeZone(identifier: $0) }
        guard let known else { return nil }
        zone = known
    }

    /// Whether the name is a malformed offset. Foundation traps on some such names while holding its cache
    /// lock.
    private static func isMalformedOffset(_ name: String) -> Bool {
        guard ["GMT+", "GMT-", "UTC+", "UTC-"].contains(where: name.hasPrefix) else { return false }
        func placeholder(for character: Character) -> Character {
            if character.isASCII, character.isNumber { return "9" }
            return character == "." ? ":" : character
        }
        let shape = String(name.dropFirst(4).map(placeholder))
        return !["9", "99", "9999", "9:99", "99:99", "999999", "99:99:99"].contains(shape)
    }

    package func offset(at time: Int) -> Int {
        zone.secondsFromGMT(for: Date(timeIntervalSince1970: Double(time)))
    }

    package func transition(after time: Int) -> Int? {
        zone.nextDaylightSavingTimeTransition(after: Date(timeIntervalSince1970: Double(time)))
            .map { Int($0.timeIntervalSince1970.rounded()) }
            // Discard a result that is not later than `time`. Foundation can return one if `time` is exactly
            // a transition.
            .flatMap { $0 > time ? $0 : nil }
    }
}
