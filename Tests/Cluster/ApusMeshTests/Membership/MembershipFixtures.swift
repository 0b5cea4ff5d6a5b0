import ApusBase
import ApusClusterCore
import ApusProtocol
import ApusStorage
import Foundation
import Synchronization
import Testing

@testable import ApusMesh

enum Sample {
    static let now = Timestamp(rawValue: 1_800_000_000_000_000)
    static let profile = NodeProfile(
        meshAddress: "10.0.0.1:7430", clientAddress: "10.0.0.1:7420", zone: "a", weight: 1)

    static func profile(_ number: Int) -> NodeProfile {
        NodeProfile(meshAddress: "10.0.0.\(number):7430", clientAddress: "10.0.0.\(number):7420")
    }
}

/// An in-memory control plane that applies commands directly to `ClusterState`, without consensus.
final class FakeControlPlane: ControlPlane {
    private struct State {
        var cluster = ClusterState()
        var isUnresponsive = false
        var proposalsToDrop = 0
        /// Commands applied just before the next proposal, to simulate a concurrent proposer.
        var preemptingCommands: [Command] = []
        var proposals: [Command] = []
    }

    struct NoResponse: Error {}
    private let state = Mutex(State())

    /// Starts from the state in the bootstrap node's first snapshot.
    init(_ cluster: ClusterState) { state.withLock { $0.cluster = cluster } }

    var map: ClusterMap? { state.withLock { $0.cluster.map } }
    var proposals: [Command] { state.withLock { $0.proposals } }
    func setUnresponsive(_ isSilent: Bool = true) { state.withLock { $0.isUnresponsive = isSilent } }
    func dropProposals(_ count: Int) { state.withLock { $0.proposalsToDrop = count } }
    func preemptNextProposal(with commands: [Command]) {
        state.withLock { $0.preemptingCommands += commands }
    }

    @discardableResult
    func apply(_ commands: [Command]) -> [Outcome] { state.withLock { Self.apply(commands, &$0) } }

    private static func apply(_ commands: [Command], _ state: inout State) -> [Outcome] {
        state.cluster.apply(
            ClusterEntry(time: Sample.now, commands: commands), at: state.cluster.appliedIndex + 1
        ).outcomes
    }

    func currentMap() async -> ClusterMap? { state.withLock { $0.isUnresponsive ? nil : $0.cluster.map } }
    func timeWithoutMajority() async -> Duration? {
        state.withLock { $0.isUnresponsive ? .seconds(12) : nil }
    }

    func leader() async -> NodeID? { NodeID(rawValue: 1) }

    func propose(_ commands: [Command]) async throws -> [Outcome] {
        try state.withLock { state in
            guard !state.isUnresponsive else { throw NoResponse() }
            guard state.proposalsToDrop == 0 else {
                state.proposalsToDrop -= 1
                throw NoResponse()
            }
            let ahead = state.preemptingCommands
            state.preemptingCommands = []
            if !ahead.isEmpty { _ = Self.apply(ahead, &state) }
            state.proposals += commands
            return Self.apply(commands, &state)
        }
    }

    /// Registers and confirms a new incarnation, as node startup does.
    @discardableResult
    func start(_ node: NodeID) throws -> NodeIncarnation {
        guard let known = map?[node], let constants = map?.constants else { throw NoResponse() }
        let registration = Registration(
            cluster: constants.cluster, node: node, store: known.store,
            lastIncarnation: known.disk.persistedIncarnation, profile: known.profile,
            formats: constants.formats)
        guard case .registered(let instance) = apply([.register(registration)]).first else {
            throw NoResponse()
        }
        _ = apply([.confirm(instance)])
        return instance
    }
}

/// Delivers join requests to a member, optionally corrupting or dropping requests and responses.
final class FakeNetwork: SeedCaller {
    struct MessageLost: Error, CustomStringConvertible {
        var description: String { "nothing listens there" }
    }

    enum DeliveryMode: Sendable {
        case reliable
        case requestLost
        case answerLost
        case changing(request: @Sendable (inout [UInt8]) -> Void, answer: @Sendable (inout [UInt8]) -> Void)
    }

    private let members: Mutex<[String: ClusterAdministrator]> = Mutex([:])
    private let deliveryMode = Mutex(DeliveryMode.reliable)

    func set(_ deliveryMode: DeliveryMode) { self.deliveryMode.withLock { $0 = deliveryMode } }
    func add(_ member: ClusterAdministrator, at seed: String) { members.withLock { $0[seed] = member } }

