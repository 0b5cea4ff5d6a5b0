import ApusBase
import ApusClusterCore
import ApusStorage
import FaultyDisk
import Foundation
import Testing

@testable import ApusMesh

@Suite("Examining a stopped member") struct MemberExaminationTests {
    private enum Start { case starts, rebuilds, fails }

    private let scratch = TempDirectory()
    private let membership: Membership

    init() throws {
        membership = try MemberDirectory.open(scratch.subpath("intact"))
            .bootstrap(BootstrapOptions(partitionCount: 4), profile: Sample.profile, at: Sample.now)
    }

    private func prediction(for path: String) throws -> Start {
        switch try MemberExamination(of: path, identity: PartitionStore.storedIdentity(in: path)) {
        case .intact, .notMember: return .starts
        case .needsRebuild(let reason):
            #expect(reason.contains(path))
            return .rebuilds
        case .cannotStart: return .fails
        }
    }

    @Test("The advice names the steps that put every write on two disks", arguments: 1...3, 1...2)
    func adviceNamesReplicationChange(factor: Int, minimum: Int) throws {
        let path: String = scratch.subpath("member")
        let settings = ClusterSettings(replicationFactor: factor, inSyncMin: min(factor, minimum))
        _ = try MemberDirectory.open(path).bootstrap(
            BootstrapOptions(partitionCount: 4, settings: settings), profile: Sample.profile, at: Sample.now)
        let advice: String = MemberExamination.replicationAdvice(for: path) ?? ""
        #expect(advice.isEmpty == (settings.inSyncMin == 2))
        #expect(advice.contains("configure --replication-factor 3 --in-sync-min 2") == !advice.isEmpty)
        #expect(advice.contains("configure --replication-factor 2`") == (factor == 1))
    }

    private func start(_ path: String) -> Start {
        do {
            let directory = try MemberDirectory.open(path)
            _ = try ConsensusStore.open(directory: directory.consensusDirectory, replica: membership.replica)
            return .starts
        } catch ConsensusStoreError.damaged {
            return .rebuilds
        } catch {
            return .fails
        }
    }

    @Test("After any damage to the membership or the control log, the examination predicts the next start")
    func examinationPredictsStart() throws {
        var random = SplitMix64(seed: 1)
        var outcomes: Set<Start> = []
        for file in try FileDamage.targets(in: scratch.subpath("intact")) {
            guard file.hasPrefix("cluster/") || file.hasPrefix("control/") else { continue }
            for damage in FileDamage.allCases {
                let path = scratch.copy("intact", to: "data")
                try damage.apply(to: path + "/" + file, using: &random)
                let predicted = try prediction(for: path)
                #expect(predicted == start(path), "\(damage) in \(file)")
                outcomes.insert(predicted)
            }
        }
        #expect(outcomes == [.starts, .rebuilds, .fails])
    }

    @Test("R32: the examination reports an interrupted repair and a missing control folder")
    func examinationReportsPendingRebuild() throws {
        let interrupted = scratch.copy("intact", to: "interrupted")
        _ = try MemberDirectory.open(interrupted).beginReplacement(of: membership.record)
        #expect(try prediction(for: interrupted) == .rebuilds)
        let path = scratch.copy("intact", to: "data")
        try FileManager.default.removeItem(atPath: path + "/control")
        #expect(try prediction(for: path) == .rebuilds)
    }
}
