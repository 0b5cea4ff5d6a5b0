import ApusBackup
import ApusStorage
import ArgumentParser
import Foundation

extension ClusterCommand {
    struct Recover: AsyncParsableCommand {
        static let configuration = CommandConfiguration(
            abstract: "Recover the data of a cluster that has permanently lost its majority.",
            discussion: """
                Stop all surviving nodes, and pass their data directories, which can be read-only. To fill \
                gaps, also pass a directory from `apus backup restore`. The command combines all copies, \
                reports what may be lost and since when, and lists each partition as:
                  complete  in sync, according to a majority of the voters
                  unproven  in sync, but a source has changes that the result may omit
                  stale     may lack acknowledged changes
                  missing   no intact copy survives; a damaged one is salvaged, if there is one
                With --data and either --hold or --resume, it writes the result to a new directory, which \
                needs room for one copy of all data. Start a node on that directory, run \
                `apus cluster init`, and join other nodes with empty directories.
                """)

        @Argument(help: "The surviving data directories.", completion: .directory) var directories: [String]

        @Option(
            help: ArgumentHelp(
                "The empty data directory of the new cluster's first node.", valueName: "folder"),
            completion: .directory)
        var data: String?

        @Flag(help: "Continue even if partitions are stale or missing.")
        var acceptDataLoss: Bool = false

        @OptionGroup var hold: HoldOption
        @OptionGroup var json: JSONOption

        func validate() throws {
            let all = directories + (data.map { [$0] } ?? [])
            if let problem = all.compactMap(LocalStore.validationError).first {
                throw ValidationError(problem)
            }
            guard Set(all.map { URL(filePath: $0).resolvingSymlinksInPath().path }).count == all.count else {
                throw ValidationError("specify each directory only once, and a new directory for --data")
            }
            if data != nil { _ = try hold.choice() }
        }

        func run() async throws {
            try await Self.perform {
                do {
                    try recover()
                } catch let error as StoreError {
                    throw OperatorFailure.ended("\(error)")
                }
            }
        }

        private func recover() throws {
            let subject = try ClusterRecovery(directories: directories)
            if let data {
                SpaceWarning.print(
                    needing: subject.sources.resultBytes, in: data,
                    advice: "recover onto a temporary node with a larger disk, and drain that node afterward")
            }
            var recovery = Recovery(of: subject)
            recovery.acceptsDataLoss = acceptDataLoss
            if data != nil { recovery.hold = try hold.choice() }
            let report: RecoveryReport = try data.map(recovery.write(to:)) ?? recovery.examine()
            let isAccepted: Bool = report.isComplete || acceptDataLoss
            let document = RecoveryDocument(report, directory: isAccepted ? data : nil)
            Console.print(document, asJSON: json.isSet, or: report.lines(listingStaleActors: false))
            for warning in report.warnings { Console.printError("warning: \(warning)") }
            guard let data else {
                if json.isSet { return }
                Console.print("nothing was written; to recover, add --data FOLDER, and --hold or --resume")
                return
            }
            guard isAccepted else {
                throw OperatorFailure.ended(
                    """
                    \(data) was not completed, because partitions are stale or missing; add all surviving \
                    directories and a directory from `apus backup restore`, then pass --accept-data-loss
                    """)
            }
            if json.isSet { return }
            Console.print(
                "recovered into \(data); start a node with --data \(data), and run `apus cluster init`")
        }
    }
}
