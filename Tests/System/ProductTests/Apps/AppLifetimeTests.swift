import Apus
import ApusBase
import ApusClient
import ApusProtocol
import NIOHTTP1
import Synchronization
import TestSupport
import Testing

/// The permission service and the identity provider.
private final class Directory: Sendable {
    struct Outage: Error {}
    enum Membership { case member, removed, unavailable }

    let membership: Mutex<Membership> = Mutex(.member)
    /// The lifetime of new tokens, or nil while the provider is down.
    let tokenSeconds: Mutex<Int?> = Mutex(3_600)
}

private protocol FundState: DurableState { mutating func addEuro() }

private struct EuroState: FundState {
    var euros: Int = 0
    mutating func addEuro() { euros += 1 }
}

private struct CentState: FundState {
    static let stateMigrations: [StateMigration] = [
        StateMigration(from: EuroState.self) { CentState(cents: $0.euros * 100) }
    ]
    var cents: Int = 0
    mutating func addEuro() { cents += 100 }
}

private let deposits: DurableStream<Int> = DurableStream("deposits")

private struct Fund<State: FundState>: DurableActor {
    struct Actions: Declarations {
        let deposit: Action<Int, NoOutput> = Action { turn, number in
            turn.state.addEuro()
            turn.append(number, to: deposits)
        }
        let remove: Action<String, NoOutput> = Action { turn, user in turn.disconnect(.user(user)) }
    }

    let directory: Directory

    func authorize(_ caller: Caller, _ request: AccessRequest) async throws -> Bool {
        let membership = directory.membership.withLock { $0 }
        // Give later changes a chance to overtake the decision.
        try await Task.sleep(for: .milliseconds(50))
        if membership == .unavailable { throw Directory.Outage() }
        return membership == .member
    }
}

private struct FundServer<State: FundState>: Registry { var fund: Fund<State> = Fund(directory: Directory()) }

/// The app's declarations, which can read both releases.
private struct FundApp: Registry {
    struct Balance: Codable, Hashable {
        var euros: Int?
        var cents: Int?
    }
    struct Fund: DurableActor { typealias State = RemoteState<Balance> }
    let fund: Fund = Fund()
}

@MainActor private final class FundViews {
    private let state: LiveState<FundApp.Fund> = LiveState()
    private let run: LiveRun<FundApp.Fund> = LiveRun()
    private let stream: LiveStream<Int> = LiveStream()

    private var errors: [(any Error)?] { [state.error, run.error, stream.error] }
    var currentCount: Int { [state.isCurrent, run.isCurrent, stream.isCurrent].count { $0 } }
    var areRefused: Bool { errors.allSatisfy { ($0 as? ActorError)?.is(.forbidden) == true } }
    var summary: String { "\(currentCount) current, \(state.state as Any), \(stream.values), \(errors)" }

    /// The tasks end with a refusal, or when the client closes.
    func follow(_ fund: ActorReference<FundApp.Fund>) {
        Task { await state.follow(fund) }
        Task { await run.follow(fund) }
        Task { await stream.follow(deposits, of: fund) }
    }

    func show(_ count: Int, inCents: Bool) -> Bool {
        let balance = inCents ? FundApp.Balance(cents: count * 100) : FundApp.Balance(euros: count)
        return state.state?.wrappedValue == balance && stream.values == Array(1...count)
    }
}

private final class AppScenario {
    enum Event: CaseIterable {
        case expiredTokens, providerOutage, permissionOutage, disconnection, removal, failover, outage, deploy
    }

    let client: Client<FundApp>
    private let world: World
    private let directory: Directory
    private let views: FundViews
    private var depositCount: Int = 0
    private var isMigrated: Bool = false
    private var deployment: Deployment { world.deployment }

    init(_ deployment: Deployment) async throws {
        let directory = Directory()
        deployment.registry = FundServer(fund: Fund<EuroState>(directory: directory))
        try await deployment.bootstrap()
        var configuration = ClientConfiguration()
        configuration.backoffMax = .milliseconds(500)
        configuration.accessTokenProvider = {
            guard let seconds = directory.tokenSeconds.withLock({ $0 }) else { throw Directory.Outage() }
            return try Users.token(for: 1, seconds: seconds)
        }
        let urls = deployment.ports.map { "http://127.0.0.1:\($0)" }
        client = try Client(FundApp.self, nodes: urls, configuration: configuration)
        self.directory = directory
        world = World(deployment, isReference: false)
        views = await FundViews()
    }

