import ApusBase
import ApusWorkflowCore

extension FuzzTarget {
    /// Checks that a decoded history entry is unchanged after encoding and decoding again.
    package static let historyEntry = FuzzTarget("HistoryEntry", corpus: entries.map { $0.encoded() }) {
        bytes in
        guard let entry = try? HistoryEntry.decode(bytes) else { return nil }
        guard let again = try? HistoryEntry.decode(entry.encoded()) else {
            return "an accepted entry does not decode again: \(entry)"
        }
        guard again == entry else { return "an entry changed on its way: \(entry)" }
        // Check that restoring the entry into a run, and then starting a new step, does not trap.
        var core = WorkflowCore(startedAt: 0)
        core.restore(entry)
        _ = try? core.visit(.name("new"), kind: .step, in: .root)
        return nil
    }

    /// Checks that a decoded run record is unchanged after encoding and decoding again.
    package static let runRecord = FuzzTarget("RunRecord", corpus: runs.map { $0.encoded() }) { bytes in
        guard let run = try? RunRecord.decode(bytes) else { return nil }
        return (try? RunRecord.decode(run.encoded())) == run ? nil : "a run changed on its way: \(run)"
    }

    package static let owedRollback: FuzzTarget = FuzzTarget("OwedRollback", corpus: [owed.encoded()]) {
        bytes in
        guard let owed = try? OwedRollback.decode(bytes) else { return nil }
        return (try? OwedRollback.decode(owed.encoded())) == owed ? nil : "an owed rollback changed: \(owed)"
    }

    private static let owed: OwedRollback = {
        let reference = RollbackReference(id: 4, operation: HistoryPath([.name("charge")]))
        var owed = OwedRollback(
            OwedWork(reference, messages: [7], isPerMessage: true), failure: failure, at: 9)
        owed.input = [0x31]
        owed.idempotencyKey = "key"
        return owed
    }()

    private static let failure = FailureRecord(type: "Refused", message: "no — nein")
    private static let typedFailure = FailureRecord(
        type: "Declined", message: "no", value: ErrorValue(type: "Shop.Declined", json: [0x7B, 0x7D]))

