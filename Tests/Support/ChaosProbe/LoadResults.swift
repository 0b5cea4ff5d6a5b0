/// The fields of the `apus-load --json` output that the report uses.
package struct LoadResults: Decodable, Hashable, Sendable {
    package struct Transfers: Decodable, Hashable, Sendable {
        package var paid: Int
        package var overdrawn: Int
        package var moneyExpected: Int
        package var moneyFound: Int
    }

    package struct Timers: Decodable, Hashable, Sendable {
        package var set: Int
        package var fired: Int
        package var missing: Int
        package var doubled: Int
        package var early: Int
        package var latenessMicrosP50: Int64
        package var latenessMicrosP99: Int64
        package var latenessMicrosMax: Int64
    }

    package var name: String
    package var calls: Int
    package var acknowledged: Int
    package var errors: Int
    package var unknown: Int
    /// The number of calls to actors that were parked or trapped, or nil if `apus-load` does not report it.
    package var halted: Int?
    package var lost: Int
    package var doubled: Int
    package var early: Int
    /// The number of stale counter responses.
    package var contradictions: Int
    package var undecided: Int
    package var countersRead: Int
    /// The sum of the acknowledged increments, to compare with `totalFound`.
    package var totalAcknowledged: Int
    package var totalFound: Int
    package var latencyMicrosP50: Int
    package var latencyMicrosP99: Int
    package var latencyMicrosMax: Int
    /// The transfer results, or nil if the load included no transfers.
    package var transfers: Transfers?
    package var timers: Timers?
    /// The error of the first failed call, if any.
    package var firstError: String?
    package var findings: [String]
    package var verdict: String
}
