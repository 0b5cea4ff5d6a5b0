import ApusBase
import ApusClusterCore
import ApusServer
import Foundation
import Logging

@testable import ApusMesh

/// `apus cluster recover` from one surviving member, or `apus salvage` or the adoption of a single node.
/// None may lose data. The reference run skips the recovery.
struct Recoveries: Feature {
    enum Operation: Codable { case loseMajority(survivor: Int) }

    private var hasRecovered: Bool = false

    static var targets: [String] { [ActorKeys.deployment] }
    static var usage: FeatureUsage { .expensive }

    static func randomOperation(_ dice: inout Dice) -> Operation {
        .loseMajority(survivor: dice.number(0...2))
    }

    mutating func perform(_ operation: Operation, on actor: TestActor) async throws {
        let world = actor.world
        let deployment = actor.deployment
        guard case .loseMajority(let survivor) = operation, !world.isReference, !hasRecovered
        else { return }
        hasRecovered = true
        guard deployment.isCluster else {
            if survivor == 2 { try await adopt(world) } else { try await salvage(world) }
            return
        }
        try await deployment.start(deployment.nodes)
        try await deployment.awaitReplicas()
        await deployment.crash([survivor] + deployment.nodes)
        if survivor > 0 { try moveStateStoresAside(in: deployment.directories[survivor]) }
        let directory = deployment.newPath()
        // One member cannot prove that it is current, although it is.
        let options: [String] = ["--data", directory, "--resume", "--accept-data-loss"]
        try await world.runCLI(["cluster", "recover", deployment.directories[survivor]] + options, port: nil)
        try await deployment.bootstrap(from: directory)
    }

    /// Leaves the state stores only among the files of a replaced store, where the recovery must find them.
    private func moveStateStoresAside(in directory: String) throws {
        let folder: String = "\(directory)/damaged/\(StoreID(high: 1, low: 1))"
        try FileManager.default.createDirectory(atPath: folder, withIntermediateDirectories: true)
        try FileManager.default.moveItem(atPath: directory + "/parts", toPath: folder + "/parts")
    }

    /// Crashes the node, and damages its witness so that it cannot start.
    private func salvage(_ world: World) async throws {
        let deployment = world.deployment
        await deployment.crash(deployment.nodes)
        let damaged: String = deployment.directories[0]
        try Data("damaged".utf8).write(to: URL(filePath: damaged + "/lanes/0/witness"))
        let directory = deployment.newPath()
        try await world.runCLI(["salvage", damaged, "--data", directory, "--resume"], port: nil)
        try await deployment.bootstrap(from: directory)
    }

    /// Crashes the node and makes its directory a member's. The script needs a single node, so that member is
    /// then recovered into one.
    private func adopt(_ world: World) async throws {
        let deployment = world.deployment
        await deployment.crash(deployment.nodes)
        let adopted: String = deployment.directories[0]
        do {
            let logger = Logger(label: "adoption") { _ in SwiftLogNoOpLogHandler() }
            let member = try MemberDirectory.open(
                adopted, adoptingWith: SingleNodeStaging.stager(for: adopted, logger: logger))
            let profile = NodeProfile(meshAddress: "127.0.0.1:1", clientAddress: "127.0.0.1:2")
            _ = try member.bootstrap(BootstrapOptions(), profile: profile, at: Timestamp(rawValue: 1 << 50))
        }
        let directory = deployment.newPath()
        try await world.runCLI(["cluster", "recover", adopted, "--data", directory, "--resume"], port: nil)
        try await deployment.bootstrap(from: directory)
    }

    func restore(from backup: Self, _ scope: RestoreScope, _ actor: TestActor) {}
}
