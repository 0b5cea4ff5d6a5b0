import ApusBackup
import ApusBase
import ApusCLI
import ApusClient
import ApusStorage
import ArgumentParser
import Foundation
import Testing

@Suite("The salvage command", .timeLimit(.minutes(5)))
struct SalvageCommandTests {
    private func run(_ arguments: String...) async throws {
        let parsed = try OperatorCommand.parseAsRoot(arguments + ["--resume"])
        var command = try #require(parsed as? any AsyncParsableCommand)
        try await command.run()
    }

    @Test("A node serves the salvaged actors, and a loss needs consent")
    func nodeServesSalvagedActors() async throws {
        let directory: String = NSTemporaryDirectory() + "apus-salvage-\(UUID())"
        try StoreFile.createDirectory(directory)
        defer { try? FileManager.default.removeItem(atPath: directory) }
        let old: String = directory + "/old"
        let keys: [String] = (0..<6).map { "k\($0)" }
        try await Notebook.serve(old) { client in
            for key in keys { try await client.note(key).write("text of \(key)") }
            await #expect(throws: ExitCode.self) {
                try await run("salvage", old, "--data", directory + "/new")
            }
        }
        let part: String = try #require(try StoreFile.fileNames(in: old + "/parts").min())
        try StoreFile.replace(old + "/parts/\(part)/state.db", with: Array("damaged".utf8))
        try StoreFile.replace(old + "/identity", with: Array("damaged".utf8))
        try await run("cluster", "recover", old, "--data", directory + "/recovered", "--accept-data-loss")
        #expect(try StoreExamination(of: directory + "/recovered").actorCount == keys.count)

        try StoreFile.replace(old + "/lanes/0/witness", with: Array("damaged".utf8))
        try await run("salvage", old, "--data", directory + "/new")
        await #expect(throws: ExitCode.self) {
            try await run(
                "salvage", directory + "/new", "--data", directory + "/again", "--backup",
                directory + "/recovered", "--accept-data-loss")
        }
        try await Notebook.serve(directory + "/new") { client in
            for key in keys {
                let text: String = try await client.note(key).read()
                #expect(text == "text of \(key)")
            }
        }

        try StoreFile.replace(old + "/access", with: Array("damaged".utf8))
        let second: String = directory + "/second"
        await #expect(throws: ExitCode.self) { try await run("salvage", old, "--data", second) }
        #expect(throws: StoreError.self) { try PartitionStore.open(StoreConfiguration(directory: second)) }
        try await run("salvage", old, "--data", second, "--accept-data-loss")
        #expect(try StoreExamination(of: second).actorCount == keys.count)
        await #expect(throws: ExitCode.self) {
            try await run("salvage", old, "--data", directory + "/new", "--accept-data-loss")
        }
    }

    @Test("Both commands use the copies that a node has kept, change no file, and lead with the loss")
    func keptCopiesAreSources() async throws {
        let old: String = NSTemporaryDirectory() + "apus-salvage-\(UUID())"
        let files: FileManager = .default
        defer { try? files.removeItem(atPath: old) }
        try await Notebook.serve(old) { try await $0.note("k").write("text") }
        for name in ["/lanes", "/identity.lock"] { try files.removeItem(atPath: old + name) }
        let part: String = try #require(try StoreFile.fileNames(in: old + "/parts").first)
        let copy: String = part + ".0000000000000001"
        let home: String = old + "/parts/" + part
        for folder in ["damaged/\(StoreID(high: 1, low: 2))", "set-aside/" + copy, "replaced/" + copy] {
            try files.createDirectory(atPath: "\(old)/\(folder)/parts", withIntermediateDirectories: true)
            let kept: String = "\(old)/\(folder)/parts/\(part)"
            try files.moveItem(atPath: home, toPath: kept)
            let before: [String]? = files.subpaths(atPath: old)
            let subjects: [any RecoverySubject] = [
                try NodeSalvage(directory: old, backup: nil), try ClusterRecovery(directories: [old]),
            ]
            for subject in subjects {
                let lines: [String] = try Recovery(of: subject).examine().lines(listingStaleActors: true)
                #expect(lines[0].hasPrefix("changes after 20"), "\(lines)")
                #expect(lines.contains { $0.hasPrefix("stale     note/k  (may lack changes after 20") })
                #expect(lines.contains { $0.hasPrefix("\(old)/\(folder) was used") })
            }
            #expect(files.subpaths(atPath: old) == before)
            try files.moveItem(atPath: kept, toPath: home)
            try files.removeItem(atPath: "\(old)/\(folder)")
        }
    }

    @Test("D302: a report leads with omissions and doubts, which need no consent")
    func reportLeadsWithOmissions() async throws {
        let old: String = NSTemporaryDirectory() + "apus-salvage-\(UUID())"
        let files: FileManager = .default
        defer { try? files.removeItem(atPath: old) }
        try await Notebook.serve(old) { try await $0.note("k").write("text") }
        func expectReport(startingWith start: String, unproven: Int) throws {
            let report: RecoveryReport = try Recovery(of: NodeSalvage(directory: old, backup: nil)).examine()
            let lines: [String] = report.lines(listingStaleActors: true)
            let complete: Int = max(0, report.partitions.count - unproven)
            #expect(report.isComplete)
            #expect(!report.warnings.contains { $0.contains("/set-aside/") }, "\(report.warnings)")
            #expect(lines[0].hasPrefix(start), "\(lines)")
            #expect(lines[1].hasPrefix("complete  \(complete) of"), "\(lines)")
            #expect(lines[2].hasPrefix("unproven") == (unproven > 0), "\(lines)")
        }
        try expectReport(startingWith: "no data was found to be lost", unproven: 0)

        try StoreFile.createDirectory(old + "/uncertain")
        try StoreFile.replace(old + "/uncertain/0000.0000000000000001.json", with: Array("{}".utf8))
        try expectReport(startingWith: "the result may omit the changes in \(old)/uncertain", unproven: 1)
        #expect(try StoreExamination(of: old).tailPaths().count == 1)
        try files.removeItem(atPath: old + "/uncertain")

        let copy: String = old + "/set-aside/0000.0000000000000001"
        try files.createDirectory(atPath: copy, withIntermediateDirectories: true)
        try expectReport(startingWith: "the result may omit changes in \(copy)", unproven: 1)
        try files.removeItem(atPath: copy)

        try files.removeItem(atPath: old + "/lanes/0/witness")
        try expectReport(startingWith: "the latest changes may be lost", unproven: .max)
    }
}
