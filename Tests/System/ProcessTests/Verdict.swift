/// Checks the evidence of a crash test for lost, duplicated and reordered operations.
struct Verdict: Sendable {
    enum Fault: Hashable, Sendable {
        /// An acknowledged change is missing, or a reply has a total that never existed.
        case lost(String)
        /// A turn, a completed step or a message took effect twice.
        case doubled(String)
        /// The responses arrived in an order that no serial execution can produce.
        case disordered(String)
        /// A run's result does not match its program and messages.
        case wrong(String)

        var message: String {
            switch self {
            case .lost(let text): "lost: \(text)"
            case .doubled(let text): "doubled: \(text)"
            case .disordered(let text): "disordered: \(text)"
            case .wrong(let text): "wrong: \(text)"
            }
        }
    }

    private(set) var faults: [Fault] = []
    /// The violations that the independent linearizability checker found.
    private(set) var contradictions: [String] = []
    private(set) var changeCount = 0
    private(set) var runCount = 0
    /// The number of runs that failed because a step ran out of attempts. Interrupted attempts count too
    /// (W13).
    private(set) var exhaustedRunCount = 0
    /// The number of distinct side effects that called the mock services. `repeatCount` counts their repeated
    /// calls.
    private(set) var distinctEffectCount = 0
    private(set) var repeatCount = 0

    var lostCount: Int { faults.count { if case .lost = $0 { true } else { false } } }
    var duplicateCount: Int { faults.count { if case .doubled = $0 { true } else { false } } }

    init(_ evidence: Evidence) {
        let record = ServiceLog(evidence.lines)
        changeCount = evidence.replies.count { $0.delta != nil }
        runCount = evidence.runs.count + evidence.jobs.count
        distinctEffectCount = record.calls.count
        repeatCount = record.calls.values.reduce(0) { $0 + $1.count - 1 }
        checkCounters(evidence)
        for run in evidence.runs { check(run, record) }
        for jobs in evidence.jobs { check(jobs, record) }
        checkOrigins(evidence, record)
    }

    // MARK: Counters

    private mutating func checkCounters(_ evidence: Evidence) {
        let byCounter = Dictionary(grouping: evidence.replies, by: \.counter)
        for (counter, replies) in byCounter.sorted(by: { $0.key < $1.key }) {
            checkContiguity(counter, replies, final: evidence.finalCounts[counter])
            checkRealTimeOrder(counter, replies)
            if let contradiction = CounterHistory.contradiction(in: replies) {
                contradictions.append(contradiction)
            }
        }
    }

    /// Detects lost and duplicated increments. In order of their returned totals, each increment's total must
    /// equal the previous total plus its amount.
    private mutating func checkContiguity(_ counter: String, _ replies: [Evidence.CounterReply], final: Int?)
    {
        var totals: Set<Int> = [0]
        var total = 0
        for reply in replies.filter({ $0.delta != nil }).sorted(by: { $0.total < $1.total }) {
            let delta = reply.delta ?? 0
            let expected = total + delta
            if reply.total < expected {
                faults.append(.lost("\(counter): +\(delta) answered \(reply.total) after \(total)"))
            } else if reply.total > expected {
                faults.append(
                    .doubled(
                        "\(counter): +\(delta) answered \(reply.total) after \(total), which is too high")
                )
            }
            total = reply.total
            totals.insert(total)
        }
        for reply in replies where reply.delta == nil && !totals.contains(reply.total) {
            faults.append(.lost("\(counter): \(reply.total) was seen, and never was"))
        }
        guard let final else {
            faults.append(.lost("\(counter) is gone"))
            return
        }
        if final < total { faults.append(.lost("\(counter) ends with \(final), \(total) was acknowledged")) }
        if final > total {
            faults.append(.doubled("\(counter) ends with \(final), acknowledged was \(total)"))
        }
    }

    /// Checks linearizability: a request must see every total that was returned before it started.
    private mutating func checkRealTimeOrder(_ counter: String, _ replies: [Evidence.CounterReply]) {
        let byEnd = replies.sorted { $0.endTime < $1.endTime }
        var index = 0
        var highest = 0
        for reply in replies.sorted(by: { $0.startTime < $1.startTime }) {
            while index < byEnd.count, byEnd[index].endTime < reply.startTime {
                highest = max(highest, byEnd[index].total)
                index += 1
            }
            if reply.delta == nil ? reply.total < highest : reply.total <= highest {
                faults.append(
                    .disordered("\(counter): answered \(reply.total) after \(highest) had been answered"))
            }
        }
    }

    // MARK: Runs

