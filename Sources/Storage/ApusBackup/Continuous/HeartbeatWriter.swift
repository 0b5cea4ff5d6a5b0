import Foundation

/// Uploads a node's heartbeats. It has its own task, so that a failing heartbeat delays no records.
///
/// A bucket with versioning keeps every upload, and may limit the versions of one key. The writer therefore
/// continues in a new file after `writesPerFile` heartbeats, or after a failure.
struct HeartbeatWriter {
    /// The result of one of the shipper's rounds.
    struct Request {
        /// The heartbeat, or nil if the node has nothing to state.
        var heartbeat: Heartbeat?
        var roundStart: ContinuousClock.Instant
    }

    static let writesPerFile: UInt64 = 900

    private let timeline: Timeline
    private let node: UInt64
    /// The sequence number of the next heartbeat, or nil until the node's last heartbeat has been read.
    private var nextSequence: UInt64?
    /// The file of the last numbered heartbeat that was uploaded. Earlier files are outdated.
    private(set) var currentFile: Heartbeat.File?

    init(_ timeline: Timeline, node: UInt64) {
        self.timeline = timeline
        self.node = node
    }

    /// Uploads a heartbeat with the next sequence number.
    mutating func write(_ heartbeat: Heartbeat) async throws {
        let sequence = try await sequenceToWrite()
        var numbered = heartbeat
        numbered.sequence = sequence
        let number = sequence / Self.writesPerFile
        let file = Heartbeat.File(node: node, number: number)
        do {
            try await upload(numbered, to: file)
            nextSequence = sequence &+ 1
        } catch {
            // The store may accept no further version of this file.
            nextSequence = (number + 1) &* Self.writesPerFile
            throw error
        }
        currentFile = file
    }

    private func upload(_ heartbeat: Heartbeat, to file: Heartbeat.File) async throws {
        try await timeline.write(Array(JSONEncoder().encode(heartbeat)), to: timeline.file(file))
    }

    private func sequenceToWrite() async throws -> UInt64 {
        if let nextSequence { return nextSequence }
        if let last = try await timeline.heartbeats(of: [node])[node]?.sequence { return last &+ 1 }
        // After damage or an upgrade, the last file's number of versions is unknown, so start the next file.
        let lastFile = try await timeline.heartbeatFiles().last { $0.node == node }
        guard let lastFile else { return 0 }
        return (lastFile.number + 1) &* Self.writesPerFile
    }
}
