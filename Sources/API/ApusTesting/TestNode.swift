import Apus
import ApusBase
import ApusClient
import ApusExecutor
import ApusGateway
import ApusProtocol
import ApusRuntime
import Foundation
import Logging
import Synchronization

/// An in-memory node whose time is frozen until the test advances it.
///
/// ```swift
/// @Test func campaign() async throws {
///     let mail = FakeMail()
///     let node = try await TestNode(Shop(mail: mail))
///     try await node.client.drip("a").create()
///     try await node.advance(by: .days(10))
///     #expect(mail.sent == ["welcome", "tips", "offer"])
/// }
/// ```
///
/// Timers, retries, schedules and hibernation use virtual time. The closures of steps run in real time.
public final class TestNode<R: Registry>: Sendable {
    /// A client that is connected to the node.
    public let client: Client<R>
    let restartableHost: RestartableHost
    private var faults: StepFaults { restartableHost.faults }
    let lifetime: NodeLifetime
    private let registry: R
    private let logger: Logger
    private let gateway: ClientGateway
    private let timeout: Duration

    /// Starts a node.
    /// - Parameters:
    ///   - registry: The actors, with any fake dependencies.
    ///   - start: The initial virtual time.
    ///   - timeout: The real time that `settle`, `advance` and `awaitRun` wait without any progress.
    ///   - logger: The logger. The default logs only errors.
    public convenience init(
        _ registry: R, startingAt start: Date = Date(timeIntervalSince1970: 1_800_000_000),
        timeout: Duration = .seconds(10), logger: Logger? = nil
    ) async throws {
        let logger = Logger.forTests(logger)
        let kinds = try RegistryReader.kinds(of: registry, reportingTo: logger)
        let webhooks = try WebhookRoute.all(of: kinds, logger: logger)
        let host = RestartableHost(
            kinds, clock: ManualClock(startingAt: start), settings: .forTests, logger: logger,
            faults: StepFaults())
        let lifetime = NodeLifetime { host.shutDown() }
        try await self.init(registry, host, webhooks, timeout: timeout, logger: logger, lifetime: lifetime)
        let monitor = BlockedCallMonitor(hosts: host, idleWaiter: idleWaiter, logger: logger).start()
        lifetime.add { monitor.cancel() }
    }

    private init(
        _ registry: R, _ host: RestartableHost, _ webhooks: [WebhookRoute], timeout: Duration, logger: Logger,
        lifetime: NodeLifetime
    ) async throws {
        host.webhooks.withLock { $0 = webhooks }
        self.registry = registry
        restartableHost = host
        self.timeout = timeout
        self.logger = logger
        self.lifetime = lifetime
        var configuration = GatewayConfiguration()
        configuration.webhooks = { host.webhooks.withLock { $0 } }
        gateway = try await ClientGateway.start(
            service: restartableHost, host: "127.0.0.1", port: 0, configuration: configuration, logger: logger
        )
        client = try Client(R.self, node: "http://127.0.0.1:\(gateway.port)", logger: logger)
        lifetime.add { [client, gateway] in
            await client.close()
            await gateway.stop(within: .zero)
        }
    }

    /// The node's base URL, for tests that send HTTP requests.
    public var url: String { "http://127.0.0.1:\(gateway.port)" }

    /// Stops the node immediately. If you do not call this method, the node stops when it is deallocated.
    public func stop() async { await lifetime.runCleanups() }

    // MARK: Time

    /// The current virtual time.
    public var now: Date { Date(restartableHost.clock.reading().wall) }

    /// Advances virtual time. Fires timers in order, and waits for the node to become idle after each.
    /// - Throws: ``NodeIsBusy`` if work makes no progress for the timeout, or never ends.
    public func advance(by duration: Duration) async throws {
        try await idleWaiter.advance(
            by: duration, due: { faults.nextWake },
            move: { time in
                restartableHost.clock.advance(to: time)
                faults.wake(at: time)
            })
    }

    /// Waits until every run has ended or is waiting for a timer, a message or an operator.
    ///
    /// Await client calls first, because requests that have not reached the node are not considered.
    /// - Throws: ``NodeIsBusy`` if work makes no progress for the timeout, or never ends.
    public func settle() async throws { _ = try await idleWaiter.wait() }