    private static let entries: [HistoryEntry] = {
        let attempt = AttemptRecord(startedAt: 1, endedAt: 2, failure: failure)
        let taken = TakenMessage(number: 1 << 40, queue: "jobs", body: Array("{}".utf8), requester: [1, 2])
        let sent = SentMessage(target: "order/a", partition: 255, number: 1 << 40)
        var compensated = sent
        compensated.request = SentMessage.Request(name: "debit", argument: [0x31])
        var signed = taken
        signed.sender = [0, 2]
        var job = attempt
        job.job = FailedJob(task: "t", worker: "w", traceback: "line 1")
        let origin = JobOrigin(task: "t", inputHash: 9, isSingleAttempt: false, worker: "w")
        let kept = JobOrigin(task: "t", inputHash: 9, input: [0x31], isSingleAttempt: false, worker: nil)
        var tail = LogTail()
        tail.append(LogTail.Line(time: 4, attempt: 1, level: "info", text: "sent"))
        let operations: [HistoryOperation] = [
            .rollback(.started, attempts: 1, log: AttemptLog(failures: [], tail: tail), startedAt: 5),
            .step(
                .started, attempts: 1, log: AttemptLog(failures: [], origin: kept, input: [0x32]),
                startedAt: 5),
            .step(.started, attempts: 2, log: AttemptLog(failures: [job], origin: origin), startedAt: 5),
            .next(deadline: nil, taken: [signed, taken]),
            .step(.started, attempts: 1, log: AttemptLog(), startedAt: 5),
            .step(
                .completed(value: Array("42".utf8)), attempts: 2, log: AttemptLog(failures: [attempt]),
                startedAt: 5),
            .step(
                .leased(AttemptLease(worker: "w", startedAt: 5, updatedAt: 6), interruptions: 0), attempts: 2,
                log: AttemptLog(failures: [attempt], checkpoint: [0x31]), startedAt: 5),
            .step(.retrying(at: 99), attempts: 1, log: AttemptLog(failures: [attempt]), startedAt: 5),
            .step(
                .retrying(at: 99, interruptions: 1), attempts: 1, log: AttemptLog(failures: [attempt]),
                startedAt: 5),
            .step(
                .failed(failure, timedOut: true), attempts: 4, log: AttemptLog(failures: [attempt]),
                startedAt: 5),
            .step(.uncommitted(value: [0x31], failure), attempts: 1, log: AttemptLog(), startedAt: 5),
            .step(
                .failed(
                    typedFailure, timedOut: false),
                attempts: 1, log: AttemptLog(), startedAt: 5),
            .turn(.failed(typedFailure)),
            .turn(.completed(value: Array("null".utf8))), .turn(.failed(failure)),
            .sleep(until: .max, done: false), .next(deadline: nil, taken: nil),
            .next(deadline: 7, taken: [taken, taken]), .loop(iteration: 3, state: [1], result: nil),
            .loop(iteration: 4, state: [], result: [2]), .completion(message: 12), .release(message: 12),
            .call(sent, deadline: 7, .waiting), .call(sent, deadline: nil, .answered([1, 0, 1, 0x31])),
            .call(sent, deadline: 7, .timedOut), .send(sent), .send(compensated), .processed,
            .pruned(pruned),
            .join([
                BranchRecord(name: "a", outcome: .completed(value: [0x31])),
                BranchRecord(name: "b", outcome: .failed(failure)),
            ]), .race([BranchRecord(name: "a", outcome: .cancelled)]),
            .race([BranchRecord(name: "a", outcome: .cancelled, role: .timer, storesRole: true)]),
            .rollback(
                .completed(value: [1]), attempts: 2, log: AttemptLog(failures: [attempt]), startedAt: 5),
            .items(FanOutItems([Array(#"{"a":[1]}"#.utf8)])),
            .wait(deadline: nil, .waiting), .wait(deadline: 9, .timedOut),
            .checkpoint, .attempt(nil), .attempt(failure), .iteration(startedAt: 9, state: [1]),
            .loop(iteration: .max, state: [], result: nil), .sleep(until: 0, done: true),
        ]
        return operations.enumerated().map { index, operation in
            HistoryEntry(
                sequence: index == operations.count - 1 ? .max : UInt64(index),
                path: HistoryPath([.name("loop"), .iteration(7), .name("é")]),
                recordedAt: 1_800_000_000_000_000, operation: operation,
                inputDigest: InputDigest(rawValue: index % 5 == 4 ? 77 : 0),
                generatedValues: index % 7 == 6
                    ? [.init(depth: 3, GeneratedValues(count: 2, signature: 5))] : [])
        }
    }()

    private static let pruned: PrunedRollbacks = {
        var pruned = PrunedRollbacks()
        pruned.append(PrunedRollbacks.Operation(path: "loop/#0/a", idempotencyKey: "k", to: "cart/b"))
        return pruned
    }()

    private static let runs =
        StoredRunStatus.allCases.map {
            RunRecord(
                status: $0, since: 9, detail: "a message", failure: failure, crashWakes: 2, startedAt: 8)
        } + [
            RunRecord(
                status: .waiting, since: 9, startedAt: 8,
                parking: Parking(cause: .quarantined, reason: "turn \"add\"", since: 7),
                strikes: [Strike(time: 5, reason: "one"), Strike(time: 6, reason: "two")],
                steering: [CommandRecord(time: 7, by: "ada", command: "recover", outcome: "went on")]),
            linkedRun, reopenedRun, owingRun,
        ]

    private static let owingRun: RunRecord = {
        var run = RunRecord(status: .rollingBack, since: 9, startedAt: 8)
        run.owedRollbackCount = 1
        run.lastOwedRollback = 4
        run.rollbackRetryTime = 7
        run.pendingCommand = PendingCommand(
            .resume(SavedStatus(of: linkedRun)), after: [4], options: RepeatOptions(rollsBack: true))
        return run
    }()

    private static let reopenedRun = {
        var run = RunRecord(status: .rollingBack, since: 9, startedAt: 8)
        run.isReopenedAfterCancellation = true
        run.firstCountedEntry = 3
        run.isBeingDestroyed = true
        run.deferredCancellation = DeferredCancellation(cause: "cancelled by ada", rollsBack: true)
        return run
    }()

    private static let parent = ParentLink(actor: [1], run: [2], path: HistoryPath([.name("start")]))

    private static let linkedRun = {
        var run = RunRecord(status: .rollingBack, since: 9, startedAt: 8)
        (run.parent, run.startingChildren, run.inputDigest) = (parent, ["child/a"], InputDigest(rawValue: 5))
        (run.children, run.linkedChildCount) = (["child/b", "child/c"], 1)
        run.pendingCommand = PendingCommand(.restart(input: [0x31]), after: [3, 4])
        run.links = RunLinks(parent: "order/a", callers: ["cart/b", "cart/c"])
        run.openOperations = [
            ActiveOperation(
                .step, at: HistoryPath([.name("a")]), .running, detail: .attempt(number: 2, startedAt: 9))
        ]
        (run.diagnosis.step, run.diagnosis.waits, run.diagnosis.awaitedRuns) = ("a", ["w"], ["child/a"])
        run.diagnosis.failedBranches = [.init(path: "r/b", failure: FailureRecord(type: "E", message: "m"))]
        return run
    }()

    package static let childCall = FuzzTarget(
        "ChildCall", corpus: [.start(input: [0x31]), .cancel].map { ChildCall($0, from: parent).encoded() }
    ) { bytes in
        guard let call = try? ChildCall.decode(bytes) else { return nil }
        return (try? ChildCall.decode(call.encoded())) == call ? nil : "a child call changed: \(call)"
    }
}
