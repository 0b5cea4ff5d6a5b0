import ApusBase

/// An operation in progress, with the facts that the history does not record. Operators see the operations
/// of unfinished joins and races, and a replay reads all of them as a `StoredPosition`.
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
    /// The number of branches of a join or race, or the number of a step's current attempt, or the
    /// `terms` of a wait; otherwise 0.
    package var count: UInt64
    /// When a step's current attempt started, in microseconds since 1970; otherwise 0.
    package var startedAt: UInt64

    package init(
        _ kind: Kind, at path: HistoryPath, _ status: Status, count: UInt64 = 0, startedAt: UInt64 = 0
    ) {
        self.path = path
        self.kind = kind
        self.status = status
        self.count = count
        self.startedAt = startedAt
    }

    /// Returns a nonzero hash of a wait's queues or retry limit, with which a deploy check detects a change.
    package static func terms(queues: [String] = [], retries: Int? = nil) -> UInt64 {
        queues.reduce(UInt64(clamping: retries ?? .max)) { $0 &+ XXH64.hash(Array($1.utf8)) } % 16_381 + 1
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
            let rawKind = try reader.byte()
            let rawStatus = try reader.byte()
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

extension RunRecord {
    /// The open operations that neither the history nor `detail` shows to operators.
    package var displayedOperations: [ActiveOperation] {
        guard !status.isSuspended, openOperations.first?.status == .running else { return [] }
        return openOperations.filter { $0.kind != .wait || $0.count == 0 }
    }
}

extension RunCore {
    /// Clears the record's open operations and diagnosis, which older format versions cannot store.
    package mutating func clearOpenOperations() {
        record.openOperations = []
        record.diagnosis = RunDiagnosis()
    }

    /// Lists unfinished joins and races, their branches, and the steps and waits in progress.
    ///
    /// If the list is too large, all steps and waits are dropped first, and then branches.
    var openOperations: [ActiveOperation] {
        guard !forks.isEmpty else { return listedWaits }
        guard forks.count <= ActiveOperation.countMax else { return [] }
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
        let leaves = steps.count + waits.count <= ActiveOperation.countMax ? runningSteps + listedWaits : []
        var bytes = 0
        let fitting = (operations + leaves).prefix { operation in
            bytes += operation.path.description.utf8.count + 16
            return bytes <= ActiveOperation.listBytesMax
        }
        return Array(bytes <= ActiveOperation.listBytesMax ? fitting : fitting.prefix(operations.count))
    }

    private var runningSteps: [ActiveOperation] {
        steps.filter { $0.value.phase == .running }.sorted { $0.key < $1.key }.map { _, step in
            ActiveOperation(
                step.isRollback ? .rollback : .step, at: history.path(of: step.node), .running,
                count: step.attempts, startedAt: step.attemptStartedAt)
        }
    }

    private var listedWaits: [ActiveOperation] {
        waits.sorted { $0.key < $1.key }.compactMap { ticket, wait in
            let node: Node = steps[ticket]?.node ?? wait.node
            var kind = ActiveOperation.Kind.wait
            var terms = UInt64(0)
            switch wait.goal {
            case .message(let queues, _):
                if history.recordedOperation(at: node) == nil { kind = .next }
                terms = ActiveOperation.terms(queues: queues)
            case .room: break
            case _ where steps[ticket] != nil || !forks.isEmpty && history.recordedOperation(at: node) != nil:
                terms = ActiveOperation.terms(retries: steps[ticket]?.retry.retries)
            default: return nil
            }
            return ActiveOperation(kind, at: history.path(of: node), .waiting, count: terms)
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
