import ApusBase
import ApusProtocol
import ApusRuntime
import Testing

@testable import Apus
@testable import ApusTesting

extension TestNode {
    /// Returns the deploy check's findings for one actor.
    func check(_ path: String, with registry: some Registry) async throws -> [DeployFinding] {
        try await check([path], with: registry)[0]
    }

    /// Returns the deploy check's findings for each actor.
    func check(_ paths: [String], with registry: some Registry) async throws -> [[DeployFinding]] {
        var found: [[DeployFinding]] = []
        var shared: ReplayChecker?
        for path in paths {
            let request = ActorRequest(
                target: try #require(ActorAddress(path: path)), operation: .read(ReadSavedRun()))
            guard case .document(let line) = try await restartableHost.instance.host.perform(request) else {
                throw ActorError.internalError
            }
            let run = try ActorCopy(savedRun: line.text)
            let checker =
                try shared ?? ReplayChecker(RegistryReader.kinds(of: registry), cluster: run.clusterID)
            shared = checker
            found.append(try await checker.findings(of: run))
        }
        return found
    }
}
