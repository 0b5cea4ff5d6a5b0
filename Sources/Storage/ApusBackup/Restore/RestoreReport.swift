import ApusProtocol
import ApusTransport

/// The findings of a restore, for the operator.
package struct RestoreReport: Sendable {
    /// The reasons why the restored data may lack changes. A restore fails unless the operator accepts them.
    package var shortfalls: [String] = []
    /// Findings that need no consent, such as a corrected clock.
    package var warnings: [String] = []
    /// The paths of the files that could not be read. If they cost data, there is also a shortfall.
    package var damagedFiles: [String] = []
    /// The time before which every change is proven to be included. Only a continuous backup has one.
    package var completeUntil: UInt64?
    /// Whether the restored deployment starts no work until its hold is released.
    package var isOnHold: Bool = false
    /// The restored access tokens, unless the backup has no table of them.
    package var accessTokens: AccessTable?

    /// The warnings, and one line for each damaged file.
    package var notes: [String] { damagedFiles.map { "\($0) is missing or damaged" } + warnings }

    /// Records the authority with which the restored deployment starts.
    mutating func record(_ hold: RestoredHold, _ access: RestoredAccess) {
        isOnHold = hold.isActive
        accessTokens = access.table
        warnings += hold.warnings + access.warnings
    }

    /// Lowers `completeUntil`, if the report has one, so that it excludes `time`.
    mutating func markIncomplete(from time: UInt64) {
        completeUntil = completeUntil.map { min($0, time - 1) }
    }

    /// Returns the error of a restore whose shortfalls were not accepted.
    func failure(of name: String) -> OperatorFailure {
        let earlier = completeUntil.map { ", such as \(Timeline.formattedTime($0))" } ?? ""
        var lines = ["backup \(name) is incomplete:"]
        lines += (shortfalls + notes).map { "  " + $0 }
        lines.append(
            "choose another time with --at\(earlier), or pass --accept-data-loss to restore what exists")
        return .ended(lines.joined(separator: "\n"))
    }

    static func phrase(_ partitions: [Int]) -> String {
        let listedRunMax: Int = 8
        let runs = RangeSet<Int>(partitions.map { $0..<$0 + 1 }).ranges
        let names: [String] = runs.flatMap { run -> [String] in
            run.count > listedRunMax ? ["\(run.lowerBound) to \(run.upperBound - 1)"] : run.map { "\($0)" }
        }
        return (partitions.count == 1 ? "partition " : "partitions ") + names.joined(separator: ", ")
    }
}
