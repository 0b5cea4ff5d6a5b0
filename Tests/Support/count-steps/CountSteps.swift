import Apus
import ApusBase
import ApusProtocol
import ApusRuntime
import ArgumentParser
import Logging

/// Executes steps on one thread, without a disk or real clock, so that a profiler's instruction count is
/// reproducible.
@main
struct CountSteps: ParsableCommand {
    struct TenSteps: DurableActor {
        func run(_ workflow: inout Workflow<Self>) async throws {
            for number in 0..<10 { try await workflow.step("step-\(number)") { number } }
        }
    }

    struct Kinds: Registry { let tenSteps = TenSteps() }

    @Argument(help: "How many runs of ten steps.") var runs: Int

    func run() throws {
        var settings = HostSettings(shards: 1)
        settings.steppedSeed = 1
        let host = ActorHost(
            kinds: try RegistryReader.kinds(of: Kinds()), store: MemoryStore(), clock: ManualClock(),
            settings: settings, logger: Logger(label: "count")
        ) { _ in }
        for number in 0..<runs {
            let target = ActorAddress(kind: try ActorKind("tenSteps"), key: try ActorKey(["\(number)"]))
            host.submit(ActorRequest(target: target, operation: .getOrCreate(input: nil))) { _ in }
            host.submit(ActorRequest(target: target, operation: .awaitRun)) {
                if case .success = $0 { print("completed") }
            }
            while host.step() || host.hasWork(0) {}
        }
    }
}
