/// The set of storage and peer formats that a cluster or a data directory may contain.
///
/// A node writes and sends only formats that belong to its cluster's version, so every member can read them.
package struct FormatVersion: RawRepresentable, Hashable, Comparable, Sendable, CustomStringConvertible {
    package let rawValue: UInt8

    package init(rawValue: UInt8) { self.rawValue = rawValue }

    /// The initial version, which stores actors, queues, timers and workflow histories.
    package static let v1 = Self(rawValue: 1)
    /// Adds databases, schedules, run management, state edits, tokens and backups.
    package static let v2 = Self(rawValue: 2)
    /// Adds request fingerprints, interrupted steps and database changes that span several records.
    package static let v3 = Self(rawValue: 3)
    /// Adds blobs, state migrations, priorities and calls from turns.
    package static let v4 = Self(rawValue: 4)
    /// Adds the formats introduced after release 0.4. See docs/internals/formats.md.
    package static let v5 = Self(rawValue: 5)
    /// Adds the formats introduced after release 0.5. See docs/internals/formats.md.
    package static let v6 = Self(rawValue: 6)
    /// Adds the formats introduced after release 0.6. See docs/internals/formats.md.
    package static let v7 = Self(rawValue: 7)
    /// Adds the formats introduced after release 0.7. See docs/internals/formats.md.
    package static let v8: Self = Self(rawValue: 8)
    /// Adds the formats introduced after release 0.8. See docs/internals/formats.md.
    package static let v9: Self = Self(rawValue: 9)
    /// Adds the formats introduced after release 0.9. See docs/internals/formats.md.
    package static let v10: Self = Self(rawValue: 10)
    /// Adds the formats introduced after release 0.11. See docs/internals/formats.md.
    package static let v11: Self = Self(rawValue: 11)
    /// The newest version that this program supports.
    package static let current = v11
    /// The version of the previous release, which is the oldest one that this program writes. Data of
    /// earlier versions is only read.
    package static let oldestWritable: Self = v10

    package var description: String { String(rawValue) }

    package static func < (left: Self, right: Self) -> Bool { left.rawValue < right.rawValue }
}
