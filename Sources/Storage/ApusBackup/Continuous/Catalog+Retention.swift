import ApusTransport
import Foundation

extension Catalog {
    /// Deletes the files that are not needed to restore to `horizon` or any later time (D67). Safe to
    /// interrupt at any point. Deletes nothing if no time can be restored or no generation has expired.
    /// - Throws: Before deleting anything, if a partition would be left with only a damaged base backup.
    func deleteFiles(before horizon: UInt64) async throws {
        // Limit `horizon` to the last restorable time. Otherwise, a long backup outage would cause the only
        // usable backups to be deleted.
        guard let period = restorablePeriods().last else { return }
        let horizon = min(horizon, period.upperBound)
        let needed = neededGenerations(from: horizon)
        let onlyCopies = chains.keys.compactMap { partBecomingOnlyCopy(of: $0, at: horizon) }
        let hasExpiredGenerations = needed.count < generations.count + lostGenerations.count
        guard hasExpiredGenerations else { return }
        // A base backup must be intact before it becomes its partition's only one.
        for part in onlyCopies {
            guard let file = try await timeline.damagedFile(of: part) else { continue }
            throw OperatorFailure.ended("\(timeline.store.path(file)) is missing or damaged")
        }
        // Record the expiry first, so that no restore chooses a time whose files are being deleted.
        try await timeline.expire(before: horizon)
        let generationFiles = try await timeline.store.list(timeline.generationDirectory)
        try await deleteGenerations(except: needed)
        try await deleteBaseBackups(unusedBy: needed, generationFiles: generationFiles)
        try await deleteHeartbeats(exceptOf: Set(needed.map(\.node)))
        try await ReplacedImages.expire(before: horizon, in: timeline.store)
    }

    /// Returns the generations whose metadata, base backups or segments are needed from `horizon` onward.
    private func neededGenerations(from horizon: UInt64) -> Set<Generation.Name> {
        let names = generations.map(\.name)
        var needed = Set((names + lostGenerations).filter { $0.time >= horizon })
        if let current = names.last(where: { $0.time <= horizon }) { needed.insert(current) }
        for (partition, partitionChains) in chains {
            let start = chain(of: partition, at: horizon)?.bases.last
            if let start { needed.insert(start.generation) }
            // Keep each generation that can have records after that base backup, or all if there is none.
            let replayStart = start?.base.time ?? .min
            for name in partitionChains.flatMap(\.startPositions.keys) + lostGenerations {
                let end = generationEndTimes[name] ?? lastUploads[name.node, default: name.time]
                if end + Timeline.skewMax >= replayStart { needed.insert(name) }
            }
        }
        return needed
    }

    /// Returns a partition's newest base backup if all of its older copies expire at `horizon`.
    private func partBecomingOnlyCopy(of partition: Int, at horizon: UInt64) -> BackupManifest.Part? {
        guard let chain = chain(of: partition, at: horizon), let part = chain.newestBase?.part else {
            return nil
        }
        let isNewest = currentChain(of: partition)?.newestBase?.part == part
        let hasOlderCopy = chain.oldestBase?.part != part
        return isNewest && hasOlderCopy ? part : nil
    }

    /// Deletes the whole timeline. Its heartbeats remain until the end, so that a later audit can finish an
    /// interrupted deletion.
    func deleteTimeline() async throws {
        if !isBeingDeleted {
            try await timeline.write(
                Timeline.Marker(startedAt: startedAt, earliest: Timeline.Marker.beingDeleted))
        }
        try await deleteGenerations(except: [])
        try await deleteAllFiles(in: timeline.archive.directory)
        try await deleteAllFiles(in: timeline.expiryDirectory)
        try await deleteHeartbeats(exceptOf: [])
        try await timeline.store.delete(timeline.markerFile)
    }

    /// Deletes the segments and then the file of each generation that is not `needed`.
    private func deleteGenerations(except needed: Set<Generation.Name>) async throws {
        for name in generations.map(\.name) + lostGenerations where !needed.contains(name) {
            try await deleteAllFiles(in: timeline.logDirectory(name))
            try await timeline.store.delete(timeline.file(name))
        }
    }

    /// Deletes the files of base backups that no `needed` generation lists. `generationFiles` is the listing
    /// from before the other generations were deleted, so all times come from the store's clock.
    /// A file that no generation lists is kept for a grace period, because a running round may publish it.
    private func deleteBaseBackups(
        unusedBy needed: Set<Generation.Name>, generationFiles: [String: StoredFile]
    ) async throws {
        guard let newestGeneration = generationFiles.values.map(\.modifiedAt).max() else { return }
        var used = Set<String>()
        // The files of deleted generations, each with the time of the last generation that listed it.
        // A file that is newer than that time has been uploaded again, and must be kept.
        var lastListedAt: [String: Date] = [:]
        for (name, generation) in generations {
            if needed.contains(name) {
                used.formUnion(generation.files)
            } else {
                for file in generation.files {
                    lastListedAt[file] = generationFiles[name.fileName]?.modifiedAt
                }
            }
        }
        let unlistedCutoff = newestGeneration - PartitionArchive.unlistedFileGraceSeconds
        let unused = try await timeline.store.list(timeline.archive.directory).filter { name, file in
            let cutoff = lastListedAt[name] ?? unlistedCutoff
            return !used.contains(name) && file.modifiedAt <= cutoff
        }
        try await delete(Array(unused.keys), in: timeline.archive.directory)
    }

    private func deleteHeartbeats(exceptOf keptNodes: Set<UInt64>) async throws {
        let expiredNodes = Set(lastUploads.keys).subtracting(keptNodes)
        try await timeline.deleteHeartbeats { expiredNodes.contains($0.node) }
    }

    private func deleteAllFiles(in directory: String) async throws {
        let files = try await timeline.store.list(directory)
        try await delete(Array(files.keys), in: directory)
    }

    private func delete(_ files: [String], in directory: String) async throws {
        _ = try await files.mapConcurrently(width: Timeline.concurrentRequestsMax) {
            try await timeline.store.delete(directory + "/" + $0)
        }
    }
}
