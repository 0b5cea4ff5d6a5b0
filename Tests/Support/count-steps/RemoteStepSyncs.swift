import Apus
import ApusBase
import ApusProtocol
import ApusRuntime
import ApusServer
import Dispatch
import Logging

/// Counts the journal syncs of sequential remote steps on a single node with a real store.
enum RemoteStepSyncs {
    private static let task: String = "count"

    struct Jobs: DurableActor {
        typealias Input = Int

        func run(_ workflow: inout Workflow<Self>) async throws {
            let task: RemoteTask<Int, Int> = RemoteTask(RemoteStepSyncs.task)
            for number in try 0..<workflow.requiredInput {
                _ = try await workflow.step("job-\(number)", on: task, input: number)
            }
        }
    }

    struct Kinds: Registry {
        let jobs: Jobs = Jobs()
    }

    /// Returns the average number of syncs for each step.
    static func measure(steps: Int, in directory: String) async throws -> Double {
        var logger = Logger(label: "count")
        logger.logLevel = .warning
        let configuration = NodeConfiguration(
            dataDirectory: directory, port: 0, settings: HostSettings(shards: 2))
        let node = try await Node.start(Kinds(), configuration: configuration, logger: logger) {
            fatalError("the journal failed: \($0)")
        }
        let run = ActorAddress(kind: try ActorKind("jobs"), key: try ActorKey(["a"]))
        try connectWorker(for: run, to: node.host)
        let before: UInt64 = node.journalCommits
        let creation = ActorRequest(target: run, operation: .getOrCreate(input: Payload("\(steps)")))
        _ = try await node.host.perform(creation)
        _ = try await node.host.perform(ActorRequest(target: run, operation: .awaitRun))
        return Double(node.journalCommits - before) / Double(steps)
    }

    /// Connects a worker that finishes each job at once.
    private static func connectWorker(for run: ActorAddress, to host: ActorHost) throws {
        // The delay models a network. Without it, records would share commits that they otherwise miss.
        @Sendable func send(_ job: JobRequest, then: @escaping @Sendable () -> Void = {}) {
            DispatchQueue.global().asyncAfter(deadline: .now() + .microseconds(500)) {
                host.submit(ActorRequest(target: run, operation: .job(job))) { result in
                    if case .failure(let error) = result { fatalError("a job's request failed: \(error)") }
                    then()
                }
            }
        }
        let queue = ActorAddress(kind: try ActorKind(ActorAddress.taskKind), key: try ActorKey([task]))
        var work = ActorRequest(target: queue, operation: .job(.work(worker: "count", slots: 1)))
        work.stream = ReplyChannel(StreamStart(credit: 1 << 30)) { part in
            guard case .value(let offer, _) = part, let lease = Lease(offer["lease"]?.string ?? "") else {
                return
            }
            send(.start(lease)) { send(.finish(lease, .output(Payload("1")))) }
        }
        host.submit(work) { _ in }
    }
}
