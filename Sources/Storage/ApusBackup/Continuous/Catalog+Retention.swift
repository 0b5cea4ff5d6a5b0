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
        var needed = Set((generations.map(\.name) + lostGenerations).filter { $0.time >= horizon })
        if let current = generations.last(where: { $0.name.time <= horizon }) { needed.insert(current.name) }
        var remainingParts: [BackupManifest.Part] = []
        for (partition, all) in chains {
            let bases = chain(of: partition, at: horizon)?.bases ?? []
            let start = bases.last
            if let start { needed.insert(start.generation) }
            if let part = start?.base.part, all.last?.bases.last?.base.part == part,
                bases[0].base.part != part
            {
                remainingParts.append(part)
            }
            for name in all.flatMap(\.startPositions.keys) + lostGenerations
            where (generationEndTimes[name] ?? lastUploads[name.node] ?? 0) + Timeline.skewMax >= start?.base
                .time ?? 0
            {
                needed.insert(name)
            }
        }
        guard needed.count < generations.count + lostGenerations.count else { return }
        // A base backup must be intact before it becomes its partition's only one.
        for part in remainingParts {
            guard let file = try await timeline.damagedFile(of: part) else { continue }
            throw OperatorFailure.ended("\(timeline.store.path(file)) is missing or damaged")
        }
        try await timeline.write(Timeline.Marker(startedAt: startedAt, earliest: max(earliestTime, horizon)))
        try await deleteGenerations(except: needed)
    }

    /// Deletes the whole timeline. Its heartbeats remain until the end, so that a later audit can finish an
    /// interrupted deletion.
    func deleteTimeline() async throws {
        try await timeline.write(Timeline.Marker(startedAt: startedAt, earliest: .max))
        try await deleteGenerations(except: [])
        try await timeline.store.delete(timeline.markerFile)
    }

    private func deleteGenerations(except needed: Set<Generation.Name>) async throws {
        let store = timeline.store
        let listed = try await store.list(timeline.directory + "/generations")
        var used = Set<String>()
        var released = [String: Date]()
        for (name, files) in generations.map({ ($0.name, $0.contents.files) })
            + lostGenerations.map({ ($0, []) })
        {
            guard !needed.contains(name) else {
                used.formUnion(files)
                continue
            }
            for file in files { released[file] = listed["\(name).json"]?.modifiedAt }
            let log = timeline.logDirectory(name)
            try await delete(Array(store.list(log).keys), in: log)
            try await store.delete(timeline.file(name))
        }
        // Delete a file that no generation lists only if it is a day older than the newest generation,
        // because a base backup in progress may need it. Both times come from the store's clock.
        let limit = (listed.values.map(\.modifiedAt).max() ?? .distantPast) - 86_400
        let unused = try await store.list(timeline.archive.directory).filter { name, file in
            needed.isEmpty || !used.contains(name) && file.modifiedAt <= released[name] ?? limit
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
