import Apus
import ApusBase
import ApusProtocol
import Foundation
import Logging

/// Runs the jobs of remote steps, in a program that you deploy and scale separately from the nodes.
///
/// ```swift
/// var worker = try RemoteWorker(nodes: ["http://a:7420", "http://b:7420"])
/// worker.handle(transcode, slots: 2) { job, file in
///     try await job.blobs.store(encode(job.blobs.bytes(of: file)))
/// }
/// try await worker.run()
/// ```
///
/// The worker renews leases on an event loop, so handlers may block their threads.
public struct RemoteWorker: Sendable {
    /// How long running jobs may continue after the worker has begun to stop. They then move to another
    /// worker without using a retry.
    public var drainTimeout: Duration = .seconds(20)
    /// The longest pause between attempts to reconnect. A node that returns restarts the timeouts and leases
    /// of its jobs, and they must not end before the worker has reconnected.
    private static let backoffMax: Duration = .seconds(1)
    private let connection: ApusConnection
    private let name: String
    private var subscriptions: [String: TaskSubscription] = [:]

    /// Creates a worker that connects when you call ``run(handlesSignals:)``.
    /// - Throws: ``ClientConfigurationError`` if the list is empty, or a URL or the TLS settings are invalid.
    public init(
        nodes: [String], configuration: ClientConfiguration = .init(),
        logger: Logger = Logger(label: "apus.worker")
    ) throws(ClientConfigurationError) {
        var configuration: ClientConfiguration = configuration
        configuration.backoffMin = min(configuration.backoffMin, Self.backoffMax)
        configuration.backoffMax = min(configuration.backoffMax, Self.backoffMax)
        connection = try ApusConnection(nodes: nodes, configuration: configuration, logger: logger)
        connection.outages.enableWarnings()
        let host: String = ProcessInfo.processInfo.hostName.filter { Lease.isValid(name: String($0)) }
        name = "\(host.prefix(70))-\(getpid())-\(Blob.randomID().prefix(8))"
    }

    /// Sets the handler of a task. Cancelling a job cancels its handler's Swift task.
    /// - Parameters:
    ///   - task: The task.
    ///   - slots: The number of jobs that run at once, from 1 to 10,000.
    ///   - handler: Returns the step's output. It can throw `Unretryable` or `RetryAfter`, as a step can.
    public mutating func handle<Input, Output>(
        _ task: RemoteTask<Input, Output>, slots: Int = 1,
        handler: @escaping @Sendable (WorkerJob, Input) async throws -> Output
    ) {
        handle(task, slots: WorkerSlots(slots, abandonedMax: slots), handler: handler)
    }

    /// Sets the handler of a task that shares its slots with other tasks.
    public mutating func handle<Input, Output>(
        _ task: RemoteTask<Input, Output>, slots: WorkerSlots,
        handler: @escaping @Sendable (WorkerJob, Input) async throws -> Output
    ) {
        subscriptions[task.name] = TaskSubscription(task.name, slots, worker: name, connection) { job, json in
            let input: Input = try ReceivedJSON.reading(json.bytes) {
                try PayloadCoding.decodeInput(Input.self, from: json.bytes, origin: .stored)
            }
            return Payload(try PayloadCoding.encode(await handler(job, input)))
        }
    }

    /// Works until the calling task is cancelled or a signal arrives, and then drains. Call it only once.
    /// - Parameter handlesSignals: Whether SIGTERM and SIGINT stop the worker. If so, the process also exits
    ///   with status 1 when cancelled handlers do not return. Otherwise, this method then throws.
    /// - Throws: `ActorError` if a task's name or slots are invalid, or a node rejects the token.
    public func run(handlesSignals: Bool = true) async throws {
        // Each subscription runs tasks on the same event loop, which handlers cannot block.
        let executor = subscriptions.values.first
        try await withTaskExecutorPreference(executor) {
            try await serve(handlesSignals: handlesSignals)
        }
    }

    enum StopReason: Sendable {
        case signal
        case rejected(ActorError)
        case stuck(StuckHandlerError)
    }

    /// Replaces the default action of SIGTERM and SIGINT with `handler`.
    private static func observeStopSignals(
        _ handler: @escaping @Sendable () -> Void
    ) -> [any DispatchSourceSignal] {
        [SIGTERM, SIGINT].map { number in
            signal(number, SIG_IGN)
            let source = DispatchSource.makeSignalSource(signal: number, queue: .init(label: "apus-signals"))
            source.setEventHandler { @Sendable in handler() }
            source.resume()
            return source
        }
    }

    /// Receives jobs until a signal, a rejection or cancellation, and then drains all tasks in parallel.
    private func serve(handlesSignals: Bool) async throws {
        let (stops, stop) = AsyncStream<StopReason>.makeStream()
        let signalSources = handlesSignals ? Self.observeStopSignals { stop.yield(.signal) } : []
        for subscription in subscriptions.values {
            await subscription.open(cancellationGrace: max(drainTimeout, .seconds(10))) { stop.yield($0) }
        }
        let reason = await stops.first { _ in true }

        // A second signal ends the process.
        for source in signalSources {
            signal(Int32(source.handle), SIG_DFL)
        }
        await withDiscardingTaskGroup { group in
            for subscription in subscriptions.values {
                group.addTask { await subscription.drain(within: drainTimeout) }
            }
        }
        await connection.close()
        switch reason {
        case nil, .signal: break
        case .rejected(let error): throw error
        case .stuck(let error):
            guard handlesSignals else { throw error }
            // The caller may never resume, because stuck handlers can block all threads of its executor.
            connection.logger.critical("exiting, because \(error)")
            exit(1)
        }
    }
}
