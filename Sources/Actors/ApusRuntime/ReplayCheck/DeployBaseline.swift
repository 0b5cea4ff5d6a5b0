import Apus
import ApusProtocol
import Foundation
import Synchronization

/// Checks the samples of a deploy check against a node's own program, on a separate host that stores nothing.
package final class DeployBaseline: DeployBaselineSource {
    private let kinds: [any ActorKindDefinition]
    /// One check at a time bounds the threads and the memory that the node spends on it.
    private let isBusy: Atomic<Bool> = Atomic(false)

    package init(_ kinds: [any ActorKindDefinition]) { self.kinds = kinds }

    package func findings(in sample: Payload) async throws(ActorError) -> Payload {
        let wasBusy: Bool = isBusy.exchange(true, ordering: .acquiring)
        guard !wasBusy else {
            throw ActorError(.nodeUnavailable, "another deploy check is running; try again")
        }
        defer { isBusy.store(false, ordering: .releasing) }
        do {
            let sample = try JSONDecoder().decode(DeploySample.self, from: Data(sample.bytes))
            let identities: [String] = sample.isHalted ? [] : try await sample.identities(in: kinds)
            return Payload(encoding: identities)
        } catch {
            throw .validation("the body is not a sample that this release can read", field: "body")
        }
    }
}
