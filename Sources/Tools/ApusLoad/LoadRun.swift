import ApusBase
import ApusCLI
import ApusClient
import ApusTransport
import Synchronization

/// An error that prevents a load test from producing a result.
package struct LoadFailure: Error, Hashable, Sendable, CustomStringConvertible {
    package var description: String
}

/// Runs one load test against a node or cluster, and verifies the final state. Concurrent tasks send the
/// requests and share the model under a lock.
package final class LoadRun: Sendable {
    /// The progress of a running test.
    package struct Progress: Sendable {
        package var elapsed: Duration
        package var callCount: Int
        package var acknowledgedCount: Int
        package var pendingCount: Int
        /// The current verification phase, or `nil` while load is being generated.
        package var stage: String?
    }

    /// The number of teller workflows, each of which performs one transfer at a time.
    static let tellerCount = 16
    /// The number of concurrent requests that set timers, in addition to `concurrency`.
    private static let alarmConcurrency = 256

    let settings: LoadSettings
    let connection: ApusConnection
    /// An HTTP client for each node, for operations with an idempotency key.
    let httpClients: [HTTPCaller]
    /// The address of the mock services, or `nil` if effects are not verified.
    let mockServices: NodeLocation?
    let program: Mutex<LoadProgram>
    let model: Mutex<LoadModel>
    let stage = Mutex<String?>(nil)
    private let isFinishing: Atomic<Bool> = Atomic(false)
    /// The first part of every actor's key, which is unique to this test.
    package let keyPrefix: String

    /// Creates a load test. `nodes` can be any subset of a cluster's nodes, and `outside` is the address of
    /// the mock services.
    package init(
        _ settings: LoadSettings, nodes: [NodeLocation], outside: NodeLocation? = nil
    ) throws(ClientConfigurationError) {
        var configuration = ClientConfiguration()
        configuration.timeout = settings.timeout
        configuration.accessToken = NodeConnection.tokenFromEnvironment
        configuration.caFile = NodeConnection.caFileFromEnvironment
        // Reconnect quickly to a restarted node.
        configuration.backoffMax = .seconds(1)
        connection = try ApusConnection(nodes: nodes.map(\.description), configuration: configuration)
        httpClients = nodes.map {
            HTTPCaller($0.address, token: configuration.accessToken, caFile: configuration.caFile)
        }
        self.settings = settings
        mockServices = outside
        program = Mutex(LoadProgram(settings))
        keyPrefix = "load-\(settings.seed)-\(connection.session.description.prefix(8))"
        model = Mutex(LoadModel(name: keyPrefix, settings: settings))
    }

    /// Generates the load and verifies the result. `watch` is called about once per second.
    package func run(
        watch: @escaping @Sendable (Progress) -> Void = { _ in }
    ) async throws -> LoadReport {
        let start = ContinuousClock.now
        let watcher = Task { [self] in
            while (try? await Task.sleep(for: .seconds(1))) != nil { watch(progress(since: start)) }
        }
        defer { watcher.cancel() }
        let lists = Task { await checkLists() }
        await withDiscardingTaskGroup { group in
            for task in 0..<settings.concurrency {
                group.addTask { await self.generateLoad(task: task, since: start) }
            }
            for _ in 0..<min(settings.timerCount, Self.alarmConcurrency) {
                group.addTask { [self] in
                    while let alarm = program.withLock({ $0.nextAlarm(after: .now - start) }) {
                        await perform(alarm)
                    }
                }
            }
        }
        let took = ContinuousClock.now - start
        lists.cancel()
        await checkList(through: httpClients[0])
        try await readBack(since: start)
        await connection.close()
        return LoadReport(settings: settings, took: took, model: model.withLock { $0 })
    }

    private func progress(since start: ContinuousClock.Instant) -> Progress {
        let generatedCount = program.withLock { $0.generatedCount }
        return model.withLock { model in
            Progress(
                elapsed: ContinuousClock.now - start, callCount: model.callCount,
                acknowledgedCount: model.acknowledgedCount,
                pendingCount: max(0, generatedCount - model.callCount), stage: stage.withLock { $0 })
        }
    }

    /// Stops generating calls, so that `run` begins the verification. Returns false if it was called before.
    package func finish() -> Bool { !isFinishing.exchange(true, ordering: .relaxed) }

    /// With a rate, the tasks take turns. A task that was delayed does not make up for its missed calls.
    private func generateLoad(task: Int, since start: ContinuousClock.Instant) async {
        let interval: Duration = settings.rate.map { .seconds(1) / $0 } ?? .zero
        var due: ContinuousClock.Instant = start + interval * task
        while !isFinishing.load(ordering: .relaxed), settings.duration.map({ .now - start < $0 }) ?? true {
            guard let operation = program.withLock({ $0.next() }) else { return }
            if interval > .zero {
                try? await Task.sleep(until: due)
                due = max(due + interval * settings.concurrency, .now)
            }
            await perform(operation)
        }
    }

    private func perform(_ operation: LoadOperation) async {
        let lowerBound = model.withLock { $0.begin(operation) }
        let begin = ContinuousClock.now
        let outcome = await performWithRetries(of: operation)
        model.withLock {
            $0.record(operation, outcome, latency: ContinuousClock.now - begin, lowerBound: lowerBound)
        }
    }
}
