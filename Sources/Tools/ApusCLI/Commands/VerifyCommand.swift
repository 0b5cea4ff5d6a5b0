import ApusBackup
import ApusBase
import ApusS3
import ApusStorage
import ArgumentParser
import Foundation

/// Checks all stored data against a new program, which runs as a child process for each batch of partitions.
struct VerifyCommand: NodeCommand {
    static let configuration = CommandConfiguration(
        commandName: "verify",
        abstract: "Check all stored data against a new program before you deploy it.",
        discussion: """
            The check covers kinds, states, state and database migrations, histories, open attempts, \
            messages, schedules, pending tool calls and ignored declarations. It changes no data and runs no \
            steps. Without --from, it first copies the cluster's data to the temporary directory (TMPDIR). \
            The command exits with status 1 if it finds a problem or cannot decide.
            """)

    private static let limits: String = """
        not checked: logic, closures, arguments of recorded operations, uuid() and random() values, \
        operations that no run has reached, retry delays, step timeouts, limits, workers, message \
        filters, batch sizes, failFast, endOfParent, defaults, raw values, optionals erased from states or \
        messages, schedule names, streams, clients, and whether a later rollback is possible
        """
    private static let partitionsPerBatch: Int = 64
    private static let bytesPerBatch: Int = 8 << 20

    @OptionGroup var common: CommonOptions

    @Option(
        help: ArgumentHelp("The path of the new program, such as .build/release/Shop.", valueName: "program"),
        completion: .file())
    var with: String

    @Flag(help: "Check an earlier release, which may ignore the properties that a later one added.")
    var rollback: Bool = false

    @Option(
        help: ArgumentHelp("Accept the undecided findings with this name. Repeatable.", valueName: "name"))
    var accept: [String] = []

    @Option(help: "Check only this kind. Repeat the option for several kinds.")
    var kind: [String] = []

    @Option(
        help: ArgumentHelp("Check a backup in this folder or s3://BUCKET/PREFIX.", valueName: "folder"),
        completion: .directory)
    var from: String?

    @OptionGroup var selection: BackupSelection
    @OptionGroup(title: "Backup storage") var s3: S3Options

    func validate() throws {
        if let from { try s3.validate(location: from) }
        if from == nil, selection.at != nil || selection.cluster != nil {
            throw ValidationError("--at and --cluster select a backup, and require --from")
        }
    }

    func run(on node: NodeConnection) async throws {
        let scratch = FileManager.default.temporaryDirectory.appending(path: "apus-verify-\(UUID())").path
        try FileManager.default.createDirectory(
            atPath: scratch, withIntermediateDirectories: true, attributes: [.posixPermissions: 0o700])
        defer { try? FileManager.default.removeItem(atPath: scratch) }
        // Run the program on an empty batch first, to detect an unusable program before any data is copied.
        var check = DeployCheck(cluster: "\(ClusterID(high: 0, low: 0))", kinds: kind)
        check.isRollback = rollback
        check.accepted = accept
        try perform(&check, on: [], in: scratch)
        if rollback, check.isRollback == nil {
            Console.printError(
                "\(with) predates --rollback, so it fails for each property that it does not read; "
                    + "ignore those problems, and do not declare the properties as removed")
        }
        let folder = try s3.folder(at: from ?? "\(scratch)/data")
        if from == nil {
            Console.printError("copying the data of \(node.location)")
            _ = try await BackupRun(from: node, to: folder, rate: nil).run(isTemporary: true)
        }
        var point = try await folder.restorePoint(at: selection.at, of: selection.cluster)
        let manifest = point.manifest
        check.cluster = manifest.cluster
        if point.continuousBackup != nil {
            // Nothing is restored, so check the data that exists, and print what is missing.
            point.acceptsDataLoss = true
            let outcome = try await point.load(into: scratch)
            outcome.report.print()
            try perform(&check, on: Array(outcome.files.values), in: scratch)
        }
        var batch = [ScratchFile]()
        var bytes = 0
        for (number, part) in zip(1..., manifest.parts) {
            batch.append(try await folder.archive.load(part, into: scratch))
            bytes += part.bytes
            let isFull = batch.count == Self.partitionsPerBatch || bytes >= Self.bytesPerBatch
            guard isFull || number == manifest.parts.count else { continue }
            try perform(&check, on: batch, in: scratch)
            batch = []
            bytes = 0
            Console.printError(
                "checked \(number) of \(manifest.parts.count) partitions, \(check.actorCount) actors")
        }
        Console.printError(Self.limits)
        try report(check)
    }

    private func perform(_ check: inout DeployCheck, on files: [ScratchFile], in scratch: String) throws {
        defer { withExtendedLifetime(files) {} }
        let request = URL(filePath: "\(scratch)/check")
        let result = URL(filePath: "\(scratch)/check.result")
        defer { try? FileManager.default.removeItem(at: result) }
        check.files = files.map(\.path)
        try JSONEncoder().encode(check).write(to: request)
        let program = Process()
        program.executableURL = URL(filePath: with)
        program.arguments = ["--deploy-check", request.path]
        program.standardOutput = FileHandle.nullDevice
        do {
            try program.run()
        } catch {
            throw OperatorFailure.ended("cannot start \(with): \(error.localizedDescription)")
        }
        program.waitUntilExit()
        guard let updated = try? JSONDecoder().decode(DeployCheck.self, from: Data(contentsOf: result)) else {
            throw OperatorFailure.ended(
                """
                \(with) exited with status \(program.terminationStatus) and reported no result; it must call \
                ApusNode.run, from a release that supports `apus verify` and the data's format version
                """)
        }
        check = updated
    }

    private func report(_ check: DeployCheck) throws {
        if !kind.isEmpty, check.actorCount == 0 {
            throw OperatorFailure.ended("no actor has the kind \(kind.joined(separator: " or "))")
        }
        if common.json {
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
