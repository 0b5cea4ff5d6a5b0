import ApusBase
import ApusClusterCore
import ApusProtocol

/// Admits new nodes and manages join tokens. This requires the private key of the cluster's certificate
/// authority. Every voter holds that key.
struct Admission: Sendable {
    let directory: MemberDirectory
    let control: any ControlPlane

    /// Handles a join request: counts the token use, obtains a node ID from the control plane, and issues a
    /// certificate for that ID.
    ///
    /// A replayed request gets the same ID, with a certificate for a key that only the original sender holds.
    /// Once the node has started, the control plane rejects replays (R15).
    func admit(_ bytes: [UInt8], at now: Timestamp) async throws(ActorError) -> [UInt8] {
        guard let authority = directory.authority else { throw await noAuthorityError }
        let (request, details, memberKey) = try verifyRequest(bytes)
        guard let map = await control.currentMap() else { throw .noMap }
        guard details.formats.canRead(map.constants.formats) else {
            throw .notAdmitted("\(CommandRejection.oldProgram)")
        }
        if let share = details.share, !map.needs(share) { throw Self.unneededShareError(share, in: map) }
        // Record the token use before assigning a node ID. A failed join may then waste a use, but the
        // token's use limit is never exceeded.
        try changeTokens { table in
            _ = try table.use(request.tokenID, by: details.store, at: now)
        }
        let node = try await assignNodeID(details, map)
        let certificate: Certificate
        do throws(CertificateError) {
            certificate = try authority.issue(to: node, for: request.request, at: now)
        } catch { throw .notAdmitted("\(error)") }
        let peers = map.peers
        let answer = JoinResponse(
            certificate, from: authority.certificate, to: request,
            details: AdmissionDetails(
                constants: map.constants, peers: peers.isEmpty ? directory.membership?.peers ?? [] : peers
            ).encoded(), memberKey: memberKey)
        return answer.encoded
    }

    /// Decodes a join request and verifies that its sender knows the token.
    private func verifyRequest(
        _ bytes: [UInt8]
    ) throws(ActorError) -> (JoinRequest, JoinDetails, memberKey: [UInt8]) {
        let request: JoinRequest
        do throws(WireError) { request = try JoinRequest(decoding: bytes) } catch {
            throw .notAdmitted(Self.errorMessage(error))
        }
        let memberKey: [UInt8]
        do throws(JoinTokenTable.Rejection) {
            memberKey = try directory.tokens.memberKey(of: request.tokenID)
        } catch { throw .notAdmitted("\(error)") }
        do throws(CertificateError) { try request.verify(memberKey: memberKey) } catch {
            throw .notAdmitted("\(error)")
        }
        do throws(WireError) {
            return (request, try JoinDetails.decode(request.details), memberKey)
        } catch { throw .notAdmitted(Self.errorMessage(error)) }
    }

    private static func unneededShareError(_ share: RestoreShare, in map: ClusterMap) -> ActorError {
        guard let holders = map.shareHolders else {
            let isDataMissing: Bool = map.bootstrap != nil || map.partitions.contains(where: map.isOffline)
            let remedy: String =
                isDataMissing
                ? "if that share's disk was lost before it was replicated, \(ClusterMap.lostDiskAdvice)"
                : "run `apus cluster init` on a node that has a share, or join with an empty data directory"
            return .notAdmitted("the node has \(share), but the cluster waits for no share; \(remedy)")
        }
        let cause: String =
            holders.includes(share)
            ? "a member already holds it"
            : "the cluster waits for the shares of the plan \(holders.planName)"
        return .notAdmitted(
            """
            the node has \(share), but \(cause); stop the node, and restore one of the shares that `apus \
            cluster show` lists as missing, with the plan file of the first node
            """)
    }

    private static func errorMessage(_ error: WireError) -> String {
        guard case .version(_, let found, let newest) = error else {
            return "cannot decode the join request (\(error)); run the same release as the cluster"
        }
        return found > newest
            ? """
            the joining node runs a newer release than this member; run the cluster's release, or \
            upgrade the cluster first
            """
            : "\(CommandRejection.oldProgram)"
    }

    private func assignNodeID(
        _ details: JoinDetails, _ map: ClusterMap
    ) async throws(ActorError) -> NodeID {
        let registration = Registration(
            cluster: map.constants.cluster, node: nil, store: details.store,
            lastIncarnation: Incarnation(rawValue: 0), profile: details.profile, formats: details.formats)
        var commands: [Command] = [.register(registration)]
        if map.shareHolders != nil {
            if map.formatVersion.supports(.mappedFirstEra), details.firstEra > map.firstEra {
                commands.append(.raiseFirstEra(details.firstEra))
            }
            // An earlier attempt of a node without a share may have had one.
            commands.append(.holdShare(details.share, details.store))
        }
        let outcomes: [Outcome] = try await control.proposeWithRetries(commands)
        switch outcomes.first {
        case .registered(let instance):
            if let share = details.share, outcomes.last != .accepted {
                throw Self.unneededShareError(share, in: map)
            }
            return instance.node
        case .refused(.full):
            throw .notAdmitted(
                "the cluster has reached the limit of \(ClusterMap.nodesMax) nodes; remove a node first")
        case .refused(let refusal): throw .notAdmitted("\(refusal)")
        case .accepted, nil: throw .unknownOutcome
        }
    }

    // MARK: Tokens

    func createToken(
        validFor: Duration, uses: Int, at now: Timestamp
    ) async throws(ActorError) -> (JoinToken, JoinTokenTable.Entry) {
        guard let authority = directory.authority else { throw await noAuthorityError }
        let token: JoinToken
        do throws(CertificateError) { token = try JoinToken(for: authority.certificate) } catch {
            throw .clusterInternal("\(error)")
        }
        let entry = JoinTokenTable.Entry(
            id: token.id, memberKey: token.memberKey, expiresAt: now + validFor, usesMax: uses)
        try changeTokens { try $0.add(entry, at: now) }
        return (token, entry)
    }

    func revoke(_ id: [UInt8]) async throws(ActorError) -> Bool {
        guard directory.authority != nil else { throw await noAuthorityError }
        return try changeTokens { $0.revoke(id) }
    }

    func changeTokens<Value: Sendable>(
        _ change: (inout JoinTokenTable) throws -> Value
    ) throws(ActorError) -> Value {
        do { return try directory.changeTokens(change) } catch let refusal as JoinTokenTable.Rejection {
            throw .notAdmitted("\(refusal)")
        } catch { throw .clusterInternal("\(error)") }
    }

    var noAuthorityError: ActorError {
        get async {
            let (map, me) = (await control.currentMap(), directory.membership?.record.node)
            let voters = map?.voters
            let holder = map?.nodes.first {
                $0.isUp && $0.id != me && ($0.id.rawValue == 1 || voters?.includes($0.id) == true)
            }
            let advice = holder.map {
                "the key is on node \($0.id.rawValue) at \($0.profile.clientAddress): "
                    + "send the command to that node"
            }
            let needsFirstNode: Bool = map?.shareHolders != nil && voters?.voters.count == 1
            let fallback: String = needsFirstNode ? "; \(ClusterMap.lostFirstNodeAdvice)" : ""
            return ActorError(
                .notFounder,
                "this node needs the authority key to admit nodes; "
                    + (advice ?? "start a node that has it, or add a saved key (docs/operating/backup.md)")
                    + fallback)
        }
    }
}
