/// Tracks the size and modification time of the files of a node's current base backups.
///
/// Their directory also contains all retained base backups of all nodes, so listing it in each audit would be
/// expensive. The watch requests single files instead: each new or missing file, and a few others in turn.
struct BaseFileWatch {
    private var known: [String: StoredFile] = [:]
    /// The paths in `known`, starting with the one that was checked longest ago.
    private var rotation: [String] = []

    /// Checks some of `paths`, and returns the last known attributes of those that exist.
    mutating func refresh(
        _ paths: Set<String>, in store: any BackupStore
    ) async throws -> [String: StoredFile] {
        known = known.filter { paths.contains($0.key) }
        rotation.removeAll { !paths.contains($0) }
        let repeated = Array(rotation.prefix(store.repeatedChecksMax))
        let due = repeated + paths.filter { known[$0] == nil }
        let found = try await due.mapConcurrently(width: Timeline.concurrentRequestsMax) {
            try await store.attributes(of: $0)
        }
        rotation.removeFirst(repeated.count)
        for (path, file) in zip(due, found) {
            known[path] = file
            if file != nil { rotation.append(path) }
        }
        return known
    }
}
