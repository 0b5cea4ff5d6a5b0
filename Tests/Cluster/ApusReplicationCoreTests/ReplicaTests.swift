import ApusReplicationCore
import Foundation
import TestTiers
import Testing

@Suite("Replicas under random schedules") struct RandomizedReplicaTests {
    /// `APUS_REPLICA_SEED=n` runs only that seed, with tracing.
    static let selectedSeed = ProcessInfo.processInfo.environment["APUS_REPLICA_SEED"].flatMap { UInt64($0) }
    static let seedCount =
        ProcessInfo.processInfo.environment["APUS_REPLICA_SEEDS"].flatMap { UInt64($0) }
        ?? TestTier.choose(quick: 40, system: 400)

    @Test("No acknowledged record is lost")
    func noAcknowledgedRecordIsLost() throws {
        var commits = 0
        var settings = WorldSettings()
        settings.isTracing = Self.selectedSeed != nil
        for seed in Self.selectedSeed.map({ $0..<$0 + 1 }) ?? 0..<Self.seedCount {
            commits += try ReplicaWorld.run(seed: seed, settings: settings).commitCount
        }
        if Self.selectedSeed == nil { #expect(commits > Int(Self.seedCount)) }
    }

    @Test("A damaged replica is neither served nor copied, and is rebuilt without loss (D101)")
    func damagedReplicaIsRebuilt() throws {
        var settings = WorldSettings()
        settings.isTracing = Self.selectedSeed != nil
        settings.wipesMax = 0
        settings.stepCount = 800
        for seed in Self.selectedSeed.map({ $0..<$0 + 1 }) ?? 0..<Self.seedCount {
            settings.damageStep = 200 + Int(seed * 37 % 590)
            let world = try ReplicaWorld.run(seed: seed, settings: settings)
            #expect(world.damageCount == 1 && !world.nodes.contains(where: \.disk.isDamaged), "seed \(seed)")
        }
    }
}

/// Disables each rule and expects a violation, which shows that the tests would catch a regression. R5, R9,
/// R12 and R18 need schedules that random walks rarely find, so `ModelRuleTests` covers them.
@Suite("Replication mutation tests") struct ReplicaMutants {
    struct Mutant: CustomTestStringConvertible, Sendable {
        var name: String
        var omittedRules: ReplicationRules = []
        var seedCount: UInt64 = 2_000
        var checksRequests = true
        var promotesOutOfSyncNodes = false
        var promotionDropsFollowers = false
        var testDescription: String { name }
    }

    static let mutants = [
        Mutant(name: "R1", omittedRules: .allInSyncCommit),
        Mutant(name: "R2", omittedRules: .shrinkByControlPlane),
        Mutant(name: "R3", omittedRules: .maximalInSync), Mutant(name: "R4", promotesOutOfSyncNodes: true),
        Mutant(name: "R6", omittedRules: .acknowledgeSynced),
        Mutant(name: "R7", omittedRules: .truncateByMatch),
        // Also disable the new owner's log check, which would discover the missing records.
        Mutant(name: "R8", omittedRules: .logCheckBeforeEpoch, checksRequests: false),
        Mutant(name: "R10", omittedRules: .syncBeforeDuplicateAck),
        Mutant(name: "R11", omittedRules: .grantBoundToStore), Mutant(name: "R17", omittedRules: .outputGate),
        Mutant(name: "R19", promotionDropsFollowers: true),
    ]

    #if SYSTEM_TIER
    @Test("Every mutant is detected", .systemTier, arguments: mutants)
    func everyMutantIsDetected(_ mutant: Mutant) {
        var settings = WorldSettings()
        settings.checksRequests = mutant.checksRequests
        settings.promotesOutOfSyncNodes = mutant.promotesOutOfSyncNodes
        settings.promotionDropsFollowers = mutant.promotionDropsFollowers
        let rules = ReplicationRules.all.subtracting(mutant.omittedRules)
        let caught = (0..<mutant.seedCount).first { seed in
            (try? ReplicaWorld.run(seed: seed, rules: rules, settings: settings)) == nil
        }
        #expect(caught != nil, "nothing shows that \(mutant.name) is missing")
    }
    #endif
}
