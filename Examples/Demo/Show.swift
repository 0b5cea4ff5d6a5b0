import ApusTransport
import Foundation

/// Runs the phases of the demo. Each phase ends on a condition, never after a fixed time.
struct Show {
    static let serviceDelayMs: Int = 300
    static let failingJobs: Int = 10
    /// The number of calls that the mock services answer before they stop responding.
    static let answeredCallsMin: Int = 500
    /// The number of steps that must wait for a response at the kill.
    static let heldStepsMin: Int = 50
    static let daySeconds: String = "0.6"

    let stage: Stage
    var screen = Screen()
    private let ledger = Ledger()
    private let asks: [Ask] = Ask.all
    private var outside = Child(name: "", pid: 0, port: 0)
    private var node = Child(name: "", pid: 0, port: 0)
    private var observer: Observer { Observer(node) }
    private var services: Observer { Observer(outside) }
    private var requestCount: Int { asks.count + Ask.awaitingOrders.count }

    init(stage: Stage) { self.stage = stage }

    /// Returns `true` if nothing was lost or duplicated.
    mutating func run() async throws -> Bool {
        try await startPrograms()
        screen.printLine("sending \(requestCount) requests to \(Plan.runs.count) runs")
        let first = asks.count * 40 / 100
        let second = asks.count * 55 / 100
        send(asks[..<first])
        try await waitForRequests(first)
        try await waitForCalls("answered", Self.answeredCallsMin + Self.failingJobs) { $0.count }

        // These steps and requests cannot finish before the kill, however fast the machine is.
        try await delayResponses(byMs: 3_600_000)
        let answered: Int = try await recordedCalls().count
        screen.printLine("the mock services stop responding, so that steps are executing at the kill")
        send(Ask.awaitingOrders[...])
        send(asks[first..<second])
        try await waitForRequests(second)
        try await waitForCalls("unanswered", Self.heldStepsMin) {
            Set($0.dropFirst(answered).map(\.idempotencyKey)).count
        }

        let killed: Child = node
        let recordedSteps: Set<String> = try await readRecordedSteps()
        try await kill(whileSending: asks[second...], recordedSteps: recordedSteps.count)
        try await delayResponses(byMs: Self.serviceDelayMs)
        try await restart()
        try await waitForRequests(requestCount)
        try await waitForRuns()

        let calls: [MockServiceCall] = try await recordedCalls()
        let audit = Audit(
            observer: observer, ledger: ledger.now, calls: calls, completedBefore: recordedSteps,
            killedNode: "\(killed.pid)")
        var tallies: [Tally] = []
        for check in audit.checks {
            screen.progress(tallies.count, of: audit.checks.count, "programs checked")
            tallies.append(try await check())
        }
        screen.printLine(
            "the kill interrupted \(ledger.now.interrupted) requests and \(audit.interruptedSteps) steps")
        return report(tallies)
    }

    // MARK: Processes

