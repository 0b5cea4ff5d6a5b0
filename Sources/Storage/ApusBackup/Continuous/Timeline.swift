import ApusBase
import ApusCrypto
import ApusTransport
import Foundation

/// The files of one continuous backup. A restored cluster keeps its ID but reuses log positions, so it starts
/// a new timeline.
package struct Timeline: Sendable {
    /// The contents of the file that identifies a timeline in the backup folder.
    struct Marker: Codable {
        static let currentFormat: Int = 1
        /// The value of `earliest` while the whole timeline is being deleted.
        static let beingDeleted: UInt64 = .max

        var format: Int = currentFormat
        var startedAt: UInt64
        /// The earliest time that can be restored, before format version 7. See `earliestTime(marker:)`.
        var earliest: UInt64 = 0
    }

    static let root: String = "continuous"
    /// The tolerated difference between the nodes' clocks, in microseconds.
    static let skewMax: UInt64 = 300_000_000
    /// The longest time without news of a partition that a restore accepts, in microseconds. It covers the
    /// interval between heartbeats, a slow upload, and small differences between clocks.
    static let silenceMax: UInt64 = 10_000_000
    /// The same limit for a partition that its owner has released.
    static let handoverMax: UInt64 = 3_000_000
    /// A bound on all times in a backup, so that calculations with them cannot overflow.
    static let timeMax: UInt64 = 1 << 61
    static let concurrentRequestsMax: Int = 16
    private static let heartbeatListingsMax: Int = 2

    let store: any BackupStore
    /// The timeline's name, in the form `CLUSTER-ID.SUFFIX`.
    package let name: String

    package var cluster: String { String(name.prefix { $0 != "." }) }
    var markerFile: String { directory + ".json" }
    var directory: String { Self.root + "/" + name }
    var generationDirectory: String { directory + "/generations" }
    var expiryDirectory: String { directory + "/expired" }
    var archive: PartitionArchive { PartitionArchive(store: store, directory: directory + "/parts") }

    /// Names this backup as a place where deleted actors remain.
    package var retentionNotice: String {
        "the continuous backup \(name) in \(store.location), until its retention period has passed"
    }

    /// Returns the name under which a deployment writes all its backups.
    /// - Parameter origin: Bytes that are equal on all nodes of the cluster, and change with a restore.
    package static func name(of cluster: ClusterID, origin: [UInt8]) -> String {
        "\(cluster).\(HashFunction.sha256.hash(origin).prefix(6).hex)"
    }

    /// Lists the timelines in a backup folder, including any whose marker is missing.
    package static func all(in store: any BackupStore) async throws(OperatorFailure) -> [Timeline] {
        let files = try await store.list(root)
        // A timeline appears as a folder, as a marker file, or as both.
        let names = files.keys.compactMap {
            $0.wholeMatch(of: /(?<name>[0-9a-f-]+\.[0-9a-f]+)(?:\.json)?/)?.name
        }
        var found: [Timeline] = []
        for timeline in Set(names).sorted().map({ Self(store: store, name: String($0)) }) {
            let hasMarker = files[timeline.name + ".json"] != nil
            if !hasMarker {
                // Some object stores keep listing the empty folder of a deleted timeline.
                let generations = try await store.list(timeline.generationDirectory)
                if generations.isEmpty { continue }
            }
            found.append(timeline)
        }
        return found
    }

    /// Formats a time so that `--at` accepts it.
    package static func formattedTime(_ time: UInt64) -> String {
        let second = Date(timeIntervalSince1970: Double(time / 1_000_000)).formatted(.iso8601).dropLast()
        let fraction = time % 1_000_000
        guard fraction > 0 else { return "\(second)Z" }
        let sixDigits = String(1_000_000 + fraction).dropFirst()
        return "\(second).\(sixDigits)Z"
    }

    /// Formats a time in UTC, without its fraction of a second and its zone.
    static func formattedSecond(_ time: UInt64) -> String {
        String(formattedTime(time).prefix("0000-00-00T00:00:00".count))
    }

    func file(_ name: Generation.Name) -> String { generationDirectory + "/" + name.fileName }
    func file(_ name: Segment.Name) -> String {
        "\(logDirectory(name.generation))/\(name.sequence)-\(name.start)-\(name.end).log"
    }
    func logDirectory(_ generation: Generation.Name) -> String { "\(directory)/log/\(generation)" }
    func file(_ heartbeat: Heartbeat.File) -> String {
        let suffix = heartbeat.number == 0 ? "" : "-\(heartbeat.number)"
        return "\(directory)/nodes/\(heartbeat.node)\(suffix).json"
    }

    func write(_ bytes: [UInt8], to file: String) async throws {
        try await store.write(bytes, to: file)
        try await store.sync(file.split(separator: "/").dropLast().joined(separator: "/"))
    }

    func write(_ marker: Marker) async throws {
        try await write(Array(JSONEncoder().encode(marker)), to: markerFile)
    }

    /// Reads the marker. Returns nil if it is missing or damaged, and throws if its format is unknown.
    func marker() async throws -> Marker? {
        struct Head: Decodable { var format: Int }
        guard let bytes = try await readUnlessDamaged(markerFile) else { return nil }
        let data = Data(bytes)
        if let head = try? JSONDecoder().decode(Head.self, from: data), head.format != Marker.currentFormat {
            throw OperatorFailure.ended("\(store.path(markerFile)) was created by a newer release")
        }
        return try? JSONDecoder().decode(Marker.self, from: data)
    }

    /// Returns the earliest time that can be restored. Retention may have deleted the files of earlier times.
    func earliestTime(marker: Marker?) async throws -> UInt64 {
        var times = try await expiryTimes()
        if let marker { times.append(marker.earliest) }
        return times.max() ?? 0
    }

    /// Advances the earliest time. It is stored in the name of a new file, because a bucket may limit the
    /// versions of one key.
    func expire(before time: UInt64) async throws {
        let previous = try await expiryTimes()
        guard previous.allSatisfy({ $0 < time }) else { return }
        try await write(Array("{}".utf8), to: "\(expiryDirectory)/\(time).json")
        for outdated in previous {
            try await store.delete("\(expiryDirectory)/\(outdated).json")
        }
    }

    private func expiryTimes() async throws -> [UInt64] {
        try await numberedFiles(in: expiryDirectory, count: 1...1, suffix: ".json").map { $0.numbers[0] }
    }

    /// Lists the generations, the oldest first.
    func generations() async throws -> [Generation.Name] {
        try await numberedFiles(in: generationDirectory, count: 2...2, suffix: ".json")
            .map { Generation.Name(time: $0.numbers[0], node: $0.numbers[1]) }
    }

    /// Lists the generations that have a folder of segments.
    func generationsWithLogs() async throws -> [Generation.Name] {
        try await numberedFiles(in: directory + "/log", count: 2...2, suffix: "")
            .map { Generation.Name(time: $0.numbers[0], node: $0.numbers[1]) }
    }

    /// Lists the segments of a generation, the oldest first.
    func segments(of generation: Generation.Name) async throws -> [Segment.Name] {
        try await segmentFiles(of: generation).map(\.name)
    }

    func segmentFiles(of generation: Generation.Name) async throws -> [(name: Segment.Name, file: StoredFile)]
    {
        try await numberedFiles(in: logDirectory(generation), count: 3...3, suffix: ".log").map {
            numbers, file in
            let name = Segment.Name(
                generation: generation, sequence: numbers[0], start: numbers[1], end: numbers[2])
            return (name, file)
        }
    }

    /// Lists the files whose names are `count` hyphenated numbers and `suffix`, in numerical order.
    private func numberedFiles(
        in directory: String, count: ClosedRange<Int>, suffix: String
    ) async throws -> [(numbers: [UInt64], file: StoredFile)] {
        var found: [(numbers: [UInt64], file: StoredFile)] = []
        for (name, file) in try await store.list(directory) where name.hasSuffix(suffix) {
            let words = name.dropLast(suffix.count).split(separator: "-")
            let numbers = words.compactMap { UInt64($0) }.filter { $0 < Self.timeMax }
            if count.contains(words.count), numbers.count == words.count { found.append((numbers, file)) }
        }
        return found.sorted { $0.numbers.lexicographicallyPrecedes($1.numbers) }
    }

    /// Reads the last heartbeat of each of `nodes`, or of every node, if it is intact.
    func heartbeats(of nodes: Set<UInt64>? = nil) async throws -> [UInt64: Heartbeat] {
        var newest: [UInt64: Heartbeat] = [:]
        // A node can replace its file with the next one between the listing and the read.
        for _ in 0..<Self.heartbeatListingsMax {
            let byNode = Dictionary(grouping: try await heartbeatFiles(), by: \.node)
            let files = byNode.values.compactMap(\.last).filter { nodes?.contains($0.node) != false }
            let contents = try await files.mapConcurrently(width: Self.concurrentRequestsMax) {
                try await readUnlessDamaged(file($0))
            }
            for (file, bytes) in zip(files, contents) {
                newest[file.node] = bytes.flatMap(Heartbeat.decode)
            }
            if !contents.contains(nil) { break }
        }
        return newest
    }

    /// Deletes a node's files before `current`. Later files remain, because the node may have moved on.
    func deleteHeartbeats(before current: Heartbeat.File) async throws {
        try await deleteHeartbeats { $0.node == current.node && $0.number < current.number }
    }

    func deleteHeartbeats(where isOutdated: (Heartbeat.File) -> Bool) async throws {
        for heartbeat in try await heartbeatFiles() where isOutdated(heartbeat) {
            try await store.delete(file(heartbeat))
        }
    }

    /// Lists the heartbeat files, ordered by node and number.
    func heartbeatFiles() async throws -> [Heartbeat.File] {
        try await numberedFiles(in: directory + "/nodes", count: 1...2, suffix: ".json").map { numbers, _ in
            Heartbeat.File(node: numbers[0], number: numbers.count == 2 ? numbers[1] : 0)
        }
    }

    /// Reads a segment. Returns nil if it is missing or damaged.
    func segment(_ name: Segment.Name) async throws -> Segment? {
        try await readUnlessDamaged(file(name)).flatMap { try? Segment.decode($0) }
    }

    /// Downloads and verifies a segment, or a file of a base backup, whose name contains its digest.
    func isIntact(_ file: String) async throws -> Bool {
        guard let bytes = try await readUnlessDamaged(file) else { return false }
        if file.hasSuffix(".log") { return (try? Segment.decode(bytes)) != nil }
        return file.contains("-\(PageDigest.hexDigest(of: bytes)).")
    }

    /// Returns the first file of a base backup that is missing or damaged.
    func damagedFile(of part: BackupManifest.Part) async throws -> String? {
        for file in part.files.map(archive.path) {
            if try await !isIntact(file) { return file }
        }
        return nil
    }

    /// Finds how far the previous owners shipped these partitions. Damaged files are skipped, so the result
    /// may understate the progress but never overstates it.
    /// - Returns: The progress by partition, and the latest timestamp seen in a file name, which new file
    ///   names must follow. It is 0 in an empty timeline.
    func progress(
        of partitions: Set<Int>
    ) async throws -> (entries: [Int: Generation.Entry], lastFileTime: UInt64) {
        let heartbeats = try await heartbeats()
        let names = try await generations()
        var found = [Int: Generation.Entry]()
        var lastFileTime = names.last?.time ?? 0
        let recent = Self.recentGenerations(among: names)
        for name in names.reversed() {
            let hasAllPartitions = found.count == partitions.count
            if hasAllPartitions, !recent.contains(name) { continue }
            let bytes = try await readUnlessDamaged(file(name))
            guard let generation = bytes.flatMap(Generation.decode) else { continue }
            let newer = generation.entries.filter { partition, entry in
                guard let known = found[partition] else { return partitions.contains(partition) }
                return known.epoch < entry.epoch
            }
            guard !newer.isEmpty else { continue }
            // The generation's last segment and heartbeat show how far its entries advanced.
            var lastSegment: Segment?
            if let segmentName = try await segments(of: name).last {
                lastSegment = try await segment(segmentName)
                lastFileTime = max(lastFileTime, segmentName.end)
            }
            let heartbeat = heartbeats[name.node].flatMap { $0.generation == name.time ? $0 : nil }
            for (partition, entry) in newer {
                found[partition] = Self.advancing(entry, of: partition, to: lastSegment, heartbeat: heartbeat)
            }
        }
        return (entries: found, lastFileTime: lastFileTime)
    }

    /// Returns each node's last two generations, which `progress` reads even if it has found all partitions.
    /// The newest generation can come from a former owner that had not noticed the failover.
    private static func recentGenerations(among sortedNames: [Generation.Name]) -> Set<Generation.Name> {
        let namesByNode = Dictionary(grouping: sortedNames, by: \.node)
        return Set(namesByNode.values.flatMap { $0.suffix(2) })
    }

    /// Returns an entry with the progress that its generation's last segment and heartbeat prove.
    private static func advancing(
        _ entry: Generation.Entry, of partition: Int, to segment: Segment?, heartbeat: Heartbeat?
    ) -> Generation.Entry {
        var entry = entry
        if let segment {
            if let end = segment.logEnds[partition] {
                entry.position = end.position
                entry.hash = end.hash
            }
            entry.completeAt = max(entry.completeAt, segment.completeAt)
        }
        // A mark at another position is outdated, or refers to a segment that could not be read.
        if let mark = heartbeat?.marks[partition], mark.position == entry.position {
            entry.completeAt = max(entry.completeAt, mark.completeAt)
        }
        return entry
    }

    /// Reads a file. Returns nil if it does not exist or cannot be decrypted.
    func readUnlessDamaged(_ file: String) async throws -> [UInt8]? {
        try await store.readUnlessDamaged(file)
    }
}