    func run(seed: UInt64) async throws {
        var random = SplitMix64(seed: seed)
        try await deposit()
        await views.follow(client.fund("f"))
        try await awaitCurrent("the start")
        for event in Event.allCases.shuffled(using: &random) {
            try await perform(event, nodes: deployment.nodes.shuffled(using: &random))
            try await awaitCurrent("\(event)")
            try await deposit()
            try await awaitCurrent("the deposit after \(event)")
        }
    }

    private func perform(_ event: Event, nodes: [Int]) async throws {
        switch event {
        case .expiredTokens: try await expireToken(nextSeconds: -100)
        case .providerOutage: try await expireToken(nextSeconds: nil)
        case .permissionOutage:
            directory.membership.withLock { $0 = .unavailable }
            client.connection.refresh()
            try await missDeposit()
            directory.membership.withLock { $0 = .member }
        case .disconnection:
            directory.membership.withLock { $0 = .removed }
            try await call("remove", #""user-1""#)
            try await deposit()
            try await readmit()
        case .removal:
            directory.membership.withLock { $0 = .removed }
            client.connection.refresh()
            try await missDeposit()
            try await readmit()
        case .failover:
            // One of the nodes owns the actor.
            for node in nodes {
                await deployment.crash([node])
                try await deposit()
                try await awaitCurrent("a crash")
                try await restart([node])
            }
        case .outage:
            await deployment.crash(nodes)
            try await wait(for: "stale views") { $0.currentCount == 0 }
            try await restart(nodes)
        case .deploy:
            deployment.registry = FundServer(fund: Fund<CentState>(directory: directory))
            isMigrated = true
            for node in nodes {
                try await deployment.stop(node)
                try await restart([node])
            }
        }
    }

    private func expireToken(nextSeconds: Int?) async throws {
        // Reconnect, so that every socket has a short-lived token.
        client.connection.suspend()
        try await wait(for: "the suspension") { $0.currentCount == 0 }
        directory.tokenSeconds.withLock { $0 = 3 }
        client.connection.resume()
        try await awaitCurrent("a short-lived token")
        directory.tokenSeconds.withLock { $0 = nextSeconds }
        try await waitUntil("the token's expiry") { client.connection.status != .connected }
        try await missDeposit()
        directory.tokenSeconds.withLock { $0 = 3_600 }
    }

    private func missDeposit() async throws {
        try await wait(for: "stale views") { $0.currentCount == 0 }
        try await deposit()
        #expect(await views.currentCount == 0)
    }

    private func readmit() async throws {
        try await wait(for: "the refusal") { $0.areRefused && $0.currentCount == 0 }
        #expect(await views.show(depositCount - 1, inCents: isMigrated))
        directory.membership.withLock { $0 = .member }
        await views.follow(client.fund("f"))
    }

    private func restart(_ nodes: [Int]) async throws {
        try await deployment.start(nodes)
        try await deployment.awaitReplicas()
    }

    private func deposit() async throws {
        depositCount += 1
        try await call("deposit", "\(depositCount)")
    }

    private func call(_ action: String, _ input: String) async throws {
        let response = try await world.send(.POST, "/v2/actors/fund/f/actions/" + action, input)
        try verify(response.isSuccess, "an operator's call succeeds", "\(response)")
    }

    private func awaitCurrent(_ cause: String) async throws {
        try await wait(for: "current views after \(cause)") { [depositCount, isMigrated] in
            $0.currentCount == 3 && $0.show(depositCount, inCents: isMigrated)
        }
    }

    private func wait(for goal: String, _ condition: @MainActor (FundViews) -> Bool) async throws {
        let isMet = await eventually(within: .seconds(60), every: .milliseconds(20)) {
            await condition(views)
        }
        if !isMet { throw Violation(goal, await views.summary) }
    }
}

@Suite("An app that runs for a long time", .timeLimit(.minutes(10)))
struct AppLifetimeTests {
    @Test("A231, A232: each view becomes current, or says that it is not", arguments: [1, 2] as [UInt64])
    func viewsAreHonest(seed: UInt64) async throws {
        let deployment = try Deployment(nodes: 3, idleTimeout: .seconds(600))
        var scenario: AppScenario?
        do {
            scenario = try await AppScenario(deployment)
            try await scenario?.run(seed: seed)
        } catch { Issue.record(error) }
        await scenario?.client.close()
        await deployment.remove()
    }
}
