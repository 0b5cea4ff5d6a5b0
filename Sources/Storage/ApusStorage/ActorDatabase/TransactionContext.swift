/// The current time and random seed of a transaction. A turn that is repeated with the same values produces
/// the same result.
package struct TransactionContext: Hashable, Sendable {
    /// The value of `datetime('now')` and `CURRENT_TIMESTAMP`, in microseconds since 1970. SQLite truncates
    /// it to milliseconds.
    package var nowMicros: UInt64
    /// The seed for `random()` and `randomblob()`.
    package var seed: UInt64

    package init(microseconds: UInt64, seed: UInt64) {
        self.nowMicros = microseconds
        self.seed = seed
    }
}
