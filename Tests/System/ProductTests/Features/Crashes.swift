import ApusCLI
import Foundation

/// Crashes, graceful restarts and failover. The reference run skips them.
struct Crashes: Feature {
    enum Operation: Codable {
        case crashAll
        case restartGracefully(node: Int)
        /// Crashes a node and leaves it down until the next crash or restart operation. A single-node
        /// deployment restarts immediately. The state stores of a cluster's last node are also damaged.
        case failOver(node: Int)
        case crashDuringNextRequest(afterMicroseconds: Int)
    }

    /// The crash limit per script. Ten crashes during one step would quarantine the run, and each crash takes
    /// seconds in a cluster.
    private static let crashesMax = 4
    private var count = 0

    static var targets: [String] { [ActorKeys.deployment] }
    static var closingOperations: [Operation] { [.crashAll] }

    static func randomOperation(_ dice: inout Dice) -> Operation {
        let node = dice.number(0...2)
        let delay = dice.number(0...6_000)
        return dice.pick([
            .crashAll, .restartGracefully(node: node), .failOver(node: node), .failOver(node: node),
            .crashDuringNextRequest(afterMicroseconds: delay),
        ])
    }

    mutating func perform(_ operation: Operation, on actor: TestActor) async throws {
        let deployment = actor.deployment
        guard !actor.world.isReference, count < Self.crashesMax else { return }
        count += 1
        switch operation {
        case .failOver(let node) where deployment.isCluster:
            try await deployment.start(deployment.nodes)
            try await deployment.awaitReplicas()
            await deployment.crash([node])
            if node == deployment.nodes.last { try damageStateStores(in: deployment.directories[node]) }
        case .crashAll, .failOver:
            try await deployment.crashAndRestart()
        case .restartGracefully(let node):
            try await deployment.start(deployment.nodes)
            try await deployment.awaitReplicas()
            try await deployment.stop(node % deployment.nodes.count)
            try await deployment.start(deployment.nodes)
        case .crashDuringNextRequest(let delay): actor.world.crashDelay = .microseconds(delay)
        }
    }

    /// Empties the files, which the node notices at its start and at every format version.
    private func damageStateStores(in directory: String) throws {
        for file in try FileManager.default.subpathsOfDirectory(atPath: directory)
        where file.hasSuffix("state.db") {
            try Data().write(to: URL(fileURLWithPath: directory + "/" + file))
        }
    }

    func check(_ actor: TestActor) throws {
        let strikes = actor.description?["run"]?["strikes"]?.description ?? ""
        try verify(!strikes.contains("ended the process"), "a crash of a node blames no actor", strikes)
    }

    func restore(from backup: Self, _ scope: RestoreScope, _ actor: TestActor) {}
}
