import ApusProtocol
import ApusTransport
import Foundation

/// Runs the phases of the demo. Each phase ends on a condition, never after a fixed time.
struct Show {
    static let serviceDelayMs: Int = 300

    var screen: Screen = Screen()
    private let stage: Stage
    private let ledger: Ledger = Ledger()
    private let plan: Plan
    private let asks: [Ask]
    private let services: Observer
    private var deployment: Deployment
    /// The nodes that must be running.
    private var liveNodes: [Child]
    private var observer: Observer { Observer(liveNodes[0]) }
    private var requestCount: Int { asks.count + plan.awaitedOrders }

    /// Starts the mock services and the nodes.
    init(_ layout: Deployment.Layout, stage: Stage) async throws {
        self.stage = stage
        plan = Plan(for: layout)
        asks = Ask.all(in: plan)
        let server = try await stage.startServices()
        services = Observer(server)
        screen.printLine("started mock services for payments, mail and shipping (pid \(server.pid))")
        try await services.command(
            "POST", "/_fail", #"{"path":"/jobs/","times":\#(plan.failingJobs),"status":500}"#)
        try await services.command("POST", "/_fail", Self.delay(ms: Self.serviceDelayMs))
        screen.printLine(
            "each call to them takes \(Self.serviceDelayMs) ms, and \(plan.failingJobs) calls fail on purpose"
        )
        deployment = try await Deployment(layout, services: server, stage: stage)
        liveNodes = deployment.nodes
        for node in liveNodes {
            screen.printLine(
                "started \(node.name) with the example actors (pid \(node.pid)) on port \(node.port)")
        }
    }

    /// Returns `true` if nothing was lost or duplicated.
    mutating func run() async throws -> Bool {
        let isProved =
            switch deployment.layout {
            case .singleNode: try await runWithRestart()
            case .cluster: try await runWithFailover()
            }
        printNextSteps(for: deployment.layout)
        return isProved
    }

    private mutating func runWithRestart() async throws -> Bool {
        let victim = try await startLoad()
        let recorded = try await readRecordedSteps()
        let kill = try await killNode(at: victim, recorded: recorded)
        let node = try await deployment.restartNode(at: victim)
        liveNodes = [node]
        let outage = Self.milliseconds(.now - kill.time)
        screen.printLine(
            screen.style(.green, "restarted the node (pid \(node.pid)), serving after \(outage)"))
        try await waitForRuns()
        return try await audit(kill, recorded: recorded, hadOtherMoves: false)
    }

    private mutating func runWithFailover() async throws -> Bool {
        try await deployment.formCluster()
        screen.printLine("formed a cluster with \(Deployment.partitionCount) partitions, each on three nodes")
        let firstMap = try await observer.partitionMap()
        let victim = try await startLoad()
        let recorded = try await readRecordedSteps()
        // On an overloaded machine, a replica may have fallen behind.
        try await deployment.waitForReplicas()
        let mapBeforeKill = try await observer.partitionMap()
        let kill = try await killNode(at: victim, recorded: recorded)
        let failover = try await Failover(
            after: kill, before: mapBeforeKill, survivors: liveNodes, plan: plan)
        report(failover, from: kill.node)
        try await waitForRuns()

        let allMoves = try await observer.partitionMap().ownerChanges(since: firstMap)
        let otherMoves = allMoves - failover.shares.map(\.partitionCount).reduce(0, +)
        if otherMoves > 0 {
            screen.printLine("partitions that also moved between running nodes: \(otherMoves)")
        }
        return try await audit(kill, recorded: recorded, hadOtherMoves: otherMoves > 0)
    }

    // MARK: Phases

    /// The number of requests that are sent while the mock services respond.
    private var answeredAskCount: Int { asks.count * 40 / 100 }
    /// The number of requests that are acknowledged before the kill is prepared.
    private var earlyAskCount: Int { asks.count * 55 / 100 }

    /// Starts steps and requests that cannot finish before the kill, however fast the machine is.
    /// - Returns: The index of the node that is executing the most steps.
    private mutating func startLoad() async throws -> Int {
        screen.printLine("sending \(requestCount) requests to \(plan.runs.count) runs")
        send(asks[..<answeredAskCount])
        try await waitForRequests(answeredAskCount)
        try await waitForCalls("answered", plan.answeredCallsMin + plan.failingJobs) { $0.count }

        try await delayResponses(byMs: 3_600_000)
        let answered: Int = try await recordedCalls().count
        screen.printLine("the mock services stop responding, so that steps are executing at the kill")
        send(asks[answeredAskCount..<earlyAskCount])
        try await waitForRequests(earlyAskCount)
        try await waitForCalls("unanswered", plan.heldStepsMin) {
            Set($0.dropFirst(answered).map(\.idempotencyKey)).count
        }

        let callers = try await recordedCalls().dropFirst(answered).map(\.node)
        let counts = deployment.nodes.map { node in callers.count { $0 == "\(node.pid)" } }
        let busiest = counts.indices.max { counts[$0] < counts[$1] } ?? 0
        send(Ask.awaitingOrders(in: plan)[...], through: busiest)
        return busiest
    }

    /// Sends the remaining requests, and kills a node as soon as some of them are acknowledged. The mock
    /// services then respond again.
    private mutating func killNode(at index: Int, recorded: RecordedSteps) async throws -> Kill {
        let node = liveNodes.remove(at: index)
        let target: Int = ledger.now.acknowledged + 2 * Traffic.requestsInFlightMax
        let (kills, killed) = AsyncStream.makeStream(of: Kill.self)
        // The sender kills the node, because a fast node would answer every request between two polls.
        send(asks[earlyAskCount...]) { [stage, ledger] acknowledged in
            guard acknowledged == target else { return }
            killed.yield(Kill(node: node, time: .now, startedRuns: ledger.now.started))
            stage.kill(node)
        }
        try await waitForRequests(target)
        guard let kill = await kills.first(where: { _ in true }) else { throw CancellationError() }
        while stage.isRunning(node.pid) { try await Task.sleep(for: .milliseconds(2)) }
        screen.printLine(screen.style(.red, "killed \(node.name) (pid \(node.pid), SIGKILL)"))
        screen.print([
            "        before the kill: \(target) requests acknowledged",
            "        at least \(recorded.idempotencyKeys.count) steps were recorded, and must not run again",
            "        clients retry unanswered requests with the same idempotency key",
        ])
        try await delayResponses(byMs: Self.serviceDelayMs)
        try await services.command("POST", "/_release")
        return kill
    }

    private mutating func audit(
        _ kill: Kill, recorded: RecordedSteps, hadOtherMoves: Bool
    ) async throws -> Bool {
        let audit = Audit(
            plan: plan, observer: observer, ledger: ledger.now, calls: try await recordedCalls(),
            recorded: recorded,
            killedNode: "\(kill.node.pid)", hadOtherMoves: hadOtherMoves)
        var tallies: [Tally] = []
        for check in audit.checks {
            screen.progress(tallies.count, of: audit.checks.count, "examples checked")
            tallies.append(try await check())
        }
        screen.printLine(
            "the kill interrupted \(ledger.now.interrupted) requests and \(audit.interruptedSteps) steps")
        return report(tallies)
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

    private func send(
        _ asks: ArraySlice<Ask>, through entry: Int? = nil,
        onAcknowledged: @escaping @Sendable (Int) -> Void = { _ in }
    ) {
        let callers = deployment.nodes.map { Observer($0).caller }
        let traffic = Traffic(callers: callers, ledger: ledger, onAcknowledged: onAcknowledged)
        Task { await traffic.run(asks, through: entry) }
    }

    private mutating func waitForRequests(_ count: Int) async throws {
        var watchdog = Watchdog()
        while case let totals = ledger.now, totals.acknowledged < count {
            if let rejection = totals.rejections.first {
                throw StageFailure(description: "a node rejected a valid request: \(rejection)")
            }
            try stage.requireRunning(liveNodes)
            screen.progress(totals.acknowledged, of: requestCount, "requests done")
            try await watchdog.pause(at: totals.acknowledged, waitingFor: "a node to answer a request")
        }
    }

    private mutating func waitForCalls(
        _ adjective: String, _ wanted: Int, count: ([MockServiceCall]) -> Int
    ) async throws {
        var watchdog = Watchdog()
        while case let found = count(try await recordedCalls()), found < wanted {
            try stage.requireRunning(liveNodes)
            screen.progress(found, of: wanted, "calls \(adjective)")
            try await watchdog.pause(at: found, waitingFor: "a step to call the mock services")
        }
    }

    private mutating func readRecordedSteps() async throws -> RecordedSteps {
        let paths: Set<String> = ledger.now.created
        var keys: Set<String> = []
        for (index, path) in paths.enumerated() {
            screen.progress(index, of: paths.count, "histories read")
            let history: HistoryDocument? = try await observer.document("\(path)/history")
            keys.formUnion(history?.completedSteps.compactMap(\.idempotencyKey) ?? [])
        }
        return RecordedSteps(idempotencyKeys: keys, callCount: try await recordedCalls().count)
    }

    /// Waits until each run has ended or, if it is a loop, has processed its messages.
    private mutating func waitForRuns() async throws {
        try await waitForRequests(requestCount)
        let paths: [String] = plan.runs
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
        let names = liveNodes.map(\.name).joined(separator: " and ")
        screen.printLine(
            "all \(requestCount) requests acknowledged, all \(paths.count) runs done on \(names)")
    }
}