    private var idleWaiter: IdleWaiter {
        IdleWaiter(
            clock: restartableHost.clock, timeout: timeout,
            delayedAttemptCount: { [faults] in faults.delayedAttemptCount },
            currentActivity: { [restartableHost] in
                let instance = restartableHost.instance
                guard let activity = await restartableHost.activity(of: instance), !instance.store.isCrashed,
                    instance.number == restartableHost.instance.number
                else { return nil }
                return activity
            })
    }

    // MARK: Faults

    /// Simulates a crash and a restart. Only durable data survives, and pending client calls continue.
    public func crash() { restartableHost.crash() }

    /// Simulates a crash, and restarts with another registry value on the same data.
    public func deploy(_ registry: R) throws {
        let kinds = try RegistryReader.kinds(of: registry, reportingTo: logger)
        let routes = try WebhookRoute.all(of: kinds, logger: logger)
        restartableHost.webhooks.withLock { $0 = routes }
        restartableHost.crash(into: kinds)
    }

    /// Restarts with another registry on the same data, interrupting the running steps.
    ///
    /// ```swift
    /// let old = try await TestNode(ShopV1())
    /// try await old.client.order("a").create()
    /// let new = try await old.deploy(switchingTo: ShopV2())
    /// try await new.client.order("a").awaitRun()
    /// ```
    /// - Returns: The same node, with a client for the new registry. The earlier client stays connected, so
    ///   you can test callers that have not been updated.
    @discardableResult
    public func deploy<Next: Registry>(switchingTo registry: Next) async throws -> TestNode<Next> {
        let kinds = try RegistryReader.kinds(of: registry, reportingTo: logger)
        let webhooks = try WebhookRoute.all(of: kinds, logger: logger)
        await restartableHost.recordRunningAttempts()
        restartableHost.crash(into: kinds)
        return try await TestNode<Next>(
            registry, restartableHost, webhooks, timeout: timeout, logger: logger, lifetime: lifetime)
    }

    /// Makes the next `times` attempts of a step throw `error` instead of running the step's closure.
    ///
    /// Identify the step by its name, or by its path if the name is ambiguous.
    public func fail(step: String, with error: any Error, times: Int = 1) {
        faults.fail(step, error, times: times)
    }

    /// Delays each attempt of a step in virtual time.
    public func delay(step: String, by duration: Duration) { faults.delay(step, by: duration) }

    // MARK: Remote tasks

    /// Runs the steps of a remote task in the node, so that the test needs no worker.
    ///
    /// ```swift
    /// node.replace(\.video.transcode) { file, attempt in try await attempt.blobs.copy(file) }
    /// ```
    ///
    /// Call this method before a run reaches such a step. The input and the output are converted to JSON and
    /// back. As with a worker, middleware does not run, and the workflow receives only the type name and the
    /// message of an error that `handler` throws. The step's retry policy applies.
    /// - Parameters:
    ///   - task: The path from the registry to the task.
    ///   - handler: Performs one attempt.
    public func replace<Input, Output>(
        _ task: KeyPath<R, RemoteTask<Input, Output>>,
        with handler: @escaping @Sendable (Input, StepAttempt) async throws -> Output
    ) {
        replace(registry[keyPath: task], with: handler)
    }

    /// Runs the steps of a remote task that is not a property of a kind in the node.
    public func replace<Input, Output>(
        _ task: RemoteTask<Input, Output>,
        with handler: @escaping @Sendable (Input, StepAttempt) async throws -> Output
    ) {
        let replacement: RemoteJob.Replacement = { json, attempt in
            let input: Input = try PayloadCoding.decodeInput(Input.self, from: json, origin: .stored)
            return try PayloadCoding.encode(await handler(input, attempt))
        }
        faults.taskReplacements.withLock { $0[task.name] = replacement }
    }

    // MARK: Inspection

    /// Returns the operations of an actor's run, one on each line, such as `wait-3-days: sleep completed`.
    public func history<Definition: DurableActor>(
        of actor: ActorReference<Definition>
    ) async throws -> String {
        let request = ActorRequest(target: actor.address, operation: .history)
        guard case .document(let document) = try await request.reply(from: restartableHost.submit) else {
            return ""
        }
        // Omit timestamps and other values that vary, so that tests can compare the text.
        let history = try JSONDecoder().decode(HistoryDocument.self, from: Data(document.bytes))
        return history.entries.map { entry in
            var line = "\(entry.path): \(entry.kind) \(entry.status)"
            if let attempts = entry.attempts, attempts > 1 { line += " after \(attempts) attempts" }
            if let failure = entry.failure { line += " (\(failure.type): \(failure.message))" }
            return line
        }.joined(separator: "\n")
    }
}
