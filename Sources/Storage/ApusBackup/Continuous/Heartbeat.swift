import Foundation

/// A node's periodic statement of how far its partitions have been shipped. It distinguishes an idle node
/// from one whose uploads are missing (D65). `HeartbeatWriter` uploads it.
package struct Heartbeat: Codable, Sendable {
    /// Identifies one of the files that a node uses in turn. Numbers above 0 need format version 7.
    struct File: Hashable, Sendable {
        var node: UInt64
        var number: UInt64 = 0
    }

    var format: Int = 1
    var time: UInt64
    /// The time in the name of the node's current generation.
    var generation: UInt64
    /// The time at which the process started, which identifies the writer.
    var processStart: UInt64
    /// The node's retention period, in microseconds.
    var retention: UInt64
    /// Whether the node has shipped all of its records and stopped.
    var isFinal: Bool
    var marks: [Int: ShippingMark]
    /// Counts the node's heartbeats across restarts, and determines the file. Needs format version 7.
    var sequence: UInt64?

    /// Decodes a heartbeat file. Returns nil if the file is damaged.
    package static func decode(_ bytes: [UInt8]) -> Heartbeat? {
        guard let found = try? JSONDecoder().decode(Self.self, from: Data(bytes)), found.format == 1,
            max(found.time, found.generation) < Timeline.timeMax
        else { return nil }
        return found
    }
}

/// A statement that every record that a partition committed before `completeAt` is at or before `position`.
struct ShippingMark: Codable, Hashable, Sendable {
    var position: UInt64
    var completeAt: UInt64

    /// Returns a mark that requires the log to reach `position` for any restore time, and proves no time.
    static func requiring(_ position: UInt64) -> ShippingMark {
        ShippingMark(position: position, completeAt: 0)
    }
}
