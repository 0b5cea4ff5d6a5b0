import ApusBackup
import ApusExecutor
import ApusProtocol
import ApusRuntime
import Foundation
import TestSupport

/// Tests `apus backup create`, continuous backup, `apus backup restore` with and without a hold, and
/// `apus actors restore`.
struct Backups: Feature {
    enum Operation: Codable {
        case create, restoreAll
        /// Creates a backup in S3. Later backups go there too.
        case createInBucket
        /// Flushes the continuous backup, verifies that it is complete, and makes the current time the target
        /// of later point-in-time restores.
        case markTime
        /// Restores one actor, selected by this index modulo the number of actors in the backup.
        case restoreActor(Int)
        /// Checks that `--keep 1` does not delete this cluster's backups when another cluster backs up to the
        /// same folder.
        case pruneFromOtherCluster
    }

    private struct Backup {
        let folder: String
        /// Extra command-line options: the S3 settings, or the target time and key file of a point-in-time
        /// restore.
        let options: [String]
        let models: [String: ActorModel]
        /// The keys of the actors that can be restored individually.
        let actors: [String]

        init(of world: World, in folder: String, options: [String]) {
            self.folder = folder
            self.options = options
            models = world.models
            actors = ActorKeys.all.filter { world.actor($0).exists && $0 != ActorKeys.child }
        }
    }

    private var latest: Backup?
    /// The timelines that have created backups.
    private var writers: Set<String> = []
    private var destination: (folder: String, options: [String])?

    static var targets: [String] { [ActorKeys.deployment] }

    static func randomOperation(_ dice: inout Dice) -> Operation {
        if dice.oneIn(40) { return .pruneFromOtherCluster }
        if dice.oneIn(20) { return .createInBucket }
        let actor = Operation.restoreActor(dice.number(0...11))
        return dice.pick([.create, .markTime, .restoreAll, actor, actor])
    }

    mutating func perform(_ operation: Operation, on actor: TestActor) async throws {
        let world = actor.world
        let deployment = actor.deployment
        if case .markTime = operation { return try await markTime(world) }
        guard let backup = latest, !operation.isCreate else {
            var (folder, options) = destination ?? (deployment.newPath(), [])
            if case .createInBucket = operation, options.isEmpty, !world.isReference {
                folder = "s3://backups/\(UUID())"
                options = try await S3Server.shared.options(credentialsFile: deployment.newPath())
            }
            // After a restore or a recovery, `--keep` fails unless it may delete the earlier backups.
            let timeline: String? = try await world.get("/status").body["timeline"]?.string
            let predecessors: [String] = writers.filter { $0 != timeline }.flatMap { ["--predecessor", $0] }
            try await world.runCLI(
                ["backup", "create", "--to", folder, "--keep", "2"] + predecessors + options,
                port: deployment.ports[0])
            if let timeline { writers.insert(timeline) }
            latest = Backup(of: world, in: folder, options: options)
            destination = (folder, options)
            if !world.isReference {
                try await compareExports(of: world, backup: ["--from", folder] + options)
            }
            return
        }
        switch operation {
        case .create, .createInBucket, .markTime: break
        case .restoreAll:
            // The reference run has no hold, so a released hold must leave no trace.
            let holds = !world.isReference && !backup.actors.count.isMultiple(of: 3)
            try await deployment.bootstrap(restored: restore(backup, withHold: holds, world))
            if holds { try await checkAndReleaseHold(of: backup.actors, world) }
            for (key, model) in backup.models { world.actor(key).restoreModel(from: model, .deployment) }
        case .restoreActor(let index):
            guard !backup.actors.isEmpty else { return }
            let key = backup.actors[index % backup.actors.count]
            try await restore(world.actor(key), from: backup)
        case .pruneFromOtherCluster where !world.isReference && backup.options.isEmpty:
            try await prune(backup.folder, world)
        case .pruneFromOtherCluster: break
        }
    }

    /// Restores a deleted actor whole. For an existing one, checks that its history stays, and then undoes
    /// the restore, because the models of the features assume that the state agrees with the run.
    private func restore(_ actor: TestActor, from backup: Backup) async throws {
        let world: World = actor.world
        let port: Int = world.deployment.ports[0]
        let command: [String] = ["actors", "restore", "subject", actor.key, "--from", backup.folder, "--yes"]
        guard let model = backup.models[actor.key] else { return }
        guard actor.exists else {
            try await world.runCLI(command + backup.options + ["--repeat", "*"], port: port)
            actor.restoreModel(from: model, .actor)
            return
        }
        if !actor.isParked { try await actor.sendCommand("park") }
        let before: JSONValue? = try await world.get(actor.path + "/history").body["entries"]
        try await world.runCLI(command + backup.options, port: port)
        let after: JSONValue? = try await world.get(actor.path + "/history").body["entries"]
        try verify(
            before?.array?.count == after?.array?.count, "a restore does not move a run", actor.runSummary)
        let storage: [String] = backup.options.first == "--at" ? Array(backup.options[2...]) : backup.options
        try await world.runCLI(command + storage + ["--undo"], port: port)
        if !actor.isParked { try await actor.sendCommand("release") }
        actor.restoreModel(from: model, .actor, only: Blobs.self)
    }

