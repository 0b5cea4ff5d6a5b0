import ApusBase

extension StagedBackup {
    /// Throws if the staged backup is one share of a restore, which lacks the other shares' partitions.
    package func requireAllPartitions() throws(StoreError) {
        guard let share = try origin()?.share else { return }
        throw .configuration(
            """
            \(dataDirectory) has only \(share), which needs a cluster with the other shares: start its node \
            with --mesh, or restore the whole backup without --plan
            """)
    }
}
