import ApusBase
import ApusClusterCore
import ApusProtocol
import ApusStorage
import Foundation
import Synchronization

/// Handles the operator requests under `/cluster`, both before and after the node becomes a member. It is
/// thread-safe.
///
/// A node that starts with `--mesh` creates an administrator, serves it through the gateway, and awaits
/// `membership()`. The node then starts its `ClusterMember` and passes the control plane to `attach`.
package final class ClusterAdministrator: ClusterAdministration {
    /// The advice for a node whose directory `awaitsAdoption`.
    package static let adoptionAdvice: String = """
        this node has the data of a single node; run `apus cluster init` to make it the first member of a \
        cluster, or restart it without --mesh
        """

    /// Returns the error for requests to a node that is not a member. Its advice depends on the node's data,
    /// because a single node's data and a whole backup cannot join a cluster.
    package static func notMemberError(for directory: MemberDirectory) -> ActorError {
        if directory.awaitsAdoption { return ActorError(.notMember, adoptionAdvice) }
        // `cluster init` and `cluster show` report an unreadable restore.
        guard let restored = try? directory.restoredOrigin(), restored.share == nil else { return .notMember }
        return ActorError(
            .notMember,
            """
            this node has a restored backup; run `apus cluster init` to make it the first member of a \
            cluster, and then join the other nodes
            """)
    }

    package let directory: MemberDirectory
    let caller: any SeedCaller
    private let clock: @Sendable () -> Timestamp
    private let mapTimeout: Duration
    private let instance: String = UUID().uuidString
    var now: Timestamp { clock() }
    /// A warning that this member's certificate expires soon, or nil.
    package var certificateWarning: String? { directory.membership?.credentials.expiryWarning(at: now) }
    private let state: Mutex<State>

    private struct State {
        var profile: NodeProfile
        var control: (any ControlPlane)?
        var waiters: [UInt64: CheckedContinuation<Membership?, Never>] = [:]
        var lastWaiterID: UInt64 = 0
    }

    /// Creates an administrator. `mapTimeout` limits how long a bootstrap or join request waits for the
    /// node's first partition map, and after the last join for the bootstrap, so that the next command works.
    package init(
        directory: MemberDirectory, profile: NodeProfile, caller: some SeedCaller,
        mapTimeout: Duration = .seconds(5), clock: @escaping @Sendable () -> Timestamp
    ) {
        self.mapTimeout = mapTimeout
        self.directory = directory
        state = Mutex(State(profile: profile))
        self.caller = caller
        self.clock = clock
    }

    /// The profile that the node advertises when it bootstraps, joins or registers.
    package var profile: NodeProfile { state.withLock { $0.profile } }

    /// Updates the advertised client address after the system has chosen the port.
    package func advertise(clientAddress: String) {
        state.withLock { $0.profile.clientAddress = clientAddress }
    }

    /// Waits until the node is a member. Returns nil if the task is cancelled first.
    package func membership() async -> Membership? {
        let number = state.withLock { state in
            state.lastWaiterID += 1
            return state.lastWaiterID
        }
        return await withTaskCancellationHandler {
            await withCheckedContinuation { continuation in
                let now: Membership?? = state.withLock { state in
                    if Task.isCancelled { return .some(nil) }
                    if let membership = directory.membership { return membership }
                    state.waiters[number] = continuation
                    return nil
                }
                if let now { continuation.resume(returning: now) }
            }
        } onCancel: {
            state.withLock { $0.waiters.removeValue(forKey: number) }?.resume(returning: nil)
        }
    }

    private func resumeWaiters(_ membership: Membership) {
        let waiters = state.withLock { state in
            defer { state.waiters = [:] }
            return state.waiters.keys.sorted().compactMap { state.waiters[$0] }
        }
        for waiter in waiters { waiter.resume(returning: membership) }
    }

    /// Enables the commands that need the control plane.
    package func attach(_ control: any ControlPlane) { state.withLock { $0.control = control } }

    /// Bootstraps a new cluster with this node as its first member.
    package func bootstrap(_ founding: BootstrapOptions) throws(MembershipError) -> Membership {
        let membership = try directory.bootstrap(founding, profile: profile, at: clock())
        resumeWaiters(membership)
        return membership
    }

    /// Joins the cluster of the member at `seed`.
    package func join(_ seed: String, with token: JoinToken) async throws(MembershipError) -> Membership {
        let membership = try await directory.join(with: token, at: seed, profile: profile, over: caller)
        resumeWaiters(membership)
        return membership
    }

    // MARK: ClusterAdministration

    package func perform(
        _ operation: ClusterOperation, _ body: Payload
    ) async throws(ActorError) -> Payload {
        switch operation {
        case .describe: return try Self.json(await describe())
        case .initialize:
            let request: ClusterRequest.Initialize = try Self.decode(body)
            try await initialize(request)
            await waitForFirstMap()
            var document: ClusterDocument = await describe()
            if let warning = document.warning(aboutRequestedPartitions: request.partitions) {
                document.message = [warning, document.message].compactMap { $0 }.joined(separator: "; ")
            }
            return try Self.json(document)
        case .join:
            try await join(try Self.decode(body))
            await waitForFirstMap()
            return try Self.json(await describe())
        default: break
        }
        guard let membership = directory.membership else { throw Self.notMemberError(for: directory) }
        guard let control = state.withLock({ $0.control }) else { throw .noMap }
        return try await perform(operation, body, control, at: membership.record.node)
    }

    private func perform(
        _ operation: ClusterOperation, _ body: Payload, _ control: any ControlPlane, at me: NodeID
    ) async throws(ActorError) -> Payload {
        let commands = MapCommands(control: control, localNode: me)
        let admission = Admission(directory: directory, control: control)
        switch operation {
        case .map(let after, let waitMillis):
            let limit = Duration.milliseconds(Int64(min(waitMillis, ClientWire.mapWaitMillisMax)))
            guard let map = await control.routes(after: after, within: limit) else { throw .noMap }
            return map.encoded()
        case .nodes: return try Self.json(try await commands.nodes())
        case .partitions: return try Self.json(try await commands.partitions())
        case .down: return try Self.json(try await commands.declareDown(try Self.decode(body)))
        case .promote: return try Self.json(try await commands.promote(try Self.decode(body)))
        case .move: return try Self.json(try await commands.move(try Self.decode(body)))
        case .drain: return try Self.json(try await commands.drain(try Self.decode(body)))
        case .leave: return try Self.json(try await commands.leave(try Self.decode(body)))
        case .settings: return try Self.json(try await commands.configure(try Self.decode(body)))
        case .upgrade: return try Self.json(try await UpgradeCommand(control: control).perform())
        case .admit: return try Self.json(try await admit(try Self.decode(body), admission))
        case .tokens: return try Self.json(try await tokens(admission))
        case .createToken: return try Self.json(try await createToken(try Self.decode(body), admission))
        case .revokeToken(let id): return try Self.json(try await revoke(id, admission))
        case .describe, .initialize, .join: throw .notMember
        }
    }

    private func waitForFirstMap() async {
        let deadline = ContinuousClock.now + mapTimeout
        while ContinuousClock.now < deadline, !Task.isCancelled {
            if let control = state.withLock({ $0.control }), let map = await control.currentMap() {
                if await !control.isBootstrapping() && map.bootstrap == nil || map.awaitsJoins { return }
            }
            try? await Task.sleep(for: .milliseconds(20))
        }
    }

    private func describeNonMember() -> ClusterDocument {
        var document = ClusterDocument(member: false, message: Self.notMemberError(for: directory).message)
        document.instance = instance
        if directory.awaitsAdoption {
            document.awaitsAdoption = true
            document.hasData = true
            return document
        }
        do throws(MembershipError) {
            let restored: StagedBackup.Origin? = try directory.restoredOrigin()
            document.hasData = restored != nil
            document.share = restored?.share.map {
                ClusterDocument.Share(plan: $0.planName, number: $0.number)
            }
        } catch {
            // The files of a restore exist, although they are unreadable.
            document.hasData = true
            document.message = "\(error)"
        }
        return document
    }

    private func describe() async -> ClusterDocument {
        guard let membership = directory.membership else { return describeNonMember() }
        var document = ClusterDocument(member: true)
        document.cluster = "\(membership.cluster)"
        document.node = membership.record.node.rawValue
        document.store = "\(membership.record.store)"
        document.founder = directory.canAdmitNodes
        document.partitions = membership.constants.ring.partitionCount
        guard let control = state.withLock({ $0.control }), let map = await control.currentMap() else {
            document.message = ActorError.noMap.message
            return document
        }
        document.leader = await control.leader()?.rawValue
        document.fillMapFields(map)
        if await control.isBootstrapping() {
            (document.bootstrapping, document.survivesNodeLoss) = (true, false)
        }
        document.message =
            map.bootstrapAdvice ?? map.missingNodesAdvice ?? map.onlyVoterWarning(at: now)
            ?? map.singleReplicaWarning
        var scores: [NodeID: UInt8] = await control.views().mapValues(\.meta.health)
        scores[membership.record.node] = await control.health()
        document.reportSlowMajority(map, scores: scores)
        if let upgrade = await control.formatUpgrade() {
            document.releases = map.nodes.map { ClusterDocument.NodeRelease($0.id, upgrade.release(of: $0)) }
            let low = upgrade.nodesLowOnDisk(in: map).map { "node \($0.rawValue)" }.joined(separator: ", ")
            if !low.isEmpty {
                document.partitionsLowOnDisk = upgrade.partitionsLowOnDisk(in: map).count
                document.message = "disk space is low on \(low); free or add space"
            }
            let reports: [NodeID: NodeReport] = upgrade.reports(in: map)
            document.reportRepairProblems(map, reports: reports)
            document.reportDifferences(reports: reports)
            document.reportDamage(map, reports: reports)
        }
        if let time = await control.timeWithoutMajority() {
            document.isOutdated = true
            (document.leader, document.nodesUp, document.partitionsAtRisk) = (nil, nil, nil)
            (document.partitionsWithoutOwner, document.partitionsOffline) = (nil, nil)
            document.survivesNodeLoss = nil
            document.brokenLinks = nil
            document.message =
                """
                this node has not reached a majority of the voters for \(time.components.seconds) s; this \
                information may be out of date
                """
        }
        return document
    }

    private func initialize(_ request: ClusterRequest.Initialize) async throws(ActorError) {
        var founding = BootstrapOptions()
        founding.partitionCount = request.partitions ?? founding.partitionCount
        founding.nodeCount = request.nodes ?? founding.nodeCount
        founding.settings = try initialSettings(for: request)
        // An adoption copies all data, so it must not occupy a thread of the cooperative pool.
        let failure: MembershipError? = await withCheckedContinuation { [founding] continuation in
            DispatchQueue(label: "apus.bootstrap").async {
                do throws(MembershipError) {
                    _ = try self.bootstrap(founding)
                    continuation.resume(returning: nil)
                } catch {
                    continuation.resume(returning: error)
                }
            }
        }
        if let failure { throw ActorError(failure) }
    }

    /// Completes the requested settings with those of a staged backup, or else with the defaults.
    private func initialSettings(for request: ClusterRequest.Initialize) throws(ActorError) -> ClusterSettings
    {
        var settings = ClusterSettings()
        // The bootstrap reports an existing membership and an unreadable backup.
        guard directory.membership == nil else { return settings }
        let restored: StagedBackup.Origin?
        do { restored = try directory.restoredOrigin() } catch { return settings }

        if let original = restored?.settings {
            settings = settings.applying(try Self.decode(Payload(original)))
        }
        // A restored cluster keeps its settings, provided that its nodes can commit writes with them.
        let neededCount: Int =
            restored?.settings == nil ? settings.replicationFactor : request.inSyncMin ?? settings.inSyncMin
        let nodeCount: Int = max(request.nodes ?? 1, restored?.share?.count ?? 1)
        if let factor = request.replicationFactor {
            settings = ClusterSettings(replicationFactor: factor, voterTarget: settings.voterTarget)
        } else if nodeCount < neededCount {
            throw .invalidCommand(
                """
                this cluster would keep \(settings.replicationFactor) replicas of each partition, but \
                expects only \(nodeCount) \(nodeCount == 1 ? "node" : "nodes"); name the other nodes with \
                --seed or count them with --nodes, or keep fewer replicas with --replication-factor \
                \(nodeCount)
                """)
        }
        return settings.applying(
            .init(replicationFactor: nil, inSyncMin: request.inSyncMin, voters: request.voters))
    }

    private func join(_ request: ClusterRequest.Join) async throws(ActorError) {
        do throws(MembershipError) {
            let token = try mappingCertificateError(JoinToken(text: request.token))
            let authorities: [Certificate] = directory.membership?.credentials.authorities ?? []
            let isRepeated: Bool = authorities.contains { $0.fingerprint == token.authorityDigest }
            if !isRepeated { _ = try await join(request.seed, with: token) }
        } catch { throw ActorError(error) }
    }

    private func admit(
        _ request: ClusterRequest.Admission, _ admission: Admission
    ) async throws(ActorError) -> ClusterRequest.Admission {
        guard let data = Data(base64Encoded: request.data) else {
            throw .invalidCommand("the join request is not base64")
        }
        let answer = try await admission.admit(Array(data), at: clock())
        return ClusterRequest.Admission(data: Data(answer).base64EncodedString())
    }
}
