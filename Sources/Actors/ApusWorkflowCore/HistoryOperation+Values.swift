extension HistoryOperation {
    /// The JSON that replaces a value in `withoutValues`.
    private static let placeholder: [UInt8] = Array("null".utf8)

    /// The size of the operation's values, errors and log lines, which counts towards `historyBytesMax`.
    package var valueBytes: Int {
        switch self {
        case .step(let state, _, let log, _): state.valueBytes + log.valueBytes
        case .rollback(let status, _, let log, _): status.stored.valueBytes + log.valueBytes
        case .turn(.completed(let value)), .iteration(_, let value): value.count
        case .turn(.failed(let failure)), .attempt(let failure?): failure.valueBytes
        case .next(_, let taken?): taken.reduce(0) { $0 + $1.body.count + ($1.sender?.count ?? 0) }
        case .loop(_, let state, let result): state.count + (result?.count ?? 0)
        case .call(let sent, _, .answered(let reply)): sent.valueBytes + reply.count
        case .call(let sent, _, _), .send(let sent): sent.valueBytes
        case .join(let branches), .race(let branches): branches.reduce(0) { $0 + $1.valueBytes }
        case .items(let items): items.valueBytes
        case .next(_, nil), .attempt(nil), .sleep, .completion, .release, .checkpoint, .mark, .version, .wait,
            .processed, .pruned:
            0
        }
    }

    /// Returns the operation without the inputs, results and log lines of finished work. Its outcome remains,
    /// so plans and statuses do not change. Never store the result, or pass it to workflow code.
    /// - Parameter shorten: Returns a short reply with the same outcome as a call's reply.
    package func withoutValues(shorteningReplies shorten: ([UInt8]) -> [UInt8]) -> HistoryOperation {
        switch self {
        case .step(.completed, let attempts, let log, let start):
            .step(
                .completed(value: Self.placeholder), attempts: attempts, log: log.withoutValues,
                startedAt: start)
        case .step(.failed(let failure, let timedOut), let attempts, let log, let start):
            .step(
                .failed(failure, timedOut: timedOut), attempts: attempts, log: log.withoutValues,
                startedAt: start)
        case .turn(.completed): .turn(.completed(value: Self.placeholder))
        case .next(let deadline, let taken?): .next(deadline: deadline, taken: taken.map(Self.withoutBody))
        case .loop(let iteration, _, _?):
            .loop(iteration: iteration, state: Self.placeholder, result: Self.placeholder)
        case .iteration(let start, _): .iteration(startedAt: start, state: Self.placeholder)
        case .call(let sent, let deadline, .answered(let reply)):
            .call(sent, deadline: deadline, .answered(shorten(reply)))
        case .join(let branches): .join(branches.map(Self.withoutResult))
        case .race(let branches): .race(branches.map(Self.withoutResult))
        default: self
        }
    }

    private static func withoutBody(_ message: TakenMessage) -> TakenMessage {
        var message: TakenMessage = message
        message.body = placeholder
        return message
    }

    private static func withoutResult(_ branch: BranchRecord) -> BranchRecord {
        var branch: BranchRecord = branch
        if case .completed = branch.outcome { branch.outcome = .completed(value: placeholder) }
        return branch
    }
}

extension StepState {
    fileprivate var valueBytes: Int {
        switch self {
        case .completed(let value), .commitPending(let value, _): value.count
        case .failed(let failure, _): failure.valueBytes
        case .uncommitted(let value, let failure): value.count + failure.valueBytes
        case .started, .retrying, .leased, .inDoubt: 0
        }
    }
}

extension AttemptLog {
    fileprivate var valueBytes: Int {
        if isEmpty { return 0 }
        var total: Int = (input?.count ?? 0) + (origin?.input?.count ?? 0) + (checkpoint?.count ?? 0)
        for attempt in failures {
            total += attempt.failure.valueBytes + (attempt.job?.traceback?.utf8.count ?? 0)
        }
        for line in tail?.lines ?? [] { total += line.text.utf8.count }
        return total
    }

    fileprivate var withoutValues: AttemptLog {
        var log: AttemptLog = self
        log.input = nil
        log.origin?.input = nil
        log.tail = nil
        return log
    }
}

extension FailureRecord {
    fileprivate var valueBytes: Int {
        message.utf8.count + (errorDescription?.utf8.count ?? 0) + (value?.json.count ?? 0)
    }
}

extension SentMessage {
    fileprivate var valueBytes: Int { request?.argument.count ?? 0 }
}

extension BranchRecord {
    fileprivate var valueBytes: Int {
        switch outcome {
        case .completed(let value): value.count
        case .failed(let failure): failure.valueBytes
        case .cancelled: 0
        }
    }
}

extension FanOutItems {
    fileprivate var valueBytes: Int { randomEncodings.reduce(0) { $0 + $1.count } }
}
