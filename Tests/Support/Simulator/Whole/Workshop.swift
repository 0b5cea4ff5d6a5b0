import ApusActorCore
import ApusBase
import ApusClusterCore
import ApusProtocol
import ApusRuntime

/// Creates `Batch` runs, simulates their workers, and checks limits and leases (W93, W121).
///
/// Requests go directly to the host that the map names. While faults are injected, workers ignore offers,
/// lose responses, fail, freeze beyond their leases, and report late.
///
/// `@unchecked Sendable`: the simulation is single-threaded.
final class Workshop: @unchecked Sendable {
    private struct Job {
        enum Stage { case offered, running, finishing(JobRequest.Outcome), ended }

        let lease: Lease
        let actor: ActorAddress
        var stage: Stage = .offered
        var dueAt: UInt64 = 0
        /// The index of the step, once the job has started.
        var input: Int?
    }

    private struct Connection {
        let process: Int
        let channel: ReplyChannel
    }

    private static let tickMicros: UInt64 = 50_000
    private static let retryMicros: UInt64 = 400_000
    private static let runMicros: UInt64 = 1_000_000

    /// All offers so far. A job's output is its index.
    private var jobs: [Job] = []
    private var acceptedOutputs: [Int] = []
    private var connections: [String: Connection] = [:]
    private var responses: [(job: Int, request: JobRequest, result: Result<ActorReply, ActorError>)] = []
    private var runCount: Int = 0
    private var nextRunTime: UInt64 = 0

    func tick(in simulation: Simulation) {
        simulation.events.schedule(.workers, at: simulation.now + Self.tickMicros)
        for worker in ["a", "b", "c"] { connect(worker, in: simulation) }
        createRun(in: simulation)
        for response in exchange(&responses, with: []) where !isFaulty(10, in: simulation) {
            handle(response.result, of: response.request, job: response.job, in: simulation)
        }
        for index in jobs.indices where jobs[index].dueAt <= simulation.now {
            sendNextRequest(ofJob: index, in: simulation)
        }
        guard let run = simulation.wholeRun else { return }
        let running = Self.claims(in: run).count {
            [.running, .leased].contains($0.stage) && $0.keys.contains(Batch.limitKey)
        }
        if running > Batch.concurrency { simulation.checker.fail("\(running) attempts exceed their limit") }
    }

    private func isFaulty(_ percent: UInt64, in simulation: Simulation) -> Bool {
        simulation.injectsFaults && simulation.randomBool(percent)
    }

    // MARK: Requests

    private func owner(of address: ActorAddress, in simulation: Simulation) -> WholeNode? {
        guard let partition = simulation.wholeRun?.ring.partition(of: address),
            let state = simulation.checker.decidedMap?.partitions.dropFirst(Int(partition.rawValue)).first,
            let owner = state.owner
        else { return nil }
        return simulation.machines[Simulation.machine(owner.node)].process?.node
    }

    private func submit(
        _ request: ActorRequest, in simulation: Simulation,
        reply: @escaping @Sendable (Result<ActorReply, ActorError>) -> Void
    ) {
        guard let node = owner(of: request.target, in: simulation) else { return }
        node.host.submit(request) { reply($0) }
        simulation.wakeHost(node.port.machine)
    }

    private func createRun(in simulation: Simulation) {
        guard simulation.injectsFaults, simulation.now >= nextRunTime else { return }
        nextRunTime = simulation.now + simulation.draw(0...Self.runMicros)
        runCount += 1
        let address = WholeRun.address("batch", runCount)
        submit(ActorRequest(target: address, operation: .getOrCreate(input: nil)), in: simulation) { _ in }
    }

    /// Opens a worker's stream, unless it is connected to the task's owner.
    private func connect(_ worker: String, in simulation: Simulation) {
        guard let task = ActorAddress(task: Batch.task), let node = owner(of: task, in: simulation),
            connections[worker]?.process != node.port.process
        else { return }
        let channel = ReplyChannel(StreamStart(credit: 1 << 30)) { [weak self] part in
            if case .value(let event, _) = part { self?.receive(event) }
        }
        connections[worker] = Connection(process: node.port.process, channel: channel)
        var request = ActorRequest(target: task, operation: .job(.work(worker: worker, slots: 2)))
        request.stream = channel
        submit(request, in: simulation) { [self] _ in
            if connections[worker]?.channel === channel { connections[worker] = nil }
        }
    }

