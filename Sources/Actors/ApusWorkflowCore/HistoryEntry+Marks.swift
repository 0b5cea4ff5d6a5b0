extension HistoryEntry {
    /// If this entry marks an operation or a branch as without a result, the path of that part. All rollbacks
    /// in it are then due.
    package var unusedPart: HistoryPath? {
        guard case .attempt(let failure?) = operation, failure.type == WorkflowCore.noResultType else {
            return nil
        }
        return HistoryPath(path.components.dropLast())
    }
}
