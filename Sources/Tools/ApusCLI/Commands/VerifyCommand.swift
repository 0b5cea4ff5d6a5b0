import ApusActorData
import ApusBackup
import ApusBase
import ApusProtocol
import ApusS3
import ApusStorage
import ArgumentParser
import Foundation

/// Checks all stored data against a new program, in batches of partitions.
struct VerifyCommand: NodeCommand {
    static let configuration = CommandConfiguration(
        commandName: "verify",
        abstract: "Check stored data against a new program before you deploy it.",
        discussion: """
            The check covers kinds, states, state and database migrations, histories, open attempts, \
            messages, schedules, pending tool calls and ignored declarations. It changes no data and runs no \
            steps. Without --from, it first copies the cluster's data to the temporary directory (TMPDIR). \
            A filter limits the check to the matching actors. The command exits with status 1 if it finds a \
            problem or cannot decide.
            """)

    private static let limits: String = """
        not checked: logic, closures, arguments of recorded calls without a rollback, uuid() and random() \
        values recorded before 0.10, operations that no run has reached, retry delays, step timeouts, \
        limits, workers, message filters, batch sizes, failFast, endOfParent, defaults, raw values, \
        optionals erased from states or messages, schedule names, streams, clients, and whether a later \
        rollback is possible
        """
    private static let partitionsPerBatch: Int = 64
    private static let bytesPerBatch: Int = 8 << 20

    @OptionGroup var common: CommonOptions
    @OptionGroup var options: ProgramCheckOptions
    @OptionGroup(title: "Filter") var filterOptions: FilterOptions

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
        let filter: ActorFilter = try filterOptions.filter
        let program = try ProgramCheck(options, kinds: filter.kinds.sorted(), node: node)
        let scratch: String = program.scratch
        // Run the program on an empty batch first, to detect an unusable program before any data is copied.
        try await program.perform()
        let folder = try s3.folder(at: from ?? "\(scratch)/data")
        if from == nil {
            Console.printError("copying the data of \(node.location)")
            _ = try await BackupRun(from: node, to: folder, rate: nil).run(isTemporary: true)
        }
        var point = try await folder.restorePoint(at: selection.at, of: selection.cluster)
        let manifest = point.manifest
        program.check.cluster = manifest.cluster
        var selector = try ActorSelector(filter, in: point)
        var isIncomplete: Bool = manifest.unavailable != nil
        if point.continuousBackup != nil {
            // Nothing is restored, so check the data that exists, and print what is missing.
            point.acceptsDataLoss = true
            let outcome = try await point.load(into: scratch, isAnonymous: false)
            outcome.report.print(isJSON: common.json)
            isIncomplete = !outcome.report.shortfalls.isEmpty
            try await check(Array(outcome.files.values), &selector, with: program)
        } else {
            for note in point.report.notes { Console.printError("warning: \(note)") }
        }
        var batch = [ScratchFile]()
        var bytes = 0
        for (number, part) in zip(1..., manifest.parts) {
            batch.append(try await folder.archive.load(part, into: scratch, isAnonymous: false))
            bytes += part.bytes
            let isFull = batch.count == Self.partitionsPerBatch || bytes >= Self.bytesPerBatch
            guard isFull || number == manifest.parts.count else { continue }
            try await check(batch, &selector, with: program)
            batch = []
            bytes = 0
            Console.printError(
                "checked \(number) of \(manifest.parts.count) partitions, \(program.check.actorCount) actors")
        }
        try await program.perform(actors: selector?.selected)
        Console.printError(Self.limits)
        try selector?.requireCompleteSelection()
        if filter != ActorFilter(), program.check.actorCount == 0 {
            let kinds: String = filter.kinds.sorted().joined(separator: " or ")
            throw OperatorFailure.ended(
                selector == nil ? "no actor has the kind \(kinds)" : "no actors match")
        }
        if isIncomplete, program.check.hasPassed, !options.accept.contains("incomplete-backup") {
            throw OperatorFailure.ended(
                "the backup is incomplete; to check only its existing data, pass --accept incomplete-backup"
            )
        }
        try program.report(json: common.json)
    }

    private func check(
        _ files: [ScratchFile], _ selector: inout ActorSelector?, with program: ProgramCheck
    ) async throws {
        guard !files.isEmpty else { return }
        defer { withExtendedLifetime(files) {} }
        let paths: [String] = files.map(\.path)
        try await program.perform(files: paths, actors: selector?.select(in: paths))
    }
}

/// Applies a filter to the batches of a deploy check.
private struct ActorSelector {
    private var search: BackupSearch
    /// The matches of all batches so far.
    private(set) var selected: Set<String> = []

    /// Returns nil if the filter has only kinds. The program selects those, because it knows their former
    /// names.
    init?(_ filter: ActorFilter, in point: RestorePoint) throws {
        var conditions: ActorFilter = filter
        conditions.kinds = []
        guard conditions != ActorFilter() else { return nil }
        guard let cluster = ClusterID(point.manifest.cluster) else {
            throw OperatorFailure.ended("\(point.name) is damaged")
        }
        let now = Timestamp(rawValue: UInt64(Date().timeIntervalSince1970 * 1_000_000))
        search = try BackupSearch(conditions, cluster: cluster, now: now)
    }

    /// Returns the addresses of the matching actors in state stores, and of those that are too damaged to
    /// test.
    mutating func select(in paths: [String]) throws -> Set<String> {
        var addresses: Set<String> = []
        for path in paths {
            let file = try StateStoreCopy(path: path)
            var last: ActorAddress?
            repeat {
                let page: BackupSearch.Page = try search.page(of: file, after: last)
                addresses.formUnion((page.matches.map(\.address) + page.unreadable).map(\.description))
                last = page.last
            } while last != nil
        }
        selected.formUnion(addresses)
        return addresses
    }

    func requireCompleteSelection() throws(OperatorFailure) {
        guard search.unindexedCount > 0 else { return }
        let count: Int = search.unindexedCount
        throw .ended("\(count) actors lack the filter's attributes until their backfill; try again later")
    }
}
