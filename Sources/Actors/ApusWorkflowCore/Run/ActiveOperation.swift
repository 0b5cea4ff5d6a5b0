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

    /// The facts that depend on the kind of operation.
    package enum Detail: Hashable, Sendable {
        /// The size of a join or race. It has `progress` if it has too many branches to list, unless none
        /// has completed, or an earlier release wrote the record.
        case branches(count: UInt64, progress: Progress? = nil)
        /// The running attempt of a step or compensation, and its start in microseconds since 1970.
        case attempt(number: UInt64, startedAt: UInt64)
        /// The conditions under which a wait began.
        case terms(Terms)
    }

    /// The outcomes of the branches that have started.
    package struct Progress: Hashable, Sendable {
        /// The size of the lower count, which `BranchRecord.countMax` cannot exceed.
        private static let countBits: UInt64 = 16

        /// Both counts, because an operation has only one unused number.
        fileprivate let stored: UInt64

        package var completedCount: UInt64 { stored & (1 << Self.countBits - 1) }
        /// The number of branches that are running or have failed.
        package var incompleteCount: UInt64 { stored >> Self.countBits }

        fileprivate init(stored: UInt64) { self.stored = stored }

        package init(completed: Int, incomplete: Int) {
            stored = UInt64(incomplete) << Self.countBits | UInt64(completed)
        }
    }

    /// A hash of a wait's queues or retry limit, with which a deploy check detects a change.
    package struct Terms: Hashable, Sendable {
        /// Never zero, which encodes the absence of terms.
        fileprivate let digest: UInt64
    }

    /// The maximum number of branches, steps or waits that are listed for a run.
    static let countMax = 64
    /// The approximate maximum size of a run's list of active operations, which is stored in its run record.
    static let listBytesMax = 4 << 10
    /// The approximate size of an encoded operation without its path.
    fileprivate static let overheadBytes: Int = 16

    package var path: HistoryPath
    package var kind: Kind
    package var status: Status
    /// Nil for a branch, and for a wait for outbox space.
    package var detail: Detail?

    package init(_ kind: Kind, at path: HistoryPath, _ status: Status, detail: Detail? = nil) {
        self.path = path
        self.kind = kind
        self.status = status
        self.detail = detail
    }

    func write(to writer: inout ByteWriter) {
        path.write(to: &writer)
        writer.byte(kind.rawValue)
        writer.byte(status.rawValue)
        // Every detail is stored as a number and a time. Unused fields are zero.
        var number: UInt64 = 0
        var time: UInt64 = 0
        switch detail {
        case .branches(let count, let progress):
            number = count
            time = progress?.stored ?? 0
        case .attempt(let attempt, let startedAt):
            number = attempt
            time = startedAt
        case .terms(let terms): number = terms.digest
        case nil: break
        }
        writer.varint(number)
        writer.varint(time)
    }

    /// Reads the number and the time that every operation stores. A wait without terms stores zero.
    private static func readDetail(of kind: Kind, from reader: inout ByteReader) throws(WireError) -> Detail?
    {
        let number = try reader.varint()
        let time = try reader.varint()
        switch kind {
        case .join, .race: return .branches(count: number, progress: time == 0 ? nil : Progress(stored: time))
        case .step, .rollback: return .attempt(number: number, startedAt: time)
        case .next, .wait: return number == 0 ? nil : .terms(Terms(digest: number))
        case .branch: return nil
        }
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
            let detail = try readDetail(of: kind, from: &reader)
            operations.append(ActiveOperation(kind, at: path, status, detail: detail))
        }
        return operations
    }
}

extension ActiveOperation.Terms {
    package init(queues: [String] = [], retries: Int? = nil) {
        // A sum ignores the order of the queues, and the modulus keeps the stored value within two bytes.
        let sum = queues.reduce(UInt64(clamping: retries ?? .max)) { $0 &+ XXH64.hash(Array($1.utf8)) }
        digest = sum % 16_381 + 1
    }
}

extension RunRecord {
    /// The open operations that neither the history nor `detail` shows to operators.
    package var displayedOperations: [ActiveOperation] {
        // The list begins with a running operation only if a join or race is unfinished.
        guard !status.isSuspended, openOperations.first?.status == .running else { return [] }
        return openOperations.filter { $0.kind != .wait || $0.detail == nil }
    }
}

