import Foundation
import Testing

/// Tests can disable rules R1 to R20 and the Raft rules, to show that each rule is needed. This suite checks
/// that production code cannot disable them.
@Suite("Rules are switched off in tests only")
struct SwitchTests {
    private static let switches = [
        "ReplicationRules", "DisabledRules", "Mutations", "comparesConstants", "comparesClusters",
        "comparesEpochs",
    ]
    /// The folders that may use the test-only rule switches, because they enforce the rules or forward the
    /// switches.
    private static let allowedFolders: Set = [
        "ApusReplicationCore", "ApusClusterCore/Placement", "ApusClusterCore/Consensus",
        "ApusClusterCore/Control", "ApusClusterCore/MeshProtocol", "ApusCluster", "ApusTransport/Routing",
    ]

    private func occurrences(of word: String) throws -> [(source: SourceText, line: Int)] {
        try Repository.sources().filter { $0.isSwift && ["Sources", "Examples"].contains($0.folder) }
            .flatMap { source in source.codeLines(with: word).map { (source, $0) } }
    }

    @Test("Only cores use the test switches", arguments: switches)
    func onlyCoresUseTestSwitches(word: String) throws {
        let places = try occurrences(of: word)
        #expect(!places.isEmpty, "\(word) no longer exists")
        for (source, line) in places
        where Self.allowedFolders.isDisjoint(with: [source.target ?? "", source.subfolder]) {
            Issue.record("\(source.path):\(line + 1) knows \(word)")
        }
    }

    /// The switches must not be visible outside the package.
    @Test("No test switch is public", arguments: switches)
    func noTestSwitchIsPublic(word: String) throws {
        for (source, line) in try occurrences(of: word) {
            #expect(!source.codeContains("public", line: line), "\(source.path):\(line + 1) shows \(word)")
        }
    }

    @Test("No product contains test-only code")
    func noProductContainsTestOnlyCode() throws {
        let support = Repository.root.appendingPathComponent("Tests/Support").path
        let modules = Set(try FileManager.default.contentsOfDirectory(atPath: support))
        #expect(modules.contains("Simulator"))
        for source in try Repository.sources() where source.isSwift && !source.isTest {
            for (line, module) in Layers.imports(of: source) where modules.contains(module) {
                Issue.record("\(source.path):\(line + 1) imports \(module)")
            }
        }
    }
}
