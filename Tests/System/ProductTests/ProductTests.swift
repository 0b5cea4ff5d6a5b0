import Foundation
import Testing

/// Runs random scripts that combine all features. See docs/internals/whole-product-test.md.
@Suite("The whole product", .serialized)
struct ProductTests {
    private static func setting(_ name: String) -> String? {
        ProcessInfo.processInfo.environment["APUS_PRODUCT_\(name)"].flatMap { $0.isEmpty ? nil : $0 }
    }

    /// Returns the seeds that every run uses. Their scripts avoid the largest payloads, which take minutes
    /// in a debug build.
    private static func fixedSeeds(nodes: Int) -> [UInt64] {
        nodes == 1 ? [1, 2, 3, 5, 9, 13, 16, 23, 28] : [8, 14]
    }

    /// Returns the seeds to run, which are `fixedSeeds` by default. Set `APUS_PRODUCT_SEED` to run one seed.
    /// Set `APUS_PRODUCT_MINUTES` to run consecutive seeds for that long, starting at that seed or a random
    /// one.
    private static func seeds(nodes: Int) -> AnySequence<UInt64> {
        let chosen: UInt64? = setting("SEED").flatMap { UInt64($0) }
        guard let minutes = setting("MINUTES").flatMap({ Double($0) }) else {
            return AnySequence(chosen.map { [$0] } ?? fixedSeeds(nodes: nodes))
        }
        let seconds: Double = minutes * (setting("NODES") == nil ? 30 : 60)
        let deadline = ContinuousClock.now + .seconds(seconds)
        let first: UInt64 = chosen ?? .random(in: 1...1_000_000_000)
        return AnySequence(sequence(first: first) { ContinuousClock.now < deadline ? $0 + 1 : nil })
    }

    private static func featureNames(seed: UInt64) throws -> Set<String> {
        Set(try Script(seed: seed, nodes: 1).lines.map(\.call.feature))
    }

    @Test("Random combinations of features keep all invariants", arguments: [1, 3])
    func randomScriptsKeepInvariants(nodes: Int) async throws {
        if let only = Self.setting("NODES"), only != "\(nodes)" { return }
        let features = Self.setting("FEATURES")?.split(separator: ",").map(String.init)
        let chosenFeatures = Self.setting("FEATURES").map { " FEATURES=\($0)" } ?? ""
        let shrinkSeconds = Self.setting("SHRINK_SECONDS").flatMap { Int($0) } ?? 60
        var finished = [UInt64]()
        var lines = 0
        var reported = Set<String>()
        for seed in Self.seeds(nodes: nodes) {
            let script = try Script(seed: seed, nodes: nodes, only: features)
            if let finding = try await ScriptRunner.run(script) {
                if reported.insert(finding.violation.invariant).inserted {
                    let shrunk = try await ScriptRunner.shrink(finding, until: .now + .seconds(shrinkSeconds))
                    let command = "make test-product SEED=\(script.seed) NODES=\(nodes)\(chosenFeatures)"
                    Issue.record("\(shrunk)\nTo repeat: \(command)")
                } else {
                    print("Seed \(script.seed) also violates: \(finding.violation)")
                }
            }
            fflush(nil)
            lines += script.lines.count
            finished.append(seed)
        }
        print("Ran seeds \(finished) on \(nodes) node(s): \(lines) operations")
    }

