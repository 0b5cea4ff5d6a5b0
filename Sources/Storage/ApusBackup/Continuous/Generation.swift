import ApusBase
import Foundation

/// The metadata for a period of one node's continuous backup. A node starts a new generation whenever its
/// partitions, their base backups, the access tokens or the settings change. Each `Segment` belongs to one
/// generation.
///
/// All times in a continuous backup are in microseconds since 1970.
package struct Generation: Codable, Sendable {
    struct Name: Hashable, Comparable, Sendable, CustomStringConvertible {
        var time: UInt64
        var node: UInt64

        var description: String { "\(time)-\(node)" }
        var fileName: String { "\(self).json" }
        static func < (a: Self, b: Self) -> Bool { (a.time, a.node) < (b.time, b.node) }
    }

    /// A base backup: a full copy of one partition's state store, onto which a restore replays later records.
    struct Base: Codable, Hashable, Sendable {
        /// A time at which the base backup matched the partition's state.
        var time: UInt64
        /// The files of the copy, or nil if the partition was empty.
        var part: BackupManifest.Part?

        var position: UInt64 { part?.position ?? 0 }
        var hash: UInt64 { part.flatMap { UInt64($0.hash, radix: 16) } ?? 0 }
    }

    /// A range of a partition's log that was not shipped. Times from the start of the gap until the next base
    /// backup cannot be restored.
    struct Gap: Codable, Hashable, Sendable {
        /// The last time before the gap that can be restored.
        var after: UInt64
        /// The position after which shipping resumed.
        var position: UInt64
        /// Whether the partition's log diverged from the records already shipped, for example after a forced
        /// promotion lost data.
        var isFork: Bool
    }

    struct Entry: Codable, Sendable {
        /// The owner's epoch, or 0 on a single node. Readers use it to ignore the late uploads of a former
        /// owner.
        var epoch: UInt64
        /// The latest base backup, or nil during a gap.
        var base: Base?
        /// The most recent gap, even if it has ended.
        var gap: Gap?
        /// The position of the last shipped record. `hash` is that record's hash, or nil directly after a
        /// gap.
        var position: UInt64
        var hash: UInt64?
        /// The time before which all committed records have been shipped.
        var completeAt: UInt64

        var mark: ShippingMark { ShippingMark(position: position, completeAt: completeAt) }

        /// The files of the base backup. There are none during a gap, or for an empty partition.
        var baseFiles: [String] { base?.part?.files ?? [] }

        /// Whether there is a base backup, and later records have been shipped.
        var hasRecordsAfterBase: Bool {
            guard let base else { return false }
            return position > base.position
        }

        /// Whether there is a base backup of at least this age. One from after `now` counts as new.
        func hasBase(agedAtLeast age: UInt64, at now: UInt64) -> Bool {
            guard let base else { return false }
            return now - min(now, base.time) >= age
        }

        /// Whether a record continues the shipped hash chain. Directly after a gap, any record does.
        func isContinued(byRecordAfter previousHash: UInt64) -> Bool { hash == nil || hash == previousHash }

        /// Returns the entry of a partition that no node has shipped yet.
        static func atLogStart(epoch: UInt64, base: Base?) -> Entry {
            Entry(epoch: epoch, base: base, position: 0, hash: 0, completeAt: 0)
        }

        /// Skips the records through `position`. Extends the current gap if no base backup has ended it yet.
        mutating func beginGap(resumingAfter position: LogPosition, isFork: Bool) {
            let open = base == nil ? gap : nil
            gap = Gap(
                after: open?.after ?? completeAt, position: position.rawValue,
                isFork: isFork || open?.isFork == true)
            base = nil
            self.position = position.rawValue
            hash = nil
        }
    }

    /// The node's clocks at the start of a generation.
    struct Clock: Codable, Sendable {
        /// The largest difference between the system clock and the clock of the records that is ignored.
        static let toleranceMicros: UInt64 = 1_000_000

        /// The time at which the node's process started.
        var processStart: UInt64
        /// The system clock. All other times in a backup come from the clock of the records.
        var systemTime: UInt64

        /// Returns how far the system clock was ahead of `recordTime`, or 0 if that is within the tolerance.
        func significantOffset(from recordTime: UInt64) -> Int64 {
            let offset = Int64(systemTime) - Int64(recordTime)
            return offset.magnitude > Self.toleranceMicros ? offset : 0
        }

        /// Returns what remains of an offset between the two clocks, which `SteadyClock` reduces by 1% of the
        /// elapsed time.
        static func offset(_ offset: Int64, after elapsed: Int64) -> Int64 {
            let correction = max(0, elapsed) / 100
            return offset.signum() * max(0, abs(offset) - correction)
        }
    }

    /// The cluster's identity, access tokens and settings. Its `parts` array is empty.
    var manifest: BackupManifest
    /// The format version that the node's data directory is marked with.
    var version: UInt8?
    /// The entries by partition number.
    var entries: [Int: Entry] = [:]
    /// The final entries of the partitions that the node released, or that began a gap, since its previous
    /// generation. This property and the next two are absent before format version 5.
    var ended: [Int: Entry]?
    var clock: Clock?
    /// The version of the partition map from which the access tokens were read.
    var mapVersion: UInt64?

    /// Whether the node that wrote the generation also wrote heartbeats.
    var hasHeartbeats: Bool { version.map { $0 >= FormatVersion.v5.rawValue } ?? false }

    package var files: [String] { entries.values.flatMap { $0.baseFiles } }

    /// Decodes a generation file. Returns nil if the file is damaged.
    package static func decode(_ bytes: [UInt8]) -> Generation? {
        guard let found = try? JSONDecoder().decode(Self.self, from: Data(bytes)) else { return nil }
        return found.isValid ? found : nil
    }

    private var isValid: Bool {
        guard manifest.origin != nil else { return false }
        if let clock, clock.systemTime >= Timeline.timeMax { return false }
        return entries.allSatisfy { partition, entry in
            let hasValidPart = entry.base?.part?.isValid ?? true
            return hasValidPart && (0..<manifest.partitions).contains(partition)
        }
    }
}
