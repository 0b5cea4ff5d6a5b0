import ApusCLI

/// Deploys new code to a worker that is waiting at the start of a loop iteration. The history must stay
/// compatible after a crash.
struct Deployments: Feature {
    enum Operation: Codable { case deployAndRollBack }

    private var completedDeploys = 0

    static var targets: [String] { [ActorKeys.deployment] }

    static func randomOperation(_ dice: inout Dice) -> Operation { .deployAndRollBack }

    mutating func perform(_ operation: Operation, on actor: TestActor) async throws {
        let world = actor.world
        let deployment = actor.deployment
        let workers = ActorKeys.workers.map(world.actor).filter(\.exists)
        guard completedDeploys < 2, workers.allSatisfy(\.isWaitingForJob),
            workers.contains(where: { !$0.list(Queues.name).isEmpty })
        else { return }
        completedDeploys += 1
        for release in [2, 1] {
            if world.isReference { try await deployment.stop(0) }
            await deployment.crash(deployment.nodes)
            deployment.release = release
            try await deployment.start(deployment.nodes)
            for worker in workers {
                // The action wakes the worker, which replays its history.
                _ = try await worker.call(Self.self, operation)
                try await deployment.settle()
                try await world.refreshDescriptions(of: [worker.key])
                try verify(
                    worker.isWaitingForJob && worker.list("audit").isEmpty,
                    "a run at the start of an iteration accepts new code", worker.runSummary)
            }
        }
    }

    func restore(from backup: Self, _ scope: RestoreScope, _ actor: TestActor) {}
}
