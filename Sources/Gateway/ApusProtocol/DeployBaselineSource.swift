/// Implements `POST /verify`, with which a deploy check asks what the running program finds in stored data.
package protocol DeployBaselineSource: Sendable {
    /// Checks a sample without side effects, and returns the identities of its findings as a JSON array.
    func findings(in sample: Payload) async throws(ActorError) -> Payload
}
