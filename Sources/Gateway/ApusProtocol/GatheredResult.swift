import ApusBase

/// A result that is merged from the owners of all partitions. It must be complete, or become an error (A95).
package protocol GatheredResult: Sendable {
    /// Whether every partition has contributed.
    var isComplete: Bool { get }
}

extension GatheredResult {
    /// Returns the result, or throws a retryable error if it lacks a partition.
    package func requiringAllPartitions() throws(ActorError) -> Self {
        guard isComplete else { throw .moved }
        return self
    }
}

extension SearchResult: GatheredResult {}

extension ActorPage: GatheredResult {
    /// Without a `coverage`, only the partition map shows that every partition had an owner.
    package var isComplete: Bool { coverage.map { $0.listed == $0.total } ?? true }
}
