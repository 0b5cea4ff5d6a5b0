import Foundation
import Testing

/// Runs random scripts that combine all features. See "Whole-product test" in CONTRIBUTING.md.
@Suite("The whole product", .serialized)
struct ProductTests {
    private static func setting(_ name: String) -> String? {
        ProcessInfo.processInfo.environment["APUS_PRODUCT_\(name)"].flatMap { $0.isEmpty ? nil : $0 }
    }

    /// By default the test runs seeds from 1 for 75 seconds in total. `APUS_PRODUCT_MINUTES` sets another
    /// duration and starts at a random seed. `APUS_PRODUCT_SEED` alone runs one seed.
    @Test("Random combinations of features keep all invariants", arguments: [1, 3])
    func randomScripts(nodes: Int) async throws {
        if let only = Self.setting("NODES"), only != "\(nodes)" { return }
        let minutes = Self.setting("MINUTES").flatMap { Double($0) }
        let chosenSeed = Self.setting("SEED").flatMap { UInt64($0) }
        let features = Self.setting("FEATURES")?.split(separator: ",").map(String.init)
        let chosenFeatures = Self.setting("FEATURES").map { " FEATURES=\($0)" } ?? ""
        let shrinkSeconds = Self.setting("SHRINK_SECONDS").flatMap { Int($0) } ?? 60
        let share = Self.setting("NODES") == nil ? 0.5 : 1
        let deadline =
            ContinuousClock.now + .seconds((minutes ?? (chosenSeed == nil ? 1.25 : 0)) * 60 * share)
        let firstSeed = chosenSeed ?? (minutes == nil ? 1 : .random(in: 1...1_000_000_000))
        var (seed, lines, reported) = (firstSeed, 0, Set<String>())
        repeat {
            let script = try Script(seed: seed, nodes: nodes, only: features)
            seed += 1
            // An operation on the largest values takes about 30 seconds in a debug build.
            if minutes == nil, chosenSeed == nil, !script.hasReferenceRun, deadline - .now < .seconds(30) {
                continue
            }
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
        } while .now < deadline
        print("Ran seeds \(firstSeed) to \(seed - 1) on \(nodes) node(s): \(lines) operations")
    }

    @Test("A seed always generates the same script, and the seeds combine every pair of features")
    func generation() throws {
        var pairs: Set<[String]> = []
        for seed in UInt64(1)...600 {
            let names = Set(try Script(seed: seed, nodes: 1).lines.map(\.call.feature))
            for first in names { pairs.formUnion(names.map { [first, $0] }) }
        }
        #expect(pairs.count == Features.all.count * Features.all.count)
        #expect(try Script(seed: 7, nodes: 1).description == Script(seed: 7, nodes: 1).description)
    }
}
