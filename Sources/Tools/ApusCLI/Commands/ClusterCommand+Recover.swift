import ApusBackup
import ApusMesh
import ApusProtocol
import ApusStorage
import ArgumentParser
import Foundation

extension ClusterCommand {
    struct Recover: AsyncParsableCommand {
        static let configuration = CommandConfiguration(
            abstract: "Recover the data of a cluster that has permanently lost its majority.",
            discussion: """
                Stop all surviving nodes, and pass their data directories, which are not changed. To fill \
                gaps, also pass a directory from `apus backup restore`. The command reports the best copy \
                of each partition:
                  complete  in sync when the surviving nodes last reached the cluster
                  stale     may lack acknowledged changes
                  missing   no intact copy survives; a damaged one is salvaged, if there is one
                With --data, it writes these copies to a new directory. Start a node on that directory, \
                run `apus cluster init`, and join other nodes with empty directories.
                """)

        @Argument(help: "The surviving data directories.", completion: .directory) var directories: [String]

        @Option(
            help: ArgumentHelp(
                "The empty data directory of the new cluster's first node.", valueName: "folder"),
            completion: .directory)
        var data: String?

        @Flag(help: "Continue even if partitions are stale or missing.")
        var acceptDataLoss: Bool = false

        func validate() throws {
            let all = directories + (data.map { [$0] } ?? [])
            if let problem = all.compactMap(LocalStore.validationError).first {
                throw ValidationError(problem)
            }
            guard Set(all.map { URL(filePath: $0).resolvingSymlinksInPath().path }).count == all.count else {
                throw ValidationError("specify each directory only once, and a new directory for --data")
            }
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
            let recovery = try ClusterRecovery(directories: directories)
            for warning in recovery.warnings { Console.printError("warning: \(warning)") }
            Console.print(ClusterRecovery.Condition.allCases.flatMap { Self.report($0, recovery.choices) })
            let access = AccessSource.newestTokens(
                of: try recovery.tokenSources.map {
                    try AccessSource(
                        directory: $0.directory, tokens: $0.tokens, mapVersion: $0.mapVersion, time: $0.time)
                })
            for line in access.findings { Console.print(line) }
            guard let data else { return Console.print("nothing was written; to recover, add --data FOLDER") }
            guard acceptDataLoss || recovery.choices.allSatisfy({ $0.condition == .complete }) else {
                throw OperatorFailure.ended(
                    """
                    nothing was written, because partitions are stale or missing; add directories, or pass \
                    --accept-data-loss
                    """)
            }
            try recovery.write(to: data, accessTokens: access.table?.encoded()) { files, scratch, losses in
                var salvaged = SalvageReport(partitionCount: recovery.choices.count)
                salvaged.losses = losses
                let repairs: [String] = try MessageRepair.run(on: &files, scratch: scratch, after: losses)
                for line in salvaged.lines + repairs { Console.print(line) }
            }
            Console.print(
                "recovered into \(data); start a node with --data \(data), and run `apus cluster init`")
        }

        private static func report(
            _ condition: ClusterRecovery.Condition, _ all: [ClusterRecovery.Choice]
        ) -> [String] {
            let numbers = all.indices.filter { all[$0].condition == condition }
            var line = "\(condition)".padded(to: 10) + "\(numbers.count) of \(all.count) partitions"
            if let micros = numbers.compactMap({ all[$0].replica?.end.time }).max(), micros > 0 {
                line +=
                    ", newest record at "
                    + Date(timeIntervalSince1970: Double(micros) / 1e6).formatted(.iso8601)
            }
            guard condition != .complete, !numbers.isEmpty else { return [line] }
            return [line, "".padded(to: 10) + numbers.map(String.init).joined(separator: " ")]
        }
    }
}
