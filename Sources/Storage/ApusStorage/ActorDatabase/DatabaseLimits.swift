/// The resource limits of an actor's database and its statements. An operation that exceeds a limit fails
/// with an error that names the limit, and the actor keeps running.
package struct DatabaseLimits: Hashable, Sendable {
    package var databaseBytesMax: Int = 10 << 30
    /// The total size of the pages that one transaction may change. They stay in memory until it ends, and
    /// are then written to one record.
    package var changedBytesMax: Int = 64 << 20
    /// The maximum number of rows in one result.
    package var resultRowsMax: Int = 1_000_000
    package var resultBytesMax: Int = 64 << 20
    /// The maximum size of a string, blob or table row.
    package var valueBytesMax: Int = 16 << 20
    /// The statement timeout, or nil for no timeout. Simulations use nil, because their clock does not
    /// advance while a statement runs.
    package var statementTimeout: Duration? = .seconds(10)
    /// The memory that SQLite may allocate in one transaction, including sorts and changed pages.
    package var memoryBytesMax: Int = 256 << 20

    /// The time limit of one migration, and of the integrity check of an imported file.
    package static let migrationTimeout = Duration.seconds(3_600)
    /// The extra time that an operator's write gets for each GiB of the database, on top of
    /// `statementTimeout`.
    package static let scriptTimePerGiB = Duration.seconds(120)
    /// The memory limit of an operator's read-only query.
    package static let externalReadMemoryBytesMax = 64 << 20
    /// The size limit of the rows that an operator's request returns.
    package static let externalResultBytesMax = 4 << 20

    package init() {}

    var forExternalRead: DatabaseLimits {
        var limits = self
        limits.memoryBytesMax = min(memoryBytesMax, Self.externalReadMemoryBytesMax)
        limits.resultBytesMax = min(resultBytesMax, Self.externalResultBytesMax)
        return limits
    }

    func forBulk(_ purpose: BulkOptions.Purpose, databaseBytes: Int) -> DatabaseLimits {
        var limits = self
        limits.changedBytesMax = .max
        limits.resultBytesMax = min(resultBytesMax, Self.externalResultBytesMax)
        limits.statementTimeout = statementTimeout.map { time in
            purpose == .migration
                ? Self.migrationTimeout : time + Self.scriptTimePerGiB * (databaseBytes >> 20) / 1_024
        }
        return limits
    }
}