    /// Restores a backup into one directory or, for some clusters, in two shares. Returns the directories.
    private func restore(_ backup: Backup, withHold holds: Bool, _ world: World) async throws -> [String] {
        let deployment = world.deployment
        let command: [String] = ["backup", "restore", backup.folder]
        let first: String = deployment.newPath()
        let whole: [String] = command + ["--data", first] + backup.options + [holds ? "--hold" : "--resume"]
        guard deployment.isCluster, !world.isReference, backup.actors.count.isMultiple(of: 2) else {
            try await world.runCLI(whole, port: nil)
            return [first]
        }
        let plan: [String] = ["--plan", deployment.newPath()]
        try await world.runCLI(whole + plan + ["--shares", "2"], port: nil)
        // The plan contains the time.
        let storage: [String] = backup.options.first == "--at" ? Array(backup.options[2...]) : backup.options
        let directories: [String] = [first, deployment.newPath()]
        for (index, directory) in directories.enumerated() {
            let share: [String] = ["--data", directory, "--share", "\(2 - index)"]
            try await world.runCLI(command + share + plan + storage, port: nil)
        }
        return directories
    }

    /// Checks that no actor runs, also after a crash and an SQL query, and then releases the hold (D310).
    private func checkAndReleaseHold(of keys: [String], _ world: World) async throws {
        let deployment = world.deployment
        let effectCount = deployment.services.effects.count
        try await deployment.crashAndRestart()
        let deadline = ContinuousClock.now + Deployment.timeout
        while deployment.hosts.map(\.heldPartitionCount).reduce(0, +) != deployment.partitionCount {
            try verify(.now < deadline, "all partitions are on hold", "\(deployment.hosts.count) nodes")
            try await Task.sleep(for: .milliseconds(20))
        }
        for key in keys.prefix(2) {
            try await world.runCLI(["sql", "subject", key, "SELECT 1"], port: deployment.ports[0])
        }
        for host in deployment.hosts {
            let wakes = await host.metrics().first { $0.name == "apus_actor_wakes_total" }?.value
            try verify(wakes == 0, "no actor runs during a hold", "\(wakes ?? -1) actors have woken")
        }
        try verify(deployment.services.effects.count == effectCount, "a held copy calls no service", "")
        try await deployment.awaitReplicas()
        try await world.runCLI(["backup", "release"], port: deployment.ports[0])
    }

    /// Verifies that the nodes and a backup that was just created export the same files.
    private func compareExports(of world: World, backup: [String]) async throws {
        var listings: [[String]] = []
        for source in [[], backup] {
            let folder = world.deployment.newPath()
            try await world.runCLI(
                ["actors", "export", "--key", "*", folder] + source,
                port: world.deployment.ports[0])
            listings.append(try FileManager.default.subpathsOfDirectory(atPath: folder).sorted())
        }
        try verify(listings[0] == listings[1], "nodes and backups export the same files", "\(listings)")
    }

    private mutating func markTime(_ world: World) async throws {
        let deployment = world.deployment
        for backup in deployment.continuousBackups {
            try verify(
                await backup.flush(within: Deployment.timeout), "all changes are shipped",
                "\(backup.metrics())")
        }
        let time = Timeline.formattedTime(deployment.clock.reading().wall.rawValue + 500_000)
        let options = ["--at", time, "--backup-key-file", deployment.backupKeyFile]
        try await world.runCLI(["backup", "verify", deployment.shippingFolder] + options, port: nil)
        latest = Backup(of: world, in: deployment.shippingFolder, options: options)
        try await deployment.advance(by: .seconds(1))
    }

    private func prune(_ folder: String, _ world: World) async throws {
        let copy = world.deployment.newPath()
        try FileManager.default.copyItem(atPath: folder, toPath: copy)
        let before = try FileManager.default.subpathsOfDirectory(atPath: copy)
        let other = try Deployment(nodes: 1, idleTimeout: .seconds(1))
        try await other.bootstrap()
        // Wait so that the new backup gets a later name. Names are timestamps with a resolution of one
        // second.
        try await Task.sleep(for: .seconds(1))
        // Ignore errors, because rejecting another cluster's folder is also acceptable.
        try? await world.runCLI(["backup", "create", "--to", copy, "--keep", "1"], port: other.ports[0])
        await other.remove()
        let deleted = Set(before).subtracting(try FileManager.default.subpathsOfDirectory(atPath: copy))
        try verify(
            deleted.isEmpty, "--keep deletes no backup of another cluster", "deleted \(deleted.sorted())")
    }
}

extension Backups.Operation {
    fileprivate var isCreate: Bool {
        switch self {
        case .create, .createInBucket: true
        case .markTime, .restoreAll, .restoreActor, .pruneFromOtherCluster: false
        }
    }
}
