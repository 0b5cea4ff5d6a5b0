import ApusTransport
import Foundation

extension Catalog {
    /// Deletes the files that are not needed to restore to `horizon` or any later time. Safe to interrupt at
    /// any point.
    func deleteFiles(before horizon: UInt64) async throws {
        if let name = damagedGenerations.first {
            let file = timeline.store.path(timeline.file(name))
            throw OperatorFailure.ended(
                "no backups were deleted, because \(file) is damaged; remove that file")
        }
        // Limit `horizon` to the last restorable time. Otherwise, a long backup outage would cause the only
        // usable backups to be deleted.
        guard let period = restorablePeriods().last else { return }
        let horizon = min(horizon, period.upperBound)
        var needed = Set(generations.map(\.name).filter { $0.time >= horizon })
        if let current = generations.last(where: { $0.name.time <= horizon }) { needed.insert(current.name) }
        for (partition, all) in chains {
            let start = chain(of: partition, at: horizon)?.bases.last
            if let start { needed.insert(start.generation) }
            for name in all.flatMap(\.startPositions.keys)
            where (generationEndTimes[name] ?? lastUploads[name.node] ?? 0) + Timeline.skewMax >= start?.base
                .time ?? 0
            {
                needed.insert(name)
            }
        }
        if needed.count < generations.count {
            try await timeline.write(
                Timeline.Marker(startedAt: startedAt, earliest: max(earliestTime, horizon)))
            try await deleteGenerations(except: needed)
        }
        guard restorablePeriods().contains(where: { $0.lowerBound <= horizon }) else { return }
        for other in try await Timeline.all(in: timeline.store)
        where other.cluster == timeline.cluster && other.name != timeline.name {
            // Delete only timelines that ended before this one began. Any others belong to another copy of
            // the cluster.
            let replaced = try await Catalog(other)
            guard replaced.lastUpload < startedAt, replaced.startedAt < startedAt else { continue }
            try await other.write(Timeline.Marker(startedAt: replaced.startedAt, earliest: .max))
            try await replaced.deleteGenerations(except: [])
            try await other.store.delete(other.markerFile)
        }
    }

    private func deleteGenerations(except needed: Set<Generation.Name>) async throws {
        let (store, parts) = (timeline.store, timeline.archive.directory)
        let listed = try await store.list(timeline.directory + "/generations")
        var (used, released) = (Set<String>(), [String: Date]())
        for (name, generation) in generations {
            guard !needed.contains(name) else {
                used.formUnion(generation.files)
                continue
            }
            for file in generation.files { released[file] = listed["\(name).json"]?.modifiedAt }
            let log = timeline.logDirectory(name)
            try await delete(Array(store.list(log).keys), in: log)
            try await store.delete(timeline.file(name))
        }
        // Delete a file that no generation lists only if it is over a day old, because a base backup in
        // progress may need it.
        let unused = try await store.list(parts).filter { name, file in
            needed.isEmpty || !used.contains(name) && file.modifiedAt <= released[name] ?? Date() - 86_400
        }
        try await delete(Array(unused.keys), in: parts)
    }

    private func delete(_ files: [String], in directory: String) async throws {
        _ = try await files.mapConcurrently(width: 16) {
            try await timeline.store.delete(directory + "/" + $0)
        }
    }
}
