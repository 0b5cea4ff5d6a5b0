import Apus
import ApusBase
import ApusProtocol
import Logging
import NIOCore
import Synchronization

/// Receives the offers of one task, and gives each a slot.
///
/// It runs its own tasks on the connection's event loop, because handlers can block the global executor.
actor TaskSubscription: TaskExecutor {
    private let task: String
    private let slots: Int
    private let worker: String
    private let connection: ApusConnection
    private let handler: JobLease.Handler
    /// The jobs that wait or run.
    private var leases: [Lease: JobLease] = [:]
    /// The offers that have no slot yet, oldest first.
    private var waiting: [JobLease] = []
    /// The number of slots in use, including those of `lingering` handlers.
    private var occupied: Int = 0
    /// The cancelled handlers that still run. The node regards their slots as free.
    private var lingering: Int = 0
    private var isDraining: Bool = false
    private var listener: Task<Void, Never>?
    /// Nil unless the subscription is open.
    private var onRejection: (@Sendable (ActorError) -> Void)?

    nonisolated func enqueue(_ job: UnownedJob) {
        connection.loop.execute { job.runSynchronously(on: self.asUnownedTaskExecutor()) }
    }

    init(
        _ task: String, _ slots: Int, worker: String, _ connection: ApusConnection,
        handler: @escaping JobLease.Handler
    ) {
        self.task = task
        self.slots = slots
        self.worker = worker
        self.connection = connection
        self.handler = handler
    }

    /// Starts to receive offers. Calls `onRejection` for an error that reconnecting cannot resolve.
    func open(onRejection: @escaping @Sendable (ActorError) -> Void) {
        self.onRejection = onRejection
        reconnect()
    }

    /// Accepts no more jobs, and releases those that still run after `timeout`.
    func drain(within timeout: Duration) async {
        isDraining = true
        reconnect()
        await waitForJobs(upTo: timeout)
        for lease in leases.values {
            lease.release()
        }
        // Allow time for the releases to reach the node.
        await waitForJobs(upTo: .seconds(5))
        onRejection = nil
        listener?.cancel()
    }

    /// Returns when all slots are free, or after `timeout`.
    private func waitForJobs(upTo timeout: Duration) async {
        let deadline: Duration = connection.now + timeout
        while occupied > 0, connection.now < deadline {
            await connection.loop.sleep(for: .milliseconds(20))
        }
    }

    /// Advertises the current number of slots. Only the request that opens a stream can carry that number.
    private func reconnect() {
        listener?.cancel()
        guard let onRejection else { return }
        listener = Task(executorPreference: self) { await self.listen(onRejection) }
    }

    /// Receives the task's events, and reopens the stream until it is cancelled or permanently rejected.
    private func listen(_ reject: @Sendable (ActorError) -> Void) async {
        guard let address = ActorAddress(task: task), 1...JobRequest.slotsMax ~= slots else {
            reject(.badRequest("task \"\(task)\" needs a name of \(Lease.nameRule), and 1 to 10,000 slots"))
            return
        }
        while !Task.isCancelled {
            // A draining worker stays connected without slots, so that it still receives cancellations.
            let usableSlots = isDraining ? 0 : slots - lingering
            let request: JobRequest = .work(worker: worker, slots: usableSlots)
            let events = connection.stream(address, request.definition.action, request.document)
            do {
                for try await event in events {
                    try receive(event.payload)
                }
            } catch {
                guard !Task.isCancelled else { return }
                if let error = error as? ActorError, isPermanent(error) {
                    reject(error)
                    return
                }
                connection.logger.notice("reconnecting for jobs of task \(task): \(error)")
            }
            // The random delay keeps workers from reconnecting all at once.
            await connection.loop.sleep(for: .milliseconds(Int.random(in: 250...750)))
        }
    }

    /// Whether the node would reject every later request too.
    private func isPermanent(_ error: ActorError) -> Bool {
        switch error.typedCode {
        case .forbidden: true
        // A provider can return a valid token later.
        case .unauthenticated: connection.configuration.accessTokenProvider == nil
        default: false
        }
    }

    /// Handles an offer or a cancellation. Other events are ignored.
    private func receive(_ json: Payload) throws {
        let event = try PayloadCoding.decode(WorkEvent.self, from: json.bytes)
        guard let id = Lease(event.lease) else { return }
        if event.type == "cancel" {
            let cancelled = leases.removeValue(forKey: id)
            cancelled?.lose()
        }
        let actor = try ActorAddress(kind: ActorKind(event.kind ?? ""), key: ActorKey(event.key ?? []))
        if let reason = event.reason { connection.logger.info("task \(task) ended for \(actor): \(reason)") }
        if event.type == "offer" { receiveOffer(id, from: actor) }
    }

    /// Queues an offered job for a slot, unless it already waits or runs.
    private func receiveOffer(_ id: Lease, from actor: ActorAddress) {
        if let known = leases[id] {
            known.countRepeatedOffer()
            return
        }
        let lease = JobLease(id, actor, connection)
        leases[id] = lease
        waiting.append(lease)
        fillSlots()
    }

    /// Starts waiting jobs in the free slots.
    private func fillSlots() {
        while !isDraining, occupied < slots, !waiting.isEmpty {
            occupied += 1
            let lease = waiting.removeFirst()
            Task(executorPreference: self) { await self.work(on: lease) }
        }
    }

    /// Runs a job, and frees its slot when the handler has exited.
    private func work(on lease: JobLease) async {
        let cancelledHandler: Task<Void, Never>? = await lease.run(handler)
        // After a cancellation, a new offer may have taken the same ID.
        if leases[lease.id] === lease { leases[lease.id] = nil }
        if let cancelledHandler {
            // The node regards this slot as free, so advertise one fewer until the handler exits.
            lingering += 1
            reconnect()
            await cancelledHandler.value
            lingering -= 1
            reconnect()
        }
        occupied -= 1
        fillSlots()
    }
}
