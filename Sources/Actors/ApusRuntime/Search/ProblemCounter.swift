import ApusBase
import ApusProtocol
import ApusStorage
import ApusWorkflowCore

/// Counts the problems of one kind's stored actors in a partition, for the metric `apus_problems`.
struct ProblemCounter {
    private static let entriesPerRead: Int = 32

    let kind: String
    let index: any PartitionIndex

    /// Returns the counts by `ProblemReason`, given the counts by `AttentionReason`.
    func counts(attention: [String: Double]) throws(StoreError) -> [String: Double] {
        let runErrors: [ProblemReason: Double] = try countRunErrors()
        var counts: [String: Double] = [:]
        for reason in ProblemReason.allCases {
            switch reason.source {
            case .runError: counts[reason.rawValue] = runErrors[reason]
            case .attention(let cause): counts[reason.rawValue] = attention[cause.rawValue]
            case .wait(let step):
                let found: [String] = try runs(of: actors(in: .step(step, of: kind))).map(\.status)
                counts[reason.rawValue] = Double(found.count(where: ProblemReason.waitingStatuses.contains))
            // A task belongs to no kind, and has its own metrics.
            case .task: break
            }
        }
        return counts.filter { $0.value > 0 }
    }

    private func countRunErrors() throws(StoreError) -> [ProblemReason: Double] {
        let failing: Set<ActorID> = try actors(in: .errors(of: kind))
        guard !failing.isEmpty else { return [:] }
        // Failed runs accumulate, so count them without reading their records.
        let others = failing.subtracting(try actors(in: .status(RunStatus.failed.rawValue, of: kind)))
        var counts: [ProblemReason: Double] = [.failed: Double(failing.count - others.count)]
        for run in try runs(of: others) {
            counts[ProblemReason(status: run.status, errorType: run.error?.type), default: 0] += 1
        }
        return counts
    }

    private func actors(in range: IndexRange) throws(StoreError) -> Set<ActorID> {
        Set(try index.postings(in: range).map(\.actor))
    }

    private func runs(of actors: Set<ActorID>) throws(StoreError) -> [RunFacts] {
        let sorted: [ActorID] = actors.sorted()
        var runs: [RunFacts] = []
        for start in stride(from: 0, to: sorted.count, by: Self.entriesPerRead) {
            let batch = Array(sorted[start...].prefix(Self.entriesPerRead))
            runs += try index.entries(of: batch, withAttributes: false).map(\.run)
        }
        return runs
    }
}
