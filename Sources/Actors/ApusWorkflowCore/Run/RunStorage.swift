/// The two largest properties of a `RunCore`.
///
/// For each use of a noncopyable value, the compiler visits all of its nested stored properties. Storing
/// these two inline would double the time to compile this module.
///
/// `@unchecked Sendable`: one noncopyable `RunCore` has the only reference, and changes the properties only
/// in its mutating methods.
final class RunStorage: @unchecked Sendable {
    var record: RunRecord
    var history: WorkflowCore

    init(_ record: RunRecord) {
        self.record = record
        history = record.emptyHistory
    }
}
