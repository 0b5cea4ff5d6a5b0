import Apus
import ApusBase
import Foundation

/// A file that `apus runs save` has written, with one run in each line.
package struct SavedRunFile {
    private struct UnreadableFile: Error, CustomStringConvertible { var description: String }

    private let path: String

    package init(path: String) { self.path = path }

    /// Calls `body` with each run, and with a checker for the run's cluster.
    package func forEach(
        with kinds: [any ActorKindDefinition], _ body: (ActorCopy, ReplayChecker) async throws -> Void
    ) async throws {
        let content: Data
        do {
            content = try Data(contentsOf: URL(filePath: path), options: .mappedIfSafe)
        } catch {
            throw UnreadableFile(description: "cannot read \(path): \(error.localizedDescription)")
        }
        // Split only at line feeds, because a JSON string can contain other line separators.
        let lines: [Data] = content.split(separator: UInt8(ascii: "\n"), omittingEmptySubsequences: false)
        var latest: (cluster: ClusterID, checker: ReplayChecker)?
        for (number, line) in zip(1..., lines) where line.contains(where: { $0 > UInt8(ascii: " ") }) {
            guard let run = try? ActorCopy(savedRun: String(decoding: line, as: UTF8.self)) else {
                let advice: String = "create the file with `apus runs save`"
                throw UnreadableFile(description: "line \(number) of \(path) is not a saved run; \(advice)")
            }
            let cluster: ClusterID = run.clusterID
            let reusable: ReplayChecker? = latest?.cluster == cluster ? latest?.checker : nil
            let checker: ReplayChecker = try reusable ?? ReplayChecker(kinds, cluster: cluster)
            latest = (cluster, checker)
            try await body(run, checker)
        }
    }
}
