import Foundation
import Testing

/// Enforces the rules of CONTRIBUTING.md.
@Suite("The repository follows its code rules")
struct TidyTests {
    @Test("Every file follows the style rules")
    func everyFileKeepsTheStyleRules() throws {
        let sources = try Repository.sources()
        #expect(sources.contains { $0.path == "Package.swift" })
        #expect(sources.contains { $0.path == "Sources/Base/ApusBase/ByteCoding/ByteReader.swift" })
        for (name, check) in StyleRules.all {
            for breach in sources.flatMap(check) { Issue.record("\(name): \(breach)") }
        }
    }

    @Test("Targets import only lower layers")
    func targetsImportOnlyLowerLayers() throws {
        for breach in try Repository.sources().flatMap(Layers.violations) { Issue.record("\(breach)") }
    }

    @Test("The command-line tool builds without the runtime")
    func commandLineToolBuildsWithoutRuntime() throws {
        let modules: Set<String> = Layers.dependencies(of: "ApusCommand", in: try Repository.sources())
        #expect(modules.isSuperset(of: ["ApusCLI", "ApusActorData", "ApusStorage"]))
        #expect(modules.isDisjoint(with: ["ApusRuntime", "ApusExecutor"]))
    }
}
