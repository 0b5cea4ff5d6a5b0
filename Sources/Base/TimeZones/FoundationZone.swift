import Foundation

/// A time zone from the rules that are compiled into Foundation.
///
/// System updates do not change these rules on Linux, so they serve only names that have no zone file.
/// Earlier releases resolved every name this way, including abbreviations, and their schedules must keep
/// firing.
public struct FoundationZone: ZoneRules {
    private let zone: TimeZone

    /// Returns nil if Foundation does not know the name.
    public init?(_ name: String) {
        let known =
            TimeZone(identifier: name)
            ?? TimeZone.knownTimeZoneIdentifiers
            .first { $0.lowercased() == name.lowercased() }.flatMap { TimeZone(identifier: $0) }
        guard let known else { return nil }
        zone = known
    }

    public func offset(at time: Int) -> Int {
        zone.secondsFromGMT(for: Date(timeIntervalSince1970: Double(time)))
    }

    public func transition(after time: Int) -> Int? {
        zone.nextDaylightSavingTimeTransition(after: Date(timeIntervalSince1970: Double(time)))
            .map { Int($0.timeIntervalSince1970.rounded()) }
            // At the instant of a transition, Foundation may return that same transition.
            .flatMap { $0 > time ? $0 : nil }
    }
}
