import ApusActorData
import ApusBase
import ApusProtocol
import ApusStorage
import ArgumentParser
import Foundation
import NIOHTTP1

/// The options of `apus verify` that concern the programs.
struct ProgramCheckOptions: ParsableArguments {
    @Option(
        help: ArgumentHelp("The path of the new program, such as .build/release/Shop.", valueName: "program"),
        completion: .file())
    var with: String

    @Flag(help: "Check an earlier release, which may ignore the properties that a later one added.")
    var rollback: Bool = false

    @Option(
        help: ArgumentHelp("Accept the undecided findings with this name. Repeatable.", valueName: "name"))
    var accept: [String] = []

    @Option(
        help: ArgumentHelp(
            "The path of the deployed program, to compare findings with (default: ask the running nodes).",
            valueName: "program"), completion: .file())
    var deployed: String?
}

/// Checks batches of stored data with a new program, which runs as a child process, and reports the verdict.
final class ProgramCheck {
    /// A private folder, which is deleted with this object.
    let scratch: String = TemporaryFolder.path + "apus-verify-\(UUID())"
    var check: DeployCheck
    private var familyRuns: String { "\(scratch)/families" }
    private let options: ProgramCheckOptions
    private let node: NodeConnection

    init(_ options: ProgramCheckOptions, kinds: [String], node: NodeConnection) throws {
        self.options = options
        self.node = node
        check = DeployCheck(cluster: "\(ClusterID(high: 0, low: 0))", kinds: kinds)
        check.isRollback = options.rollback
        check.accepted = options.accept
        try FileManager.default.createDirectory(
            atPath: scratch, withIntermediateDirectories: true, attributes: [.posixPermissions: 0o700])
        try Data().write(to: URL(filePath: familyRuns))
    }

    deinit { try? FileManager.default.removeItem(atPath: scratch) }

    /// Checks one batch. If the deployed program has some of the same findings, repeats the batch so that
    /// they do not fail it (W140). A batch without data checks the ended children of the earlier batches.
    /// - Parameter actors: The addresses to check, or nil for all.
    func perform(files: [String] = [], actors: Set<String>? = nil) async throws {
        let folder: String = "\(scratch)/samples"
        try FileManager.default.createDirectory(atPath: folder, withIntermediateDirectories: true)
        defer { try? FileManager.default.removeItem(atPath: folder) }
        var batch: DeployCheck = check
        batch.files = files
        batch.selectedActors = actors
        batch.familyRuns = familyRuns
        batch.sampleFolder = folder
        check = try run(options.with, on: batch)
        let samples: [String] = try FileManager.default.contentsOfDirectory(atPath: folder)
        let shared = try await deployedFindings(in: samples.map { "\(folder)/\($0)" })
        if !shared.isEmpty {
            batch.sampleFolder = nil
            batch.deployedFindings = shared
            check = try run(options.with, on: batch)
        }
        check.selectedActors = nil
        check.familyRuns = nil
        check.sampleFolder = nil
        check.deployedFindings = nil
    }

    private func deployedFindings(in samples: [String]) async throws -> Set<String> {
        guard !samples.isEmpty else { return [] }
        if let deployed = options.deployed {
            var request = DeployCheck(cluster: check.cluster, kinds: [])
            request.samples = samples
            return try run(deployed, on: request).deployedFindings ?? []
        }
        do {
            return try await findingsOfNodes(in: samples)
        } catch {
            Console.printError(
                "cannot ask the running nodes whether a finding is new (\(error)); pass --deployed PROGRAM")
            return []
        }
    }

    /// Returns the findings that all running nodes have. During a deploy, they run different programs.
    private func findingsOfNodes(in samples: [String]) async throws -> Set<String> {
        let status: StatusDocument = try await node.fetch(NodeAPI.status.request())
        // A backup can belong to any cluster.
        guard status.cluster == check.cluster else {
            throw OperatorFailure.ended("\(node.location) belongs to another cluster")
        }
        var shared: Set<String>?
        for member in try await node.members() where shared?.isEmpty != true {
            var found: Set<String> = []
            for path in samples {
                let sample = Array(try Data(contentsOf: URL(filePath: path)))
                let request = NodeAPI.verify.request(json: sample)
                found.formUnion(try await member.fetchWithRetries(request, within: .seconds(600)).output)
            }
            shared = shared?.intersection(found) ?? found
        }
        return shared ?? []
    }

    private func run(_ path: String, on check: DeployCheck) throws -> DeployCheck {
        let request = URL(filePath: "\(scratch)/check")
        let result = URL(filePath: "\(scratch)/check.result")
        defer { try? FileManager.default.removeItem(at: result) }
        try JSONEncoder().encode(check).write(to: request)
        let status = try Self.execute(path, ["--deploy-check", request.path])
        guard let updated = try? JSONDecoder().decode(DeployCheck.self, from: Data(contentsOf: result)) else {
            throw OperatorFailure.ended(
                """
                \(path) exited with status \(status) and reported no result; it must call ApusNode.run, \
                from a release that supports `apus verify` and the data's format version
                """)
        }
        return updated
    }

    /// Runs a program to its end, and returns its exit status.
    private static func execute(_ path: String, _ arguments: [String]) throws -> Int32 {
        let program = Process()
        program.executableURL = URL(filePath: path)
        program.arguments = arguments
        program.standardOutput = FileHandle.nullDevice
        do {
            try program.run()
        } catch {
            throw OperatorFailure.ended("cannot start \(path): \(error.localizedDescription)")
        }
        program.waitUntilExit()
        return program.terminationStatus
    }

    /// Prints the findings, and throws an exit code unless the check has passed.
    func report(json: Bool) throws {
        if json {
            Console.print(json: Array(try JSONEncoder().encode(check)))
        } else {
            func lines(_ problems: [DeployCheck.Problem]) -> [String] {
                problems.sorted { $0.kind < $1.kind }.map { problem in
                    let others = problem.count - problem.examples.count
                    let actors =
                        problem.examples.joined(separator: ", ") + (others > 0 ? " and \(others) more" : "")
                    return "\(actors): \(problem.reason)"
                }
            }
            let problems = lines(check.problems)
            let warnings = lines(check.warnings ?? []).map { "warning: \($0)" }
            let ignored = check.ignoredDeclarations
            let undecided: Int = check.undecidedCount ?? 0
            let summary =
                check.hasPassed
                ? warnings.isEmpty ? "all compatible" : "compatible, with warnings"
                : "\(check.incompatibleCount - undecided) incompatible"
                    + (undecided == 0 ? "" : ", \(undecided) undecided")
                    + (ignored.isEmpty ? "" : ", \(ignored.count) ignored declarations")
            Console.print(warnings + ignored + problems + ["\(check.actorCount) checked: \(summary)"])
        }
        if !check.hasPassed { throw ExitCode(1) }
    }
}