    private mutating func check(_ run: Evidence.Run, _ record: ServiceLog) {
        guard run.status == "completed" || run.status == "failed" else {
            return faults.append(.lost("\(run.name) ends as \(run.status)"))
        }
        let done = run.steps.filter { $0.status == "completed" }
        if run.status == "failed" {
            exhaustedRunCount += 1
            let failed = run.steps.filter { $0.status == "failed" }
            if failed.isEmpty || failed.contains(where: { $0.attempts < $0.attemptsMax }) {
                faults.append(.wrong("\(run.name) failed with tries left: \(run.steps)"))
            } else if let last = run.steps.last, last.status != "failed", !last.isInBranch {
                faults.append(.wrong("\(run.name) continued after a failed step"))
            }
        } else {
            if done.map(\.path) != run.expectedSteps {
                faults.append(.wrong("\(run.name) completed with the steps \(run.steps.map(\.path))"))
            }
            if run.state != run.expectedState {
                faults.append(.wrong("\(run.name) has the state \(run.state), not \(run.expectedState)"))
            }
            if run.queuedMessages > 0 {
                faults.append(.doubled("\(run.name) has \(run.queuedMessages) messages left"))
            }
        }
        for step in run.steps { check(step, of: run, record) }
        checkOrder(
            run.steps.filter { !$0.isInBranch }.map { ($0.path, $0.key) }, of: run.name, record)
        for step in run.steps where step.isInBranch {
            checkOrder([(step.path, step.key)], of: run.name, record)
        }
    }

    private mutating func check(_ step: Evidence.Step, of run: Evidence.Run, _ record: ServiceLog) {
        let calls = record.calls[step.key] ?? []
        if step.status == "completed", !calls.contains(where: { $0.status == 200 }) {
            faults.append(.wrong("\(run.name): \(step.path) completed without its effect"))
        }
        if calls.count > step.attempts {
            faults.append(
                .wrong("\(run.name): \(step.path) called \(calls.count) times in \(step.attempts) attempts"))
        }
    }

    /// Checks that a step is never called after a client saw it complete, or after the run moved on (W2).
    private mutating func checkOrder(
        _ steps: [(path: String, key: String)], of name: String, _ record: ServiceLog
    ) {
        var before: (path: String, last: Int)?
        for (path, key) in steps {
            guard let calls = record.calls[key], let first = calls.first, let last = calls.last else {
                continue
            }
            if let before, before.last > first.place {
                faults.append(.doubled("\(name): \(before.path) was called again after \(path)"))
            }
            if let seen = record.completionPositions[key], last.place > seen {
                faults.append(.doubled("\(name): \(path) was called again after it was seen completed"))
            }
            before = (path, last.place)
        }
    }

    // MARK: Jobs

    private mutating func check(_ jobs: Evidence.Jobs, _ record: ServiceLog) {
        var due = jobs.sentPaths
        if let failed = jobs.failedStep {
            exhaustedRunCount += 1
            let end = jobs.sentPaths.firstIndex { record.keys[$0] == [failed.key] }
            guard let end, failed.attempts >= jobs.attemptsMax else {
                return faults.append(.wrong("\(jobs.worker) failed with tries left: \(failed)"))
            }
            due = Array(jobs.sentPaths[..<end])
        }
        // The jobs after a failed job are not processed, and must remain in the queue.
        let left = jobs.failedStep == nil ? 0 : jobs.sentPaths.count - due.count - 1
        if jobs.processedCount < due.count || jobs.queuedMessages < left {
            faults.append(
                .lost(
                    "\(jobs.worker): \(jobs.processedCount) of \(due.count) jobs, left \(jobs.queuedMessages)"
                ))
        }
        if jobs.processedCount > due.count || jobs.queuedMessages > left {
            faults.append(
                .doubled(
                    "\(jobs.worker): \(jobs.processedCount) of \(due.count) jobs, left \(jobs.queuedMessages)"
                ))
        }
        var steps: [(path: String, key: String)] = []
        for path in due {
            let keys = record.keys[path] ?? []
            if keys.isEmpty { faults.append(.lost("\(jobs.worker): \(path) was never called")) }
            if keys.count > 1 {
                faults.append(.doubled("\(jobs.worker): \(path) was \(keys.count) messages"))
            }
            guard let key = keys.first, let calls = record.calls[key] else { continue }
            let interruptions: Int = jobs.steps.first { $0.key == key }?.interruptions ?? 0
            let exceedsRetries: Bool = calls.count > jobs.attemptsMax + interruptions
            if exceedsRetries || !calls.contains(where: { $0.status == 200 }) {
                faults.append(.wrong("\(jobs.worker): \(path) was answered \(calls.map(\.status))"))
            }
            steps.append((path, key))
        }
        checkOrder(steps, of: jobs.worker, record)
    }

    /// Checks that every call belongs to a known step.
    private mutating func checkOrigins(_ evidence: Evidence, _ record: ServiceLog) {
        var known = Set(evidence.runs.flatMap { $0.steps.map(\.key) })
        for path in evidence.jobs.flatMap(\.sentPaths) { known.formUnion(record.keys[path] ?? []) }
        for (key, calls) in record.calls where !known.contains(key) {
            faults.append(
                .lost("\(calls.first?.path ?? "") was called by a step (\(key)) that no history has"))
        }
    }
}

/// The log of the mock services, indexed by idempotency key.
private struct ServiceLog {
    var calls: [String: [(place: Int, path: String, status: Int)]] = [:]
    /// The position of each step's first completion marker.
    var completionPositions: [String: Int] = [:]
    /// The idempotency keys of the calls to each path.
    var keys: [String: [String]] = [:]

    init(_ lines: [Evidence.Line]) {
        for (place, line) in lines.enumerated() {
            switch line {
            case .call(let key, let path, let status):
                if calls[key] == nil { keys[path, default: []].append(key) }
                calls[key, default: []].append((place, path, status))
            case .seen(let key):
                if completionPositions[key] == nil { completionPositions[key] = place }
            }
        }
    }
}
