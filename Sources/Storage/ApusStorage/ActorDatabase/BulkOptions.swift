/// Settings of a bulk transaction, which keeps changed pages in temporary files and may be as large as the
/// database.
package struct BulkOptions: Sendable {
    /// The purpose of a bulk transaction, which determines its time limit.
    package enum Purpose: Sendable {
        /// Migrations and imports.
        case migration
        /// A script from an operator.
        case script
    }

    package var purpose: Purpose
    /// Polled while a statement runs. Returning true interrupts the statement.
    package var isCancelled: @Sendable () -> Bool

    package init(_ purpose: Purpose, isCancelled: @escaping @Sendable () -> Bool = { false }) {
        self.purpose = purpose
        self.isCancelled = isCancelled
    }
}
