import ApusBase

/// An operation of an unfinished join or race that has no history entry yet.
///
/// These values are used only to show a run's progress to operators. Replay never reads them.
package struct ActiveOperation: Hashable, Sendable {
    package enum Kind: UInt8, Sendable {
        case join = 1, race, branch, step, rollback, next, wait
    }

    package enum Status: UInt8, Sendable {
        case running = 1, waiting, completed, failed
    }

    /// The maximum number of branches, steps or waits that are listed for a run.
    static let countMax = 64
    /// The approximate maximum size of a run's list of active operations, which is stored in its run record.
    static let listBytesMax = 4 << 10

    package var path: HistoryPath
    package var kind: Kind
    package var status: Status
    /// The number of branches of a join or race, or the number of a step's current attempt; otherwise 0.
    package var count: UInt64
    /// When a step's current attempt started, in microseconds since 1970; otherwise 0.
    package var startedAt: UInt64

    package init(
        _ kind: Kind, at path: HistoryPath, _ status: Status, count: UInt64 = 0, startedAt: UInt64 = 0
    ) {
        (self.path, self.kind, self.status) = (path, kind, status)
        (self.count, self.startedAt) = (count, startedAt)
    }

    func write(to writer: inout ByteWriter) {
        path.write(to: &writer)
        writer.byte(kind.rawValue)
        writer.byte(status.rawValue)
        writer.varint(count)
        writer.varint(startedAt)
    }

    static func readAll(_ reader: inout ByteReader) throws(WireError) -> [ActiveOperation] {
        var operations: [ActiveOperation] = []
        for _ in 0..<(try reader.count("open operations", limit: listBytesMax)) {
            let path = try HistoryPath.read(&reader)
            let (rawKind, rawStatus) = (try reader.byte(), try reader.byte())
            guard let kind = Kind(rawValue: rawKind) else {
                throw .unknown(what: "kind of open operation", value: UInt64(rawKind))
            }
            guard let status = Status(rawValue: rawStatus) else {
                throw .unknown(what: "status of open operation", value: UInt64(rawStatus))
            }
            let count = try reader.varint()
            operations.append(
                ActiveOperation(kind, at: path, status, count: count, startedAt: try reader.varint()))
        }
        return operations
    }
}

extension RunCore {
    /// Clears the record's open operations and diagnosis, which older format versions cannot store.
    package mutating func clearOpenOperations() {
        (record.openOperations, record.diagnosis) = ([], RunDiagnosis())
    }

    /// Lists unfinished joins and races, their branches, and the steps and waits in progress.
    ///
    /// The list is empty for a sequential run, whose `detail` names its only open operation. If the list is
    /// too large, steps, waits and branches are dropped first.
    var openOperations: [ActiveOperation] {
        guard !forks.isEmpty, forks.count <= ActiveOperation.countMax else { return [] }
        // Exclude finished forks, which a replay reenters only to register compensations.
        let open = forks.filter { history.recordedOperation(at: $0.key) == nil }.sorted {
            $0.key.index < $1.key.index
        }
        guard !open.isEmpty else { return [] }
        var operations = open.map { node, fork in
            ActiveOperation(
                fork.rule == .first ? .race : .join, at: history.path(of: node), .running,
                count: UInt64(fork.outcomes.count))
        }
        for (node, fork) in open where fork.outcomes.count <= ActiveOperation.countMax {
            operations += zip(history.enteredBranches(of: node), fork.outcomes).map { branch, outcome in
                ActiveOperation(.branch, at: history.path(of: branch), ActiveOperation.Status(outcome))
            }
        }
        if steps.count + waits.count <= ActiveOperation.countMax {
            operations += runningSteps + unrecordedWaits
        }
        var bytes = 0
        return operations.prefix { operation in
            bytes += operation.path.description.utf8.count + 16
            return bytes <= ActiveOperation.listBytesMax
        }
    }

    private var runningSteps: [ActiveOperation] {
        steps.filter { $0.value.phase == .running }.sorted { $0.key < $1.key }.map { _, step in
            ActiveOperation(
                step.isRollback ? .rollback : .step, at: history.path(of: step.node), .running,
                count: step.attempts, startedAt: step.attemptStartedAt)
        }
    }

    private var unrecordedWaits: [ActiveOperation] {
        waits.sorted { $0.key < $1.key }.compactMap { _, wait in
            guard history.recordedOperation(at: wait.node) == nil else { return nil }
            switch wait.goal {
            case .message: return ActiveOperation(.next, at: history.path(of: wait.node), .waiting)
            case .room: return ActiveOperation(.wait, at: history.path(of: wait.node), .waiting)
            default: return nil
            }
        }
    }
}

extension ActiveOperation.Status {
    fileprivate init(_ outcome: BranchOutcome?) {
        switch outcome {
        case .completed: self = .completed
        case .failed: self = .failed
        case .cancelled, nil: self = .running
        }
    }
}
