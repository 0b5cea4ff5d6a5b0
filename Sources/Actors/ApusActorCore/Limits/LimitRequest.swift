import ApusBase
import ApusProtocol

/// A step's demand on one limit key.
package struct LimitRequest: Hashable, Sendable {
    /// The maximum number of limit keys that one step can use.
    package static let countMax: Int = 4

    package let key: String
    package var demand: LimitDemand

    package init(key: String, demand: LimitDemand) {
        self.key = key
        self.demand = demand
    }

    /// Sorts a step's requests into the order in which it must acquire them.
    ///
    /// All steps use the same key order to prevent deadlocks, so this order must never change. More specific
    /// keys come first, so that a step does not hold a slot of `mail` while it waits for `mail/acme`. A
    /// task comes last, because its slot starts the job.
    package static func inAcquisitionOrder(_ requests: [LimitRequest]) -> [LimitRequest] {
        func rank(_ key: String) -> (depth: Int, length: Int, key: ExactString) {
            let isTask = key.hasPrefix(ActorAddress.taskKeyPrefix)
            let depth = isTask ? -1 : key.utf8.count { $0 == UInt8(ascii: "/") }
            // Negate the numbers, so that deeper and longer keys sort first.
            return (depth: -depth, length: -key.utf8.count, key: key.exact)
        }
        var sorted = requests.sorted { rank($0.key) < rank($1.key) }
        for index in sorted.indices {
            let isLast = index == sorted.count - 1
            sorted[index].demand.isReserving = !isLast
        }
        return sorted
    }
}
