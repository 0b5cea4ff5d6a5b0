import ApusTransport
import Foundation

extension Catalog {
    /// Deletes the files that are not needed to restore to `horizon` or any later time (D67). Safe to
    /// interrupt at any point.
    func deleteFiles(before horizon: UInt64) async throws {
        // Limit `horizon` to the last restorable time. Otherwise, a long backup outage would cause the only
        // usable backups to be deleted.
        guard let period = restorablePeriods().last else { return }
        let horizon = min(horizon, period.upperBound)
        let needed = neededGenerations(from: horizon)
        let remainingParts = chains.keys.compactMap { partBecomingOnlyCopy(of: $0, at: horizon) }
        guard needed.count < generations.count + lostGenerations.count else { return }
        // A base backup must be intact before it becomes its partition's only one.
        for part in remainingParts {
            guard let file = try await timeline.damagedFile(of: part) else { continue }
            throw OperatorFailure.ended("\(timeline.store.path(file)) is missing or damaged")
        }
        try await timeline.write(Timeline.Marker(startedAt: startedAt, earliest: max(earliestTime, horizon)))
        try await deleteGenerations(except: needed)
    }

    /// Returns the generations whose metadata, base backups or segments are needed from `horizon` onward.
    private func neededGenerations(from horizon: UInt64) -> Set<Generation.Name> {
        let names = generations.map(\.name)
        var needed = Set((names + lostGenerations).filter { $0.time >= horizon })
        if let current = names.last(where: { $0.time <= horizon }) { needed.insert(current) }
        for (partition, partitionChains) in chains {
            let start = chain(of: partition, at: horizon)?.bases.last
            if let start { needed.insert(start.generation) }
            // Keep each generation that can have records after that base backup.
            let replayStart = start?.base.time ?? 0
            for name in partitionChains.flatMap(\.startPositions.keys) + lostGenerations {
                let end = generationEndTimes[name] ?? lastUploads[name.node] ?? 0
                if end + Timeline.skewMax >= replayStart { needed.insert(name) }
            }
        }
        return needed
    }

    /// Returns a partition's newest base backup if all of its older copies expire at `horizon`.
    private func partBecomingOnlyCopy(of partition: Int, at horizon: UInt64) -> BackupManifest.Part? {
        let bases = chain(of: partition, at: horizon)?.bases ?? []
        guard let part = bases.last?.base.part else { return nil }
        let isNewest = chains[partition]?.last?.bases.last?.base.part == part
        let hasOlderCopy = bases[0].base.part != part
        return isNewest && hasOlderCopy ? part : nil
    }

    /// Deletes the whole timeline. Its heartbeats remain until the end, so that a later audit can finish an
    /// interrupted deletion.
    func deleteTimeline() async throws {
        try await timeline.write(Timeline.Marker(startedAt: startedAt, earliest: .max))
        try await deleteGenerations(except: [])
        try await timeline.store.delete(timeline.markerFile)
    }

    /// Deletes generations with their segments, and then the base backups and heartbeats that only they used.
    private func deleteGenerations(except needed: Set<Generation.Name>) async throws {
        let store = timeline.store
        let listed = try await store.list(timeline.directory + "/generations")
        var used = Set<String>()
        // The files of deleted generations, each with the time of the last generation that listed it.
        // A file that is newer than that time has been uploaded again, and must be kept.
        var released: [String: Date] = [:]
        var candidates = generations.map { (name: $0.name, files: $0.contents.files) }
        candidates += lostGenerations.map { (name: $0, files: []) }
        for (name, files) in candidates {
            guard !needed.contains(name) else {
                used.formUnion(files)
                continue
            }
            for file in files {
                released[file] = listed["\(name).json"]?.modifiedAt
            }
            let log = timeline.logDirectory(name)
            try await delete(Array(store.list(log).keys), in: log)
            try await store.delete(timeline.file(name))
        }
        // Delete a file that no generation lists only if it is a day older than the newest generation,
        // because a base backup in progress may need it. Both times come from the store's clock.
        let limit = (listed.values.map(\.modifiedAt).max() ?? .distantPast) - 86_400
        let unused = try await store.list(timeline.archive.directory).filter { name, file in
            if needed.isEmpty { return true }
            let cutoff = released[name] ?? limit
            return !used.contains(name) && file.modifiedAt <= cutoff
        }
        try await delete(Array(unused.keys), in: timeline.archive.directory)
        for node in lastUploads.keys where !needed.contains(where: { $0.node == node }) {
            try await store.delete(timeline.heartbeatFile(of: node))
        }
    }

    private func delete(_ files: [String], in directory: String) async throws {
        _ = try await files.mapConcurrently(width: 16) {
            try await timeline.store.delete(directory + "/" + $0)
        }
    }
}
