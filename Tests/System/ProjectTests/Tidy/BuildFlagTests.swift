import Foundation
import Testing

@Suite("The choice of build flags")
struct BuildFlagTests {
    /// Runs `Scripts/debug-flags` with a toolchain that reports `version` on `system`.
    private func flags(version: String, system: String = "Linux", _ variables: String...) throws -> String {
        let folder = try Folder()
        defer { folder.remove() }
        try folder.write("#!/bin/sh\necho 'Swift version \(version) (swift-RELEASE)'\n", to: "swift")
        try folder.write("#!/bin/sh\necho \(system)\n", to: "uname")
        try #require(try folder.run(["chmod", "+x", "swift", "uname"]).status == 0)
        let environment = ["PATH=\(folder.url.path):/usr/bin:/bin", "APUS_INCREMENTAL=", "APUS_PORTABLE="]
        let script = Repository.root.appendingPathComponent("Scripts/debug-flags").path
        let result = try folder.run(environment + variables + [script])
        #expect(result.status == 0)
        return result.output
    }

    @Test(
        "Swift 6.3 on Linux compiles whole modules, unless the build is incremental",
        arguments: ["6.3", "6.3.1"])
    func testedToolchainCompilesWholeModules(version: String) throws {
        #expect(try flags(version: version).contains("-whole-module-optimization"))
        let incremental = try flags(version: version, "APUS_INCREMENTAL=1")
        #expect(!incremental.isEmpty && !incremental.contains("-whole-module-optimization"))
    }

    @Test("A newer toolchain receives no flags", arguments: ["6.4", "6.4.0", "6.4-dev", "6.30", "7.0"])
    func newerToolchainReceivesNoFlags(version: String) throws {
        #expect(try flags(version: version) == "")
    }

    @Test("macOS and the portable form receive no flags")
    func portableFormReceivesNoFlags() throws {
        #expect(try flags(version: "6.3.1", system: "Darwin") == "")
        #expect(try flags(version: "6.3.1", "APUS_PORTABLE=1", "APUS_INCREMENTAL=1") == "")
    }

    /// Returns the commands that `make` would run in the portable form, or its error.
    private func portableCommands(_ arguments: [String]) throws -> String {
        let folder = try Folder()
        defer { folder.remove() }
        let make = ["MAKEFLAGS=", "make", "--dry-run", "-C", Repository.root.path, "APUS_PORTABLE=1"]
        return try folder.run(make + arguments).output
    }

    @Test(
        "A goal builds the target and the folder that it uses, or names the mistake",
        arguments: [
            (["check", "MODULE=TestTiers"], "APUS_TEST_TARGET=TestTiers "),
            (["check", "MODULE=ApusBase"], "APUS_TEST_TARGET=ApusBaseTests "),
            (["test", "test-system", "MODULE=ApusBase"], "--product apusPackageTests"),
            (["run", "APUS_BUILD_SYSTEM=native"], "--build-system native --show-bin-path"),
            (["test", "MODULE=Product"], "make test-system MODULE=Product"),
            (["test", "MODULE=ApusBase ApusStorage"], "MODULE must name one module"),
            (["run", "APUS_INCREMENTAL=yes"], "APUS_INCREMENTAL=yes has no effect"),
        ])
    func goalBuildsItsTarget(arguments: [String], expected: String) throws {
        #expect(try portableCommands(arguments).contains(expected))
    }

    @Test(
        "No manifest selects a compilation mode",
        arguments: ["Package.swift", "Template/project/Package.swift"])
    func manifestSelectsNoCompilationMode(path: String) throws {
        let manifest = try SourceText(root: Repository.root, path: path).text
        for flag in ["whole-module", "-wmo", "batch-mode", "-num-threads"] {
            #expect(!manifest.contains(flag), "Swift Build fails if a manifest passes \(flag)")
        }
    }
}