    /// The fixed seeds do not generate these rare operation sequences, so the test searches for a script that
    /// contains them.
    @Test(
        "A cluster keeps all invariants through a restore to a time and through the loss of its majority",
        arguments: [("Backups", ["markTime", "restoreAll"]), ("Recoveries", ["loseMajority"])])
    func clusterRecoversFromDisasters(feature: String, operations: [String]) async throws {
        let features: [String] = [feature, Actions.name, Queues.name, ChildRuns.name, Effects.name]
        let scripts = try (UInt64(1)...300).map { try Script(seed: $0, nodes: 3, only: features) }
        let match = scripts.first { script in
            let lines = script.lines.filter { $0.call.feature == feature }.map(\.description)
            return lines.count <= 4 && lines.starts(with: operations) { $0.contains($1) }
        }
        if let finding = try await ScriptRunner.run(try #require(match)) { Issue.record("\(finding)") }
    }

    @Test(
        "A remote step survives failover and hibernation, and follows commands and restores",
        arguments: [1, 3])
    func remoteStepsKeepInvariants(nodes: Int) async throws {
        func remote(_ operations: RemoteWork.Operation...) throws -> [Script.Line] {
            try operations.map { try Script.Line(StepLimits.self, .remote($0), target: "a") }
        }
        func line<F: Feature>(_ feature: F.Type, _ operation: F.Operation) throws -> [Script.Line] {
            [try Script.Line(feature, operation, target: F.targets[0])]
        }
        let scripts = try (UInt64(1)...20).map { try Script(seed: $0, nodes: nodes, only: []) }
        var script = try #require(scripts.first { $0.actors.contains("a") })
        let parts: [[Script.Line]] = try [
            remote(.job(1)), line(Hibernation.self, .hibernate), line(Backups.self, .create),
            line(Crashes.self, .failOver(node: 0)), line(Crashes.self, .restartGracefully(node: 1)),
            remote(.finish, .job(2), .freeze), line(Time.self, .advance(seconds: 20)),
            remote(.start, .release, .start),
            line(Management.self, .pause), remote(.finish), line(Management.self, .resume), remote(.start),
            line(Backups.self, .restoreActor(0)), remote(.start, .finish), line(Backups.self, .restoreAll),
            line(Management.self, .cancel(rollback: true)), remote(.finish),
        ]
        script.lines = Array(parts.joined())
        if let finding = try await ScriptRunner.run(script) { Issue.record("\(finding)") }
    }

    /// A random script does not always cancel a busy actor while it has work to compensate.
    @Test("W159: a busy actor's run is rolled back and restarted like an idle one", arguments: [1, 3])
    func commandsOnBusyActorKeepInvariants(nodes: Int) async throws {
        let order: String = ActorKeys.order
        let scripts = try (UInt64(1)...20).map { try Script(seed: $0, nodes: nodes, only: []) }
        var script = try #require(scripts.first { $0.actors.contains(order) })
        script.lines = try (1...6).flatMap { (id: Int) -> [Script.Line] in
            [
                try Script.Line(Orders.self, .replace(id, payment: .plain), target: order),
                try Script.Line(Management.self, .cancel(rollback: true), target: order),
            ]
        }
        if let finding = try await ScriptRunner.run(script) { Issue.record("\(finding)") }
    }

    /// The outages of random scripts last minutes, so that the features' models need not expire their keys.
    @Test("A213: an interrupted call repeats no turn after an outage of several days", arguments: [1, 3])
    func longOutageKeepsInvariants(nodes: Int) async throws {
        let scripts = try (UInt64(1)...20).map { try Script(seed: $0, nodes: nodes, only: []) }
        var script = try #require(scripts.first { $0.actors.contains("a") })
        script.lines = [
            try Script.Line(Actions.self, .appendAsync(1), target: "a"),
            try Script.Line(Actions.self, .beginCall(2), target: "a"),
            try Script.Line(Time.self, .downtime(seconds: 3 * 86_400), target: ActorKeys.deployment),
            try Script.Line(Actions.self, .endCall, target: "a"),
            try Script.Line(Actions.self, .appendAsync(3), target: "a"),
        ]
        if let finding = try await ScriptRunner.run(script) { Issue.record("\(finding)") }
    }

    /// The script's reference run covers a single node.
    @Test("W281 W282 W320: a failing `onWake`, owed rollbacks and a step in doubt outlast a failover")
    func lastingFailuresKeepInvariants() async throws {
        func line(_ failure: LastingFailure) throws -> Script.Line {
            try Script.Line(Causes.self, .lasting(failure), target: "a")
        }
        let scripts = try (UInt64(1)...20).map { try Script(seed: $0, nodes: 3, only: []) }
        var script = try #require(scripts.first { $0.actors.contains("a") })
        script.lines = [
            try line(.deferRollback),
            try Script.Line(Causes.self, .decline(1), target: "a"),
            try Script.Line(Agents.self, .generate(3), target: "a"),
            try line(.failWakeHook),
            try line(.expectOwed(["card"], of: "a")),
            try Script.Line(Time.self, .advance(seconds: 120), target: ActorKeys.deployment),
            try line(.expectOwed([], of: "a")),
            try line(.doubtTransfer),
            try line(.pruneRollback),
            try Script.Line(Crashes.self, .failOver(node: 0), target: ActorKeys.deployment),
            try line(.expectOwed(["(pruned)"], of: LastingFailure.pruningActor)),
            try line(.settleTransfer),
        ]
        if let finding = try await ScriptRunner.run(script) { Issue.record("\(finding)") }
    }

    /// Adding a feature changes the script of every seed, so the failure message suggests seeds to add.
    @Test("The fixed seeds use every feature, and crash a cluster")
    func fixedSeedsUseEveryFeature() throws {
        let covered = try Self.fixedSeeds(nodes: 1).flatMap { try Self.featureNames(seed: $0) }
        for feature in Features.all where !covered.contains(feature.name) {
            let name: String = feature.name
            let candidates = try (UInt64(1)...100).filter { try Self.featureNames(seed: $0).contains(name) }
            Issue.record("No fixed seed uses \(name); add one of \(candidates.prefix(5))")
        }
        let inCluster = try Self.fixedSeeds(nodes: 3).flatMap { try Self.featureNames(seed: $0) }
        #expect(inCluster.contains(Crashes.name))
    }

    /// `DataChanges` checks set-aside values only at the second deploy after a run has started.
    @Test("A fixed seed deploys changed code and rolls it back")
    func fixedSeedsRollBack() throws {
        func rollsBack(_ seed: UInt64, nodes: Int = 1) throws -> Bool {
            try Script(seed: seed, nodes: nodes).lines.filter { $0.call.feature == CodeChanges.name }
                .map(\.description).drop { !$0.contains("start(") }.count { $0.contains("deploy(") } >= 2
        }
        for nodes in [1, 3] {
            if try Self.fixedSeeds(nodes: nodes).contains(where: { try rollsBack($0, nodes: nodes) }) {
                return
            }
        }
        Issue.record("Add one of the seeds \(try (UInt64(1)...100).filter { try rollsBack($0) })")
    }

    @Test("A seed always generates the same script, and the seeds combine every pair of features")
    func scriptGenerationIsDeterministic() throws {
        var pairs: Set<[String]> = []
        for seed in UInt64(1)...600 {
            let names = try Self.featureNames(seed: seed)
            for first in names { pairs.formUnion(names.map { [first, $0] }) }
        }
        #expect(pairs.count == Features.all.count * Features.all.count)
        #expect(try Script(seed: 7, nodes: 1).description == Script(seed: 7, nodes: 1).description)
    }
}