    /// Accepts an offer. Cancellations are ignored, so that the node must reject the late requests.
    private func receive(_ event: Payload) {
        guard event["type"]?.string == "offer", let lease = event["lease"]?.string.flatMap({ Lease($0) }),
            let number = event["key"]?.strings?.first.flatMap({ Int($0) })
        else { return }
        jobs.append(Job(lease: lease, actor: WholeRun.address("batch", number)))
    }

    private func sendNextRequest(ofJob index: Int, in simulation: Simulation) {
        let job = jobs[index]
        let request: JobRequest
        switch job.stage {
        case .ended: return
        case .offered: request = .start(job.lease)
        case .running: request = .beat(job.lease, JobRequest.Beat())
        case .finishing(let outcome): request = .finish(job.lease, outcome)
        }
        if isFaulty(4, in: simulation) {
            jobs[index].dueAt = simulation.now + simulation.draw(500_000...4_000_000)
            return
        }
        jobs[index].dueAt = simulation.now + Self.retryMicros
        submit(ActorRequest(target: job.actor, operation: .job(request)), in: simulation) { [self] result in
            responses.append((index, request, result))
        }
    }

    private func handle(
        _ result: Result<ActorReply, ActorError>, of request: JobRequest, job index: Int,
        in simulation: Simulation
    ) {
        guard case .success(.output(let output)) = result else {
            if case .failure(let error) = result, error.is(.leaseLost) { jobs[index].stage = .ended }
            return
        }
        jobs[index].dueAt = simulation.now
        switch (request, jobs[index].stage) {
        case (.start, .offered):
            simulation.report.jobs += 1
            jobs[index].input = output["input"]?.integer.map { Int($0) }
            jobs[index].stage = .running
        case (.beat, .running) where simulation.randomBool(50):
            jobs[index].stage = .finishing(outcome(ofJob: index, in: simulation))
        case (.finish(_, let outcome, _), _):
            if case .output = outcome { acceptedOutputs.append(index) }
            jobs[index].stage = .ended
        default: break
        }
    }

    private func outcome(ofJob index: Int, in simulation: Simulation) -> JobRequest.Outcome {
        if isFaulty(jobs[index].lease.worker == "c" ? 90 : 10, in: simulation) {
            return .error(type: "Broken", message: "", isRetryable: true, retryAfterMillis: nil)
        }
        return isFaulty(10, in: simulation) ? .released : .output(Payload("\(index)"))
    }

    // MARK: Checks

    private static func claims(in run: WholeRun) -> [ClaimRecord] {
        run.committedState.partitions.flatMap { partition in
            partition.rows.items(of: .partition, .claim).values.compactMap { try? ClaimRecord.decode($0) }
        }
    }

    func convergenceBlocker(in run: WholeRun) -> String? {
        for (address, state) in run.states("batch", Batch.State.self)
        where state.outputs.count < Batch.jobCount {
            return "W121: a step of \(address) is never offered"
        }
        let items = run.committedState.partitions.flatMap { $0.rows.items(of: .partition, .limit) }
        guard let queues = try? LimitQueue.restore(items.map { ($0.key, $0.value) }) else {
            return "a limit cannot be read"
        }
        let hasSteps = queues.values.contains { $0.holderCount + $0.waitingCount > 0 }
        return hasSteps || !Self.claims(in: run).isEmpty ? "a claim or a slot outlasts its step" : nil
    }

    func finalViolation(in run: WholeRun) -> String? {
        var recorded: Set<Int> = []
        for (address, state) in run.states("batch", Batch.State.self) {
            for (step, output) in state.outputs.enumerated() {
                let isOwnOutput = jobs[output].actor == address && jobs[output].input == step
                if !isOwnOutput { return "W93: step \(step) of \(address) has the output of another step" }
                recorded.insert(output)
            }
        }
        return recorded.isSuperset(of: acceptedOutputs) ? nil : "W93: an accepted output is not recorded"
    }
}