/// Builds the list of active operations that a run record stores.
struct ActiveOperationList {
    let steps: TicketTable<StepProgress>
    let waits: WaitTable
    let forks: ForkTable
    let history: WorkflowCore

    /// Lists unfinished joins and races, their branches, and the steps and waits in progress.
    ///
    /// If the list is too large, all steps and waits are dropped first, and then branches.
    var all: [ActiveOperation] {
        guard !forks.isEmpty else { return listedWaits }
        // A run with this many forks stores no position, and relies on its history alone.
        guard forks.count <= ActiveOperation.countMax else { return [] }
        // Exclude finished forks, which a replay reenters only to register compensations.
        let open = forks.all.filter { history.recordedOperation(at: $0.key) == nil }.sorted {
            $0.key.index < $1.key.index
        }
        guard !open.isEmpty else { return [] }
        var operations = open.map { node, fork in
            ActiveOperation(
                fork.rule == .first ? .race : .join, at: history.path(of: node), .running, detail: fork.detail
            )
        }
        for (node, fork) in open where fork.outcomes.count <= ActiveOperation.countMax {
            operations += zip(history.enteredBranches(of: node), fork.outcomes).map { branch, outcome in
                ActiveOperation(.branch, at: history.path(of: branch), ActiveOperation.Status(outcome))
            }
        }
        let listsLeaves = steps.count + waits.count <= ActiveOperation.countMax
        let complete = listsLeaves ? operations + runningSteps + listedWaits : operations
        let fitting = Self.fittingCount(of: complete)
        return fitting == complete.count ? complete : Array(operations.prefix(fitting))
    }

    /// Returns how many of the first operations fit in a run record.
    private static func fittingCount(of operations: [ActiveOperation]) -> Int {
        var bytes = 0
        for (index, operation) in operations.enumerated() {
            bytes += operation.path.description.utf8.count + ActiveOperation.overheadBytes
            if bytes > ActiveOperation.listBytesMax { return index }
        }
        return operations.count
    }

    private var runningSteps: [ActiveOperation] {
        steps.filter { $0.value.attemptState == .running }.sorted { $0.key < $1.key }.map { _, step in
            ActiveOperation(
                step.isRollback ? .rollback : .step, at: history.path(of: step.node), .running,
                detail: .attempt(number: step.attempts, startedAt: step.attemptStartedAt))
        }
    }

    /// The waits that a replay or a deploy check needs to know, oldest first.
    private var listedWaits: [ActiveOperation] {
        waits.all.sorted { $0.key < $1.key }.compactMap { ticket, wait in describe(wait, of: steps[ticket]) }
    }

    /// Describes a wait, or returns nil if it need not be stored. `step` is nil unless a step is waiting.
    private func describe(_ wait: RunCore.Wait, of step: StepProgress?) -> ActiveOperation? {
        let node: WorkflowCore.Node = step?.node ?? wait.node
        switch wait.goal {
        case .message(let queues, _):
            // `.next` marks a receive that has no history entry.
            let kind: ActiveOperation.Kind = history.recordedOperation(at: node) == nil ? .next : .wait
            let terms = ActiveOperation.Terms(queues: queues)
            return ActiveOperation(kind, at: history.path(of: node), .waiting, detail: .terms(terms))
        case .room: return ActiveOperation(.wait, at: history.path(of: node), .waiting)
        case .sleep, .retry, .answer, .requestOutcome, .permit, .worker, .job, .doubt, .event:
            // Outside a fork, the history alone shows a sleep or a call.
            let isRecordedInFork = !forks.isEmpty && history.recordedOperation(at: node) != nil
            guard step != nil || isRecordedInFork else { return nil }
            let terms = ActiveOperation.Terms(retries: step?.retry.retries)
            return ActiveOperation(.wait, at: history.path(of: node), .waiting, detail: .terms(terms))
        }
    }
}

extension Fork {
    fileprivate var detail: ActiveOperation.Detail {
        let isCounted: Bool = outcomes.count > ActiveOperation.countMax && completedCount > 0
        let progress = ActiveOperation.Progress(completed: completedCount, incomplete: incompleteCount)
        return .branches(count: UInt64(outcomes.count), progress: isCounted ? progress : nil)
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
