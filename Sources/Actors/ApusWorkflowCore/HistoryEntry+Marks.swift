extension HistoryEntry {
    /// If this entry marks an operation or a branch as without a result, the path of that part. All rollbacks
    /// in it are then due.
    package var unusedPart: HistoryPath? {
        isNoResultMark ? HistoryPath(path.components.dropLast()) : nil
    }
}
