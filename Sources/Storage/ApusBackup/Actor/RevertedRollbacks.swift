import ApusBase
import ApusProtocol
import ApusStorage
import ApusWorkflowCore

/// Finds the rollbacks whose progress a restore forgets. Each list has the paths of their operations.
package struct RevertedRollbacks {
    /// Identifies an entry. After a restore, another rollback can have the same sequence number and path.
    private struct Recorded: Hashable {
        let sequence: UInt64
        let path: HistoryPath
        let digest: InputDigest

        init(_ entry: HistoryEntry) {
            sequence = entry.sequence
            path = entry.path
            digest = entry.inputDigest
        }
    }

    private struct Owed: Hashable {
        let id: UInt64
        let operation: String
        let idempotencyKey: String?
    }

    /// The rollbacks that have begun and completed since the image.
    package private(set) var completed: [String] = []
    /// The rollbacks that have begun or become owed since the image, and have not completed.
    package private(set) var unfinished: [String] = []
    /// The rollbacks that the image owes, and the current run does not.
    package let owedAgain: [String]

    /// - Parameter owed: The current run's owed rollbacks, which can outlast their history entries.
    package init(restoring image: ActorImage, over run: CurrentRun, owed: [ListOwedRollbacks.Rollback]) {
        let owedNow: [Owed] = owed.map {
            Owed(id: $0.id, operation: $0.operation, idempotencyKey: $0.idempotencyKey)
        }
        let owedBefore: [Owed] = Self.owed(in: image)
        owedAgain = Self.operations(of: owedBefore, notIn: owedNow)

        let known: Set<Recorded> = Set(ImageMessages(image).dueRollbacks.map(Recorded.init))
        let entries: [HistoryEntry] = ImageMessages(run).dueRollbacks
        for entry in entries where !known.contains(Recorded(entry)) {
            let operation: String = HistoryPath(entry.path.components.dropLast()).description
            switch entry.operation.rollbackStatus {
            case .completed?, .uncommitted?: completed.append(operation)
            case .started?, .retrying?, .deferred?, .failed?, nil: unfinished.append(operation)
            }
        }
        let recorded: Set<UInt64> = Set(entries.map(\.sequence))
        unfinished += Self.operations(of: owedNow.filter { !recorded.contains($0.id) }, notIn: owedBefore)
    }

    private static func owed(in image: ActorImage) -> [Owed] {
        image.items.compactMap { item in
            guard item.space == .owedRollback, let owed = try? OwedRollback.decode(item.body) else {
                return nil
            }
            let operation: String = owed.work.rollback.operation.description
            return Owed(id: owed.id, operation: operation, idempotencyKey: owed.idempotencyKey)
        }
    }

    private static func operations(of rollbacks: [Owed], notIn others: [Owed]) -> [String] {
        let excluded: Set<Owed> = Set(others)
        return rollbacks.filter { !excluded.contains($0) }.map(\.operation)
    }
}

extension ImageMessages {
    /// The entries of the rollbacks that have begun or ended, oldest first.
    fileprivate var dueRollbacks: [HistoryEntry] {
        let due: [HistoryEntry] = currentEntries.filter {
            $0.operation.kind == .rollback && $0.operation != .unstartedRollback
        }
        return due.sorted { $0.sequence < $1.sequence }
    }
}
