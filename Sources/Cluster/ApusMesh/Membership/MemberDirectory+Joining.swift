import ApusBase
import ApusClusterCore
import ApusProtocol
import ApusStorage
import Foundation

/// Sends HTTP requests to a member's client port. A new node uses it because it has no certificate for the
/// mesh yet.
package protocol SeedCaller: Sendable {
    /// Posts `body` to `seed`, which has the form `HOST:PORT`.
    ///
    /// - Throws: An error if there is no response. Its description is shown to the operator.
    func post(_ body: [UInt8], to path: String, at seed: String) async throws -> SeedReply
}

/// A seed's HTTP response.
package struct SeedReply: Sendable {
    package var status: Int
    package var body: [UInt8]

    package init(status: Int, body: [UInt8]) {
        self.status = status
        self.body = body
    }
}

extension MemberDirectory {
    /// Joins the cluster through the member at `seed`.
    ///
    /// It is safe to retry after any failure. The store ID is stable across attempts, so a node that missed
    /// the response is admitted again with the same node ID.
    package func join(
        with token: JoinToken, at seed: String, profile: NodeProfile, over caller: some SeedCaller
    ) async throws(MembershipError) -> Membership {
        _ = try Self.validatedMeshAddress(profile)
        guard !awaitsAdoption else {
            throw .invalid(
                """
                \(path) contains the data of a single node, which cannot join a cluster; run `apus cluster \
                init` on this node to keep its data, or start it with an empty data directory
                """)
        }
        let restored = try restoredOrigin()
        guard restored == nil || restored?.share != nil else {
            throw .invalid(
                """
                this node has a backup to restore, which requires a new cluster; run `apus cluster init` \
                on this node, then join the other nodes
                """)
        }
        try beginAttempt()
        defer { endAttempt() }
        let store = try MemberFiles(path).beginDraft()
        let details = JoinDetails(
            store: store, profile: profile, formats: .newestSupported, share: restored?.share,
            firstEra: try restoredFirstEra())
        let key = try mappingCertificateError(PrivateKey())
        let request = try mappingCertificateError(
            JoinRequest(with: token, key: key, details: details.encoded()))
        let answer = try await Self.sendJoinRequest(seed, request, over: caller)
        let (credentials, admission) = try Self.authenticateResponse(
            answer, to: request, key: key, token: token)
        guard FormatVersions.newestSupported.canRead(admission.constants.formats) else {
            throw .refused("\(CommandRejection.oldProgram)")
        }
        // A member reveals the version only in its response, when it has already issued a node ID.
        let version: FormatVersion = admission.constants.formats.version
        guard version >= .oldestWritable else {
            throw .joinedOlderCluster(node: credentials.identity.node, version: version)
        }
        let membership = Membership(
            record: MembershipRecord(
                origin: .joined, constants: admission.constants, node: credentials.identity.node, store: store
            ),
            peers: admission.peers, credentials: credentials)
        // Start with an empty Raft state. The controller adds this node as a voter if one is needed.
        try createStores(membership.record, consensus: Raft.PersistentState())
        try mappingCertificateError(credentials.save(in: MemberFiles(path).clusterPath))
        try commitMembership(membership, nil)
        return membership
    }

    private static func sendJoinRequest(
        _ seed: String, _ request: JoinRequest, over caller: some SeedCaller
    ) async throws(MembershipError) -> JoinResponse {
        let reply: SeedReply
        do {
            let body = ClusterRequest.Admission(data: Data(request.encoded).base64EncodedString())
            let admission = ClusterAPI.admit.request(body)
            reply = try await caller.post(admission.body, to: admission.target, at: seed)
        } catch { throw .seed(seed, reason: Self.sanitizedForLog("\(error)")) }
        guard reply.status == 200 else {
            guard let failure = try? JSONDecoder().decode(ErrorResponseBody.self, from: Data(reply.body))
            else {
                throw .seed(
                    seed, reason: "it returned status \(reply.status) and does not appear to be an Apus node")
            }
            let sentence = Self.sanitizedForLog(failure.error.message)
            guard reply.status < 500, reply.status != 429 else { throw .unavailable(seed, reason: sentence) }
            throw .refused(sentence)
        }
        guard let body = try? JSONDecoder().decode(ClusterRequest.Admission.self, from: Data(reply.body)),
            let data = Data(base64Encoded: body.data)
        else { throw .seed(seed, reason: "its response is malformed") }
        do throws(WireError) { return try JoinResponse(decoding: Array(data)) } catch {
            throw .seed(seed, reason: "its response is malformed: \(error)")
        }
    }

    /// Authenticates the response, and only then decodes its details.
    private static func authenticateResponse(
        _ answer: JoinResponse, to request: JoinRequest, key: PrivateKey, token: JoinToken
    ) throws(MembershipError) -> (NodeCredentials, AdmissionDetails) {
        let credentials = try mappingCertificateError(
            answer.credentials(for: key, request: request, token: token))
        let admission: AdmissionDetails
        do throws(WireError) { admission = try AdmissionDetails.decode(answer.details) } catch {
            throw .refused("cannot decode the member's response: \(error)")
        }
        guard admission.constants.cluster == credentials.identity.cluster, !admission.peers.isEmpty else {
            throw .refused(
                "the member's response is inconsistent; join through a member that runs the same release")
        }
        return (credentials, admission)
    }

    /// Sanitizes untrusted text for logs and terminals: removes control characters and limits the length.
    private static func sanitizedForLog(_ text: String) -> String {
        String(
            text.prefix(600).map {
                $0.unicodeScalars.contains { $0.value < 0x20 || $0.value == 0x7F } ? " " : $0
            })
    }
}
