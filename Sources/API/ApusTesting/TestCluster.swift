import Apus
import ApusBase
import ApusClient
import ApusExecutor
import ApusGateway
import ApusRuntime
import Foundation
import Logging

/// Several in-memory nodes in one process, for testing failovers in virtual time.
///
/// ```swift
/// @Test(arguments: 1...20) func orders(seed: UInt64) async throws {
///     let cluster = try await TestCluster(Shop(), seed: seed)
///     try await cluster.client.order("o-1").create()
///     cluster.kill(cluster.owner(of: cluster.client.order("o-1")))
///     try await cluster.settle()
///     …
/// }
/// ```
public final class TestCluster<R: Registry>: Sendable {
    /// A client that is connected to the cluster.
    public let client: Client<R>
    let hosts: SharedHosts
    let access: UserAccess
    let lifetime: NodeLifetime
    private let idleWaiter: IdleWaiter

    /// Starts a cluster.
    /// - Parameters:
    ///   - registry: The actors, with any fake dependencies.
    ///   - nodes: The number of nodes, from 2 to 16.
    ///   - seed: Determines the placement of actors and the outcome of failovers.
    ///   - start: The initial virtual time.
    ///   - timeout: The real time that `settle`, `advance` and `awaitRun` wait without any progress.
    ///   - logger: The logger. The default logs only errors.
    public init(
        _ registry: R, nodes: Int = 3, seed: UInt64 = 0,
        startingAt start: Date = Date(timeIntervalSince1970: 1_800_000_000),
        timeout: Duration = .seconds(10), logger: Logger? = nil
    ) async throws {
        let logger = Logger.forTests(logger)
        let clock = ManualClock(startingAt: start)
        let kinds: [any ActorKindDefinition] = try RegistryReader.kinds(of: registry, reportingTo: logger)
        let hosts = SharedHosts(
            kinds, count: min(max(2, nodes), 16), seed: seed, clock: clock, logger: logger)
        self.hosts = hosts
        access = UserAccess(kinds, logger: logger)
        lifetime = NodeLifetime { hosts.shutDown() }
        idleWaiter = IdleWaiter(
            clock: clock, timeout: timeout, delayedAttemptCount: { 0 },
            currentActivity: { await hosts.activity() })
        let gateway = try await ClientGateway.start(
            service: hosts, host: "127.0.0.1", port: 0, logger: logger)
        client = try Client(R.self, node: "http://127.0.0.1:\(gateway.port)", logger: logger)
        let monitor = BlockedCallMonitor(hosts: hosts, idleWaiter: idleWaiter, logger: logger).start()
        lifetime.add { [client] in
            monitor.cancel()
            await client.close()
            await gateway.stop(within: .zero)
        }
    }

    /// Stops the nodes immediately. If you do not call this method, they stop when the cluster is
    /// deallocated.
    public func stop() async { await lifetime.runCleanups() }

    /// The current virtual time.
    public var now: Date { Date(hosts.clock.reading().wall) }

    /// Advances virtual time. Fires timers in order, and waits for the cluster to become idle after each.
    /// - Throws: ``NodeIsBusy`` if work makes no progress for the timeout, or never ends.
    public func advance(by duration: Duration) async throws {
        try await idleWaiter.advance(by: duration, due: { nil }, move: { hosts.clock.advance(to: $0) })
    }

    /// Waits until every run has ended or is waiting for a timer, a message or an operator.
    /// - Throws: ``NodeIsBusy`` if work makes no progress for the timeout, or never ends.
    public func settle() async throws { _ = try await idleWaiter.wait() }

    /// Returns the zero-based index of the node that owns an actor.
    public func owner<Definition: DurableActor>(of actor: ActorReference<Definition>) -> Int {
        hosts.owner(of: actor.address)
    }

    /// Simulates a crash of a node, and moves its actors to the other nodes. Does nothing if it is the last
    /// running node.
    public func kill(_ node: Int) { hosts.kill(node) }

    /// Restarts a killed node, which takes over a share of the actors.
    public func start(_ node: Int) { hosts.start(node) }
}
