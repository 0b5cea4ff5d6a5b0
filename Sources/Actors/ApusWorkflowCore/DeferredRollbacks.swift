/// An index of the rollbacks that a run has left behind as owed, and retries in the background (W281).
struct DeferredRollbacks: Sendable {
    /// The node indexes of the rollbacks.
    private(set) var all: Set<Int32> = []
    /// The rollback that has an open step.
    var retried: Int32?
    private var countsByScope: [Int32: Int] = [:]

    func contains(_ index: Int32) -> Bool { all.contains(index) }
    func exist(under scope: Int32) -> Bool { countsByScope[scope] != nil }

    mutating func insert(_ index: Int32, under scopes: [Int32]) {
        all.insert(index)
        for scope in scopes { countsByScope[scope, default: 0] += 1 }
    }

    mutating func remove(_ index: Int32, under scopes: [Int32]) {
        all.remove(index)
        for scope in scopes {
            let remaining: Int = countsByScope[scope, default: 1] - 1
            countsByScope[scope] = remaining > 0 ? remaining : nil
        }
    }
}
