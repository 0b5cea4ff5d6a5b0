import ApusBase
import ApusStorage

/// The output of `apus salvage --json` and `apus cluster recover --json`.
package struct RecoveryDocument: Encodable, Sendable {
    /// The partition numbers, by condition.
    private struct Partitions: Encodable {
        var complete: [UInt32] = []
        var unproven: [UInt32] = []
        var stale: [UInt32] = []
        var missing: [UInt32] = []
    }

    private struct AffectedActor: Encodable {
        var kind: String
        var key: [String]
        var fate: String
    }

    private let directory: String?
    private let needsAcceptDataLoss: Bool
    private let summary: [String]
    private var partitions: Partitions = Partitions()
    private var actors: [AffectedActor] = []
    private let messageLosses: [String]
    private let notes: [String]
    private let warnings: [String]

    /// - Parameter directory: The new data directory, or nil if none was completed.
    package init(_ report: RecoveryReport, directory: String?) {
        self.directory = directory
        needsAcceptDataLoss = !report.isComplete
        summary = report.summary
        messageLosses = report.messageLosses
        notes = report.notes
        warnings = report.warnings
        for (id, partition) in report.partitions.sorted(by: { $0.key < $1.key }) {
            let number = UInt32(id.rawValue)
            switch partition.condition {
            case .complete where report.unproven.contains(id): partitions.unproven.append(number)
            case .complete: partitions.complete.append(number)
            case .stale: partitions.stale.append(number)
            case .missing: partitions.missing.append(number)
            }
            for (address, fate) in partition.losses.actors.sorted(by: { $0.key < $1.key }) {
                actors.append(
                    AffectedActor(kind: address.kind.name, key: address.key.parts, fate: fate.rawValue))
            }
        }
    }
}
