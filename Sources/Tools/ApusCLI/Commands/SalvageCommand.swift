import ApusBackup
import ApusBase
import ApusStorage
import ArgumentParser
import Foundation

struct SalvageCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "salvage",
        abstract: "Copy the readable data of a damaged single node to a new directory.",
        discussion: """
            Stop the node first. Its directory can be read-only. The command combines the readable data, \
            the journal and --backup. It reports what may be lost and since when, and lists each actor \
            that may not be exact:
              lost      is damaged, and was omitted
              restored  is damaged, and an older version was taken from --backup or the journal
              doubtful  is damaged, and was kept because of --keep-doubtful
              stale     may lack its latest changes, because journal rows are lost
            Pass --hold to read the data, or --resume to replace the node. For a cluster, use \
            `apus cluster recover`.
            """)

    @Argument(help: "The damaged data directory.", completion: .directory) var directory: String

    @Option(help: ArgumentHelp("The new, empty data directory.", valueName: "folder"), completion: .directory)
    var data: String

    @Option(
        help: ArgumentHelp(
            "A directory from `apus backup restore --hold` that fills the gaps.", valueName: "folder"),
        completion: .directory)
    var backup: String?

    @Flag(help: "Keep damaged actors, including values that fail their checksum and may be wrong.")
    var keepDoubtful: Bool = false

    @Flag(help: "Continue even if data is lost or doubtful.")
    var acceptDataLoss: Bool = false

    @OptionGroup var hold: HoldOption
    @OptionGroup var json: JSONOption

    func validate() throws {
        let all: [String] = [directory, data, backup].compactMap { $0 }
        if let problem = all.compactMap(LocalStore.validationError).first { throw ValidationError(problem) }
        let paths: [String] = all.map { URL(filePath: $0).resolvingSymlinksInPath().path + "/" }
        guard Set(paths).count == all.count, !paths[1].hasPrefix(paths[0]) else {
            throw ValidationError("specify each directory only once, and for --data a new one outside them")
        }
        _ = try hold.choice()
    }

    func run() async throws {
        try await Self.perform {
            do {
                try salvage()
            } catch let error as StoreError {
                throw OperatorFailure.ended("\(error)")
            }
        }
    }

    private func salvage() throws {
        let node = try NodeSalvage(directory: directory, backup: backup)
        var recovery = Recovery(of: node)
        recovery.keepsDoubtful = keepDoubtful
        recovery.acceptsDataLoss = acceptDataLoss
        recovery.hold = try hold.choice()
        let report: RecoveryReport = try recovery.write(to: data)
        let isWritten: Bool = report.isComplete || acceptDataLoss
        let document = RecoveryDocument(report, directory: isWritten ? data : nil)
        Console.print(document, asJSON: json.isSet, or: report.lines(listingStaleActors: true))
        for warning in report.warnings { Console.printError("warning: \(warning)") }
        guard isWritten else {
            let remedy: String = backup == nil ? "add --backup" : "use a newer backup"
            throw OperatorFailure.ended(
                "\(data) was not completed, because of these losses; \(remedy), or pass --accept-data-loss"
            )
        }
        let nextStep: String = BackupCommand.Restore.nextStep(in: data)
        if !json.isSet { Console.print("salvaged into \(data); \(nextStep)") }
    }
}
