import ApusBase
import ApusProtocol
import ApusRuntime
import Testing

@testable import Apus
@testable import ApusTesting

extension TestNode {
    /// Returns the deploy check's findings for one actor.
    func check(_ path: String, with registry: some Registry) async throws -> [DeployFinding] {
        let request = ActorRequest(
            target: try #require(ActorAddress(path: path)), operation: .read(ReadSavedRun()))
        guard case .document(let line) = try await restartableHost.instance.host.perform(request) else {
            throw ActorError.internalError
        }
        let run = try SavedRun(line: line.text)
        return try await ReplayChecker(RegistryReader.kinds(of: registry), cluster: run.clusterID).findings(
            of: run)
    }
}