    private mutating func startPrograms() async throws {
        outside = try await stage.start(.services, ["0"], [:])
        screen.printLine("started mock services for payments, mail and shipping (pid \(outside.pid))")
        try await services.command(
            "POST", "/_fail", #"{"path":"/jobs/","times":\#(Self.failingJobs),"status":500}"#)
        try await services.command("POST", "/_fail", Self.delay(ms: Self.serviceDelayMs))
        screen.printLine(
            "they respond after \(Self.serviceDelayMs) ms, and fail the first \(Self.failingJobs) job calls")
        node = try await startNode(port: 0)
        screen.printLine("started a node with the example actors (pid \(node.pid)) on port \(node.port)")
    }

    private func startNode(port: Int) async throws -> Child {
        try await stage.start(
            .node, ["\(port)", stage.directory.appendingPathComponent("data").path],
            [
                "APUS_OUTSIDE_URL": "http://127.0.0.1:\(outside.port)",
                "APUS_EXAMPLE_DAY_SECONDS": Self.daySeconds,
            ])
    }

    /// Sends the remaining requests, and kills the node as soon as it has acknowledged some of them.
    private mutating func kill(whileSending rest: ArraySlice<Ask>, recordedSteps: Int) async throws {
        let target: Int = ledger.now.acknowledged + 2 * Traffic.requestsInFlightMax
        // The sender kills the node, because a fast node would answer every request between two polls.
        send(rest) { [stage, node] acknowledged in if acknowledged == target { stage.kill(node) } }
        try await waitForRequests(target, isNodeRequired: false)
        while stage.isRunning(node.pid) { try await Task.sleep(for: .milliseconds(2)) }
        screen.printLine(screen.style(.red, "killed the node (pid \(node.pid), SIGKILL)"))
        screen.print([
            "        before the kill: \(target) requests acknowledged",
            "        at least \(recordedSteps) steps were recorded, and must not run again",
            "        clients retry unanswered requests with the same idempotency key",
        ])
    }

    private mutating func restart() async throws {
        let begin = ContinuousClock.now
        node = try await startNode(port: node.port)
        let took = (ContinuousClock.now - begin) / .milliseconds(1)
        screen.printLine(
            screen.style(.green, "restarted the node (pid \(node.pid)), serving after \(Int(took)) ms"))
    }

    private func requireRunning(_ child: Child) throws {
        if stage.isRunning(child.pid) { return }
        throw StageFailure(description: "\(child.name) (pid \(child.pid)) exited unexpectedly")
    }

    // MARK: Mock services

    private static func delay(ms: Int) -> String { #"{"path":"/","times":-1,"status":200,"delayMs":\#(ms)}"# }

    private func delayResponses(byMs delay: Int) async throws {
        try await services.command("DELETE", "/_fail")
        try await services.command("POST", "/_fail", Self.delay(ms: delay))
    }

    private func recordedCalls() async throws -> [MockServiceCall] {
        try await services.document("/_calls") ?? []
    }

    // MARK: Progress

    private func send(_ asks: ArraySlice<Ask>, onAcknowledged: @escaping @Sendable (Int) -> Void = { _ in }) {
        let traffic = Traffic(caller: observer.caller, ledger: ledger, onAcknowledged: onAcknowledged)
        Task { await traffic.run(asks) }
    }

    private mutating func waitForRequests(_ count: Int, isNodeRequired: Bool = true) async throws {
        var watchdog = Watchdog()
        while case let totals = ledger.now, totals.acknowledged < count {
            if let rejection = totals.rejections.first {
                throw StageFailure(description: "the node rejected a valid request: \(rejection)")
            }
            if isNodeRequired { try requireRunning(node) }
            screen.progress(totals.acknowledged, of: requestCount, "requests done")
            try await watchdog.pause(at: totals.acknowledged, waitingFor: "the node to answer a request")
        }
    }

    private mutating func waitForCalls(
        _ adjective: String, _ wanted: Int, count: ([MockServiceCall]) -> Int
    ) async throws {
        var watchdog = Watchdog()
        while case let found = count(try await recordedCalls()), found < wanted {
            try requireRunning(node)
            screen.progress(found, of: wanted, "calls \(adjective)")
            try await watchdog.pause(at: found, waitingFor: "a step to call the mock services")
        }
    }

    /// Returns the idempotency keys of the steps that the node reports as completed.
    private mutating func readRecordedSteps() async throws -> Set<String> {
        let paths: Set<String> = ledger.now.created
        var keys: Set<String> = []
        for (index, path) in paths.enumerated() {
            screen.progress(index, of: paths.count, "histories read")
            let history: HistoryDocument? = try await observer.document("\(path)/history")
            keys.formUnion(history?.completedSteps.compactMap(\.idempotencyKey) ?? [])
        }
        return keys
    }

    /// Waits until each run has ended or, if it is a loop, has processed its messages.
    private mutating func waitForRuns() async throws {
        let paths: [String] = Plan.runs
        for (index, path) in paths.enumerated() {
            var watchdog = Watchdog()
            screen.progress(index, of: paths.count, "runs done")
            // A missing actor ends the wait, and the audit reports it as lost.
            while let actor: ActorDocument = try await observer.document(path), actor.remainingWork > 0 {
                try await watchdog.pause(
                    at: actor.remainingWork,
                    waitingFor: "\(actor.name), whose run is \(actor.run?.status ?? "absent")")
            }
        }
        screen.printLine("all \(requestCount) requests acknowledged, all \(paths.count) runs done")
    }
}
