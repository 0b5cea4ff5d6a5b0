import ApusBase

/// A step's demand on one limit key.
package struct LimitRequest: Hashable, Sendable {
    /// The maximum number of keys for one step.
    package static let countMax: Int = 4

    package let key: String
    package var demand: LimitDemand

    package init(key: String, demand: LimitDemand) { (self.key, self.demand) = (key, demand) }

    /// Returns the requests of a step in the order in which it acquires them.
    ///
    /// The order depends only on the keys, which rules out a deadlock, and so must never change. Specific
    /// keys come first, so that a step does not occupy `mail` while it waits for `mail/acme`.
    package static func inAcquisitionOrder(_ requests: [LimitRequest]) -> [LimitRequest] {
        func rank(_ key: String) -> (Int, Int, ExactString) {
            (-key.utf8.count { $0 == UInt8(ascii: "/") }, -key.utf8.count, key.exact)
        }
        var sorted = requests.sorted { rank($0.key) < rank($1.key) }
        for index in sorted.indices { sorted[index].demand.isReserving = index < sorted.count - 1 }
        return sorted
    }
}