    func post(_ body: [UInt8], to path: String, at seed: String) async throws -> SeedReply {
        let (deliveryMode, member) = (deliveryMode.withLock { $0 }, members.withLock { $0[seed] })
        guard let member, path == "/cluster/admit" else { throw MessageLost() }
        if case .requestLost = deliveryMode { throw MessageLost() }
        var body = body
        if case .changing(let request, _) = deliveryMode { try Self.modifyAdmission(&body, request) }
        do throws(ActorError) {
            var reply = try await member.perform(.admit, Payload(body)).bytes
            if case .answerLost = deliveryMode { throw ActorError("lost", "") }
            if case .changing(_, let answer) = deliveryMode { try? Self.modifyAdmission(&reply, answer) }
            return SeedReply(status: 200, body: reply)
        } catch {
            if error.code == "lost" { throw MessageLost() }
            let json = try JSONEncoder().encode(["error": error])
            return SeedReply(status: error.httpStatus, body: Array(json))
        }
    }

    private static func modifyAdmission(_ body: inout [UInt8], _ change: (inout [UInt8]) -> Void) throws {
        let document = try JSONDecoder().decode(ClusterRequest.Admission.self, from: Data(body))
        var bytes = Array(Data(base64Encoded: document.data) ?? Data())
        change(&bytes)
        let changed = ClusterRequest.Admission(data: Data(bytes).base64EncodedString())
        body = Array(try JSONEncoder().encode(changed))
    }
}

/// A bootstrapped cluster with one running node, and helpers that create joining nodes.
struct BootstrappedCluster {
    let scratch: TempDirectory
    let network = FakeNetwork()
    let control: FakeControlPlane
    let firstMember: ClusterAdministrator
    let clock = MembershipTestClock()

    init(
        _ founding: BootstrapOptions = BootstrapOptions(
            partitionCount: 4, settings: ClusterSettings(replicationFactor: 2)), isRunning: Bool = true
    ) throws {
        scratch = TempDirectory()
        let directory = try MemberDirectory.open(scratch.subpath("n1"))
        firstMember = ClusterAdministrator(
            directory: directory, profile: Sample.profile(1), caller: network, clock: clock.read)
        let membership = try firstMember.bootstrap(founding)
        control = FakeControlPlane(try Self.state(of: membership, in: directory))
        try control.start(NodeID(rawValue: 1))
        if isRunning { firstMember.attach(control) }
        network.add(firstMember, at: "10.0.0.1:7420")
    }

    /// Returns the cluster state in the first voter's initial snapshot.
    static func state(
        of membership: Membership, in directory: MemberDirectory
    ) throws -> ClusterState {
        let opened = try ConsensusStore.open(
            directory: directory.consensusDirectory, replica: membership.replica)
        return try ClusterState.decode(opened.state.snapshot.state)
    }

    func joiningNode(_ number: Int, mapTimeout: Duration = .zero) throws -> ClusterAdministrator {
        ClusterAdministrator(
            directory: try MemberDirectory.open(scratch.subpath("n\(number)")),
            profile: Sample.profile(number), caller: network, mapTimeout: mapTimeout, clock: clock.read)
    }

    func token(uses: Int = 1, seconds: Int = 3600) async throws -> JoinToken {
        let body = try ClusterAdministrator.json(
            ClusterRequest.CreateToken { ($0.validSeconds, $0.uses) = (seconds, uses) })
        let document: TokensDocument.Token = try ClusterAdministrator.decode(
            try await firstMember.perform(.createToken, body))
        return try JoinToken(text: document.token ?? "")
    }
}

/// A clock that is frozen until the test advances it.
final class MembershipTestClock: Sendable {
    private let now = Mutex(Sample.now)
    @Sendable func read() -> Timestamp { now.withLock { $0 } }
    func move(by duration: Duration) { now.withLock { $0 = $0 + duration } }
}

/// Expects `body` to throw an error whose message contains `part`.
func expectError(
    _ part: String, _ body: () throws -> Void, location: SourceLocation = #_sourceLocation
) {
    do {
        try body()
        Issue.record("nothing was refused", sourceLocation: location)
    } catch {
        let text = (error as? ActorError)?.message ?? "\(error)"
        #expect(text.contains(part), sourceLocation: location)
    }
}

func expectError(
    _ part: String, _ body: () async throws -> Void, location: SourceLocation = #_sourceLocation
) async {
    do {
        try await body()
        Issue.record("nothing was refused", sourceLocation: location)
    } catch {
        let text = (error as? ActorError)?.message ?? "\(error)"
        #expect(text.contains(part), sourceLocation: location)
    }
}

extension FakeControlPlane {
    func routes(after version: UInt64?, within limit: Duration) async -> RoutingMap? { nil }

    func isBootstrapping() async -> Bool { false }

    func views() async -> [NodeID: MemberView] { [:] }

    func health() async -> UInt8 { 0 }

    func formatUpgrade() async -> FormatUpgrade? { nil }

    func requestFormatUpgrade() async {}
}
