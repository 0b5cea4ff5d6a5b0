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

    static let writesPerFile: UInt32 = 900

    private let timeline: Timeline
    private let node: UInt64
    /// The sequence number of the next heartbeat, or nil until the node's last heartbeat has been read.
    private var nextSequence: UInt32?
    /// The files that remained after the last deletion of outdated files.
    private var keptFiles: Set<Heartbeat.File> = []

    init(_ timeline: Timeline, node: UInt64) {
        self.timeline = timeline
        self.node = node
    }

    /// Uploads a heartbeat, and then deletes the node's outdated files.
    /// - Parameters:
    ///   - heartbeat: The heartbeat, without its sequence number.
    ///   - hasOlderReaders: Whether to update file 0 too, for running nodes of an earlier release.
    mutating func write(_ heartbeat: Heartbeat, hasOlderReaders: Bool) async throws {
        let sequence = try await sequenceToWrite()
        var numbered = heartbeat
        numbered.sequence = sequence
        let bytes = Array(try JSONEncoder().encode(numbered))
        let number = sequence / Self.writesPerFile
        let file = Heartbeat.File(node: node, number: UInt64(number))
        do {
            try await timeline.write(bytes, to: timeline.file(file))
            nextSequence = sequence &+ 1
        } catch {
            // The store may accept no further version of this file.
            nextSequence = (number + 1) &* Self.writesPerFile
            throw error
        }
        var written: Set<Heartbeat.File> = [file]
        if hasOlderReaders, number > 0 {
            let first = Heartbeat.File(node: node)
            try await timeline.write(bytes, to: timeline.file(first))
            written.insert(first)
        }
        guard written != keptFiles else { return }
        // A failed deletion is repeated only with the next file, so that it cannot delay every heartbeat.
        keptFiles = written
        try await timeline.deleteHeartbeats { $0.node == node && !written.contains($0) }
    }

    private func sequenceToWrite() async throws -> UInt32 {
        if let nextSequence { return nextSequence }
        if let last = try await timeline.heartbeats()[node]?.sequence { return last &+ 1 }
        // After damage or a rollback, the last file's number of versions is unknown, so start the next file.
        let lastFile = try await timeline.heartbeatFiles().last { $0.node == node && $0.number > 0 }
        guard let lastFile else { return 0 }
        return UInt32(truncatingIfNeeded: lastFile.number + 1) &* Self.writesPerFile
    }
}
