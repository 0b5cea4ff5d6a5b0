import ApusCLI
import Foundation
import Testing

/// Tests the files that `apus new` generates. `make guide` also builds and tests the generated package.
@Suite("apus new")
struct NewProjectTests {
    private static let repository: URL = (0..<4).reduce(URL(fileURLWithPath: #filePath)) { url, _ in
        url.deletingLastPathComponent()
    }

    private func withFolder(_ body: (URL) throws -> Void) throws {
        let folder = FileManager.default.temporaryDirectory.appendingPathComponent("new-\(UUID())")
        defer { try? FileManager.default.removeItem(at: folder) }
        try body(folder)
    }

    @Test(
        "A project can depend on a URL",
        arguments: [
            ("https://example.org/me/apus", "apus"), (" git@example.org:me/apus-fork.git\n", "apus-fork"),
            ("https://example.org/apus.git/", "apus"),
        ])
    func projectCanDependOnURL(location: String, package: String) throws {
        let files = try ProjectTemplate(name: "shop", apus: ApusSource(location, branch: "main")).files
        let url = location.trimmingCharacters(in: .whitespacesAndNewlines)
        let manifest = try #require(files["Package.swift"])
        #expect(manifest.contains(".package(url: \"\(url)\", branch: \"main\", traits: [])"))
        #expect(manifest.contains(".product(name: \"ApusNode\", package: \"\(package)\")"))
        #expect(files["Dockerfile"]?.contains("--from=apus") == false)
    }

    @Test("Special characters in names and paths are escaped")
    func specialCharactersAreEscaped() throws {
        let files = try ProjectTemplate(name: #"my "shop""#, apus: .path(#"/it's/$HOME/\(x)"#)).files
        #expect(files["Package.swift"]?.contains(#"name: "my \"shop\"""#) == true)
        #expect(files["Package.swift"]?.contains(#"$HOME/\\(x)", traits: [])"#) == true)
        #expect(files["compose.yaml"]?.contains(#"apus: '/it''s/$$HOME/\(x)'"#) == true)
        let marked = try ProjectTemplate(name: "shop", apus: .path("/a'\u{301}")).files
        #expect(marked["compose.yaml"]?.contains("apus: '/a''\u{301}'") == true)
    }

    @Test("A project that cannot build is rejected")
    func projectThatCannotBuildIsRejected() throws {
        #expect(throws: ProjectError.self) { try ApusSource("/no/such/checkout") }
        #expect(throws: ProjectError.self) { try ApusSource(nil, branch: "main") }
        #expect(throws: ProjectError.self) { try ProjectTemplate(name: "Apus", apus: ApusSource(nil)) }
    }

    /// Runs the script behind `make new`, and returns whether it succeeded.
    private func runScript(_ arguments: [String]) throws -> Bool {
        let process = Process()
        process.executableURL = Self.repository.appendingPathComponent("Scripts/new-project")
        process.arguments = arguments
        process.standardOutput = FileHandle.nullDevice
        process.standardError = FileHandle.nullDevice
        try process.run()
        process.waitUntilExit()
        return process.terminationStatus == 0
    }

    private func contents(of folder: URL) throws -> [String: String] {
        var files: [String: String] = [:]
        for path in try FileManager.default.subpathsOfDirectory(atPath: folder.path) {
            files[path] = try? String(contentsOf: folder.appendingPathComponent(path), encoding: .utf8)
        }
        return files
    }

    @Test(
        "The script creates the same project",
        arguments: [[], ["https://example.org/apus.git/"], ["git@example.org:fork.git", "next"]] as [[String]]
    )
    func theScriptCreatesTheSameProject(source: [String]) throws {
        try withFolder { folder in
            let name: String = #"Jo's "shop" & \(more)"#
            let first: URL = folder.appendingPathComponent("command/\(name)")
            let second: URL = folder.appendingPathComponent("script/\(name)")
            let apus = try ApusSource(source.first, branch: source.dropFirst().first).relative(to: first)
            try ProjectTemplate(name: name, apus: apus).write(to: first)
            #expect(try runScript([second.path] + source))
            #expect(try contents(of: first) == contents(of: second))
            for project in [first, second] {
                #expect(FileManager.default.isExecutableFile(atPath: project.path + "/apus"))
            }
        }
    }

    @Test("A project contains no absolute path")
    func aProjectContainsNoAbsolutePath() throws {
        try withFolder { folder in
            let checkout: String = folder.path + "/code/it's $apus"
            try FileManager.default.createDirectory(
                atPath: checkout + "/Sources/API/Apus", withIntermediateDirectories: true)
            try FileManager.default.createSymbolicLink(
                atPath: folder.path + "/link", withDestinationPath: "code")
            let project: URL = folder.appendingPathComponent("link/shop")
            let apus: ApusSource = try ApusSource(checkout).relative(to: project)
            #expect(apus == .path("../it's $apus"))
            let files: [String: String] = try ProjectTemplate(name: "shop", apus: apus).files
            #expect(!files.values.contains { $0.contains(folder.lastPathComponent) })
            #expect(try runScript([project.path, checkout]))
            #expect(try contents(of: project) == files)
        }
    }

    @Test("The script rejects invalid arguments")
    func theScriptRejectsInvalidArguments() throws {
        try withFolder { folder throws in
            let shop: String = folder.path + "/shop"
            let invalid: [[String]] = [
                [], [folder.path + "/Apus"], [shop, "/no/such/checkout"], [shop, "", "main"],
            ]
            for arguments in invalid { #expect(try !runScript(arguments)) }
            #expect(!FileManager.default.fileExists(atPath: folder.path))
            #expect(try runScript([shop]))
            #expect(try !runScript([shop]))
        }
    }

    @Test("Writes every file and overwrites none")
    func writesEveryFileAndOverwritesNone() throws {
        let template = try ProjectTemplate(name: "shop", apus: ApusSource(nil))
        try withFolder { folder in
            try template.write(to: folder)
            for (path, text) in template.files {
                #expect(try String(contentsOf: folder.appendingPathComponent(path), encoding: .utf8) == text)
            }
            #expect(throws: ProjectError.self) { try template.write(to: folder) }
        }
    }
}
