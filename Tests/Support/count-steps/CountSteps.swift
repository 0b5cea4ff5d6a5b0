import Apus
import ApusBase
import ApusExecutor
import ApusProtocol
import ApusRuntime
import ApusTesting
import ArgumentParser
import Foundation
import Logging

/// Runs the workloads that `Scripts/count-instructions` counts under Valgrind.
@main
struct CountSteps: ParsableCommand {
    enum Workload: String, CaseIterable, ExpressibleByArgument {
        /// Runs workflow steps on one thread, without a disk or a real clock, so that the instruction count
        /// is exactly reproducible.
        case memoryStep = "memory-step"
        case step
        case action
        case replicatedWrite = "replicated-write"
        /// Sends the action over HTTP to the node that does not own the actor, with a bearer token.
        case forwardedWrite = "forwarded-write"
        /// Runs sequential remote steps on a single node, with a worker that connects over loopback.
        case remoteStep = "remote-step"
        /// Prints the journal syncs of each sequential remote step. It runs without Valgrind.
        case remoteStepSyncs = "remote-step-syncs"
    }

    struct TenSteps: DurableActor {
        func run(_ workflow: inout Workflow<Self>) async throws {
            for number in 0..<10 { try await workflow.step("step-\(number)") { number } }
        }
    }

    struct TenJobs: DurableActor {
        static let task: String = "count"

        func run(_ workflow: inout Workflow<Self>) async throws {
            let task: RemoteTask<Int, Int> = RemoteTask(Self.task)
            for number in 0..<10 { _ = try await workflow.step("job-\(number)", on: task, input: number) }
        }
    }

    struct Counter: DurableActor {
        struct State: DurableState { var count: Int = 0 }
        struct Actions: Declarations {
            let add: Action<Int, Int> = Action<Int, Int> { turn, amount in
                turn.state.count += amount
                return turn.state.count
            }
        }
    }

    struct Kinds: Registry {
        let tenSteps: TenSteps = TenSteps()
        let tenJobs: TenJobs = TenJobs()
        let counter: Counter = Counter()
    }

    @Argument(help: "The operation to repeat.") var workload: Workload
    @Argument(help: "The number of operations, a multiple of 100.") var count: Int
    @Argument(help: "An empty directory for the nodes' data.") var directory: String

    func validate() throws {
        guard count > 0, count.isMultiple(of: 100) else {
            throw ValidationError("the count must be a positive multiple of 100, not \(count)")
        }
    }

    /// The entry point is synchronous, because Valgrind 3.19 crashes when Dispatch ends the main thread.
    func run() throws {
        if workload == .memoryStep { return try runInMemory() }
        let finished = DispatchSemaphore(value: 0)
        Task {
            do { try await runOnNodes() } catch { Self.exit(withError: error) }
            finished.signal()
        }
        finished.wait()
        // Exit handlers would free OpenSSL's state while the nodes still use it.
        _exit(0)
    }

    private func runOnNodes() async throws {
        if workload == .remoteStepSyncs {
            let syncs: Double = try await RemoteStepSyncs.measure(steps: count, in: directory)
            FileHandle.standardOutput.write(Data("\(syncs)\n".utf8))
            return
        }
        let isReplicated: Bool = workload == .replicatedWrite || workload == .forwardedWrite
        let nodes = try await CountedNodes(Kinds(), in: directory, isReplicated: isReplicated)
        // Wait while the script enables instrumentation, which would have made TLS handshakes time out.
        FileHandle.standardOutput.write(Data("ready\n".utf8))
        _ = readLine()
        for requests in try phases(on: nodes.owner.ring) {
            // One request at a time, so that the size of a group commit does not depend on timing.
            if workload == .forwardedWrite {
                try forward(requests, through: nodes)
            } else if workload == .remoteStep {
                try await performWithWorker(requests, on: nodes)
            } else {
                for request in requests { _ = try await nodes.owner.perform(request) }
            }
            try await nodes.waitUntilApplied()
            Self.endPhase()
        }
    }

    /// Sends the equivalent of `requests`, which all call the same action, over HTTP.
    private func forward(_ requests: [ActorRequest], through nodes: CountedNodes) throws {
        let client = try ActionClient(
            port: nodes.clientPort, token: CountedNodes.token, action: "add", of: requests[0].target)
        for _ in requests { try client.call() }
    }

    /// Performs `requests`, and completes the jobs of each run that they create.
    private func performWithWorker(_ requests: [ActorRequest], on nodes: CountedNodes) async throws {
        var worker = try JobClient(port: nodes.clientPort, token: CountedNodes.token, task: TenJobs.task)
        for request in requests {
            _ = try await nodes.owner.perform(request)
            guard case .getOrCreate = request.operation else { continue }
            for _ in 0..<10 { try worker.performJob(of: request.target) }
        }
    }

    private func runInMemory() throws {
        var settings = HostSettings(shards: 1)
        settings.steppedSeed = 1
        let host = ActorHost(
            kinds: try RegistryReader.kinds(of: Kinds()), store: MemoryStore(), clock: ManualClock(),
            settings: settings, logger: Logger(label: "count")
        ) { _ in }
        for requests in try phases(on: host.ring) {
            let pending = DispatchGroup()
            for request in requests {
                pending.enter()
                host.submit(request) { if case .success = $0 { pending.leave() } }
                while host.step() || host.hasWork(0) {}
            }
            guard pending.wait(timeout: .now()) == .success else {
                Self.exit(withError: ValidationError("a run did not complete"))
            }
            Self.endPhase()
        }
    }

    /// Returns two lists of requests: one for the warm-up and one for the measured phase.
    private func phases(on ring: HashRing) throws -> [[ActorRequest]] {
        let kindName: String =
            switch workload {
            case .memoryStep, .step: "tenSteps"
            case .remoteStep, .remoteStepSyncs: "tenJobs"
            case .action, .replicatedWrite, .forwardedWrite: "counter"
            }
        let kind = try ActorKind(kindName)
        var key = 0
        // Choose only keys in partition 0, so that the cost of creating a state store falls in the warm-up.
        func nextActor() throws -> ActorAddress {
            while true {
                key += 1
                let address = ActorAddress(kind: kind, key: try ActorKey(["\(key)"]))
                if ring.partition(of: address) == PartitionID(0) { return address }
            }
        }
        if kindName == "counter" {
            let add = ActorRequest(target: try nextActor(), operation: .action("add", input: Payload("1")))
            return [100, count].map { Array(repeating: add, count: $0) }
        }
        return try [100, count].map { steps in
            try (0..<steps / 10).flatMap { _ -> [ActorRequest] in
                let run = try nextActor()
                return [
                    ActorRequest(target: run, operation: .getOrCreate(input: nil)),
                    ActorRequest(target: run, operation: .awaitRun),
                ]
            }
        }
    }

    /// Marks the end of a phase. Valgrind is configured to dump and reset its counts at each call to
    /// `getppid`, which nodes never call.
    private static func endPhase() { _ = getppid() }
}
