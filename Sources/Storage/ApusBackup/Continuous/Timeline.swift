import ApusTransport
import Foundation

/// The files of one continuous backup. A restored cluster keeps its ID but reuses log positions, so it starts
/// a new timeline.
package struct Timeline: Sendable {
    /// The contents of the file that identifies a timeline in the backup folder.
    struct Marker: Codable {
        var format: Int = 1
        var startedAt: UInt64
        /// The earliest time that can be restored. Retention may have deleted the files of earlier times.
        var earliest: UInt64 = 0
    }

    static let root: String = "continuous"
    /// The tolerated difference between the nodes' clocks, in microseconds.
    static let skewMax: UInt64 = 300_000_000

    let store: any BackupStore
    /// The timeline's name, in the form `CLUSTER-ID.SUFFIX`.
    package let name: String

    package var cluster: String { String(name.prefix { $0 != "." }) }
    var markerFile: String { directory + ".json" }
    var directory: String { Self.root + "/" + name }
    var archive: PartitionArchive { PartitionArchive(store: store, directory: directory + "/parts") }

    package static func all(in store: any BackupStore) async throws(OperatorFailure) -> [Timeline] {
        try await store.list(root).keys.sorted().compactMap { file in
            file.wholeMatch(of: /([0-9a-f-]+\.[0-9a-f]+)\.json/).map {
                Self(store: store, name: String($0.1))
            }
        }
    }

    /// Formats a time so that `--at` accepts it.
    package static func formattedTime(_ time: UInt64) -> String {
        let second = Date(timeIntervalSince1970: Double(time / 1_000_000)).formatted(.iso8601).dropLast()
        let fraction = time % 1_000_000
        return fraction == 0 ? "\(second)Z" : "\(second).\(String(1_000_000 + fraction).dropFirst())Z"
    }

    func file(_ name: Generation.Name) -> String { "\(directory)/generations/\(name).json" }
    func file(_ name: Segment.Name) -> String {
        "\(logDirectory(name.generation))/\(name.sequence)-\(name.start)-\(name.end).log"
    }
    func logDirectory(_ generation: Generation.Name) -> String { "\(directory)/log/\(generation)" }

    func write(_ bytes: [UInt8], to file: String) async throws {
        try await store.write(bytes, to: file)
        try await store.sync(file.split(separator: "/").dropLast().joined(separator: "/"))
    }

    func write(_ marker: Marker) async throws {
        try await write(Array(JSONEncoder().encode(marker)), to: markerFile)
    }

    func marker() async throws -> Marker? {
        guard let bytes = try await store.read(markerFile) else { return nil }
        guard let marker = try? JSONDecoder().decode(Marker.self, from: Data(bytes)), marker.format == 1
        else {
            throw OperatorFailure.ended("\(store.path(markerFile)) is damaged, or from a newer release")
        }
        return marker
    }

    /// Lists the generations, the oldest first.
    func generations() async throws -> [Generation.Name] {
        try await fileNameNumbers(in: directory + "/generations", count: 2, suffix: ".json")
            .map { Generation.Name(time: $0[0], node: $0[1]) }
    }

    /// Lists the segments of a generation, the oldest first.
    func segments(of generation: Generation.Name) async throws -> [Segment.Name] {
        try await fileNameNumbers(in: logDirectory(generation), count: 3, suffix: ".log")
            .map { Segment.Name(generation: generation, sequence: $0[0], start: $0[1], end: $0[2]) }
    }

    private func fileNameNumbers(in directory: String, count: Int, suffix: String) async throws -> [[UInt64]]
    {
        try await store.list(directory).keys.filter { $0.hasSuffix(suffix) }
            .map { $0.dropLast(suffix.count).split(separator: "-").compactMap { UInt64($0) } }
            .filter { $0.count == count && $0.allSatisfy { $0 < 1 << 62 } }
            .sorted { $0.lexicographicallyPrecedes($1) }
    }

    /// Returns the time of each node's last upload.
    func lastUploads(among generations: [Generation.Name]) async throws -> [UInt64: UInt64] {
        var times: [UInt64: UInt64] = [:]
        for name in generations.reversed() where times[name.node] == nil {
            times[name.node] = try await segments(of: name).last?.end ?? name.time
        }
        return times
    }

    /// Finds how far the previous owners shipped these partitions. Damaged files are skipped, so the result
    /// may understate the progress but never overstates it.
    /// - Returns: The progress by partition, and the latest timestamp seen in a file name, which new file
    ///   names must follow.
    func progress(of partitions: Set<Int>) async throws -> (entries: [Int: Generation.Entry], time: UInt64) {
        let names = try await generations()
        var (found, time) = ([Int: Generation.Entry](), names.last?.time ?? 0)
        var depths: [UInt64: Int] = [:]
        for name in names.reversed() {
            depths[name.node, default: 0] += 1
            // Read each node's last two generations even if all partitions have been found. The newest
            // generation can come from a former owner that had not noticed the failover.
            guard found.count < partitions.count || depths[name.node, default: 0] <= 2,
                let bytes = try await readUnlessDamaged(file(name)), let generation = Generation.decode(bytes)
            else { continue }
            let newer = generation.entries.filter { partition, entry in
                partitions.contains(partition) && found[partition].map { $0.epoch < entry.epoch } ?? true
            }
            var last = Segment()
            if !newer.isEmpty, let segment = try await segments(of: name).last {
                last = try await readUnlessDamaged(file(segment)).flatMap { try? Segment.decode($0) } ?? last
                time = max(time, segment.end)
            }
            for (partition, var entry) in newer {
                if let end = last.logEnds[partition] {
                    (entry.position, entry.hash) = (end.position, end.hash)
                }
                entry.completeAt = max(entry.completeAt, last.completeAt)
                found[partition] = entry
            }
        }
        return (found, time)
    }

    /// Reads a file. Returns an empty array if the file cannot be decrypted, and nil if it does not exist.
    func readUnlessDamaged(_ file: String) async throws -> [UInt8]? {
        guard let encrypted = store as? EncryptedStore else { return try await store.read(file) }
        return try await encrypted.base.read(file).map { encrypted.decrypt($0, named: file) ?? [] }
    }
}
