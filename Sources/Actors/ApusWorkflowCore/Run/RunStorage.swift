/// Owns the memory of the two largest properties of a `RunCore`.
///
/// For each use of a noncopyable value, the compiler visits all of its nested stored properties. Storing
/// these two inline would double the time to compile this module. A class would need `_read` accessors to
/// avoid copies, and Swift 6.3 can use a large yielded value after that accessor has freed it.
///
/// `@unchecked Sendable`: one noncopyable `RunCore` owns the values, and changes them only in its mutating
/// methods.
struct RunStorage: ~Copyable, @unchecked Sendable {
    let record: UnsafeMutablePointer<RunRecord> = .allocate(capacity: 1)
    let history: UnsafeMutablePointer<WorkflowCore> = .allocate(capacity: 1)

    init(_ record: RunRecord) {
        self.record.initialize(to: record)
        history.initialize(to: record.emptyHistory)
    }

    deinit {
        record.deinitialize(count: 1)
        record.deallocate()
        history.deinitialize(count: 1)
        history.deallocate()
    }
}
