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
    private var leases: [Lease: JobLease] = [:]
    private var waiting: [JobLease] = []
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

    func open(onRejection: @escaping @Sendable (ActorError) -> Void) {
        self.onRejection = onRejection
        reconnect()
    }

    /// Accepts no more jobs, and releases those that still run after `timeout`.
    func drain(within timeout: Duration) async {
        isDraining = true
        reconnect()
        await waitForJobs(upTo: timeout)
        for lease in leases.values { lease.release() }
        await waitForJobs(upTo: .seconds(5))
        onRejection = nil
        listener?.cancel()
    }

    private func waitForJobs(upTo timeout: Duration) async {
        let deadline: Duration = connection.now + timeout
        while occupied > 0, connection.now < deadline { await connection.loop.sleep(for: .milliseconds(20)) }
    }

    /// Advertises the current number of slots.
    private func reconnect() {
        listener?.cancel()
        if let onRejection { listener = Task(executorPreference: self) { await self.listen(onRejection) } }
    }

    private func listen(_ reject: @Sendable (ActorError) -> Void) async {
        guard let address = ActorAddress(task: task), 1...JobRequest.slotsMax ~= slots else {
            return reject(
                .badRequest("task \"\(task)\" needs a name of \(Lease.nameRule), and 1 to 10,000 slots"))
        }
        while !Task.isCancelled {
            let request: JobRequest = .work(worker: worker, slots: isDraining ? 0 : slots - lingering)
            let events = connection.stream(address, request.definition.action, request.document)
            do {
                for try await event in events { try receive(event.payload) }
            } catch {
                guard !Task.isCancelled else { return }
                // A provider can return a valid token later.
                let canRenew: Bool = connection.configuration.accessTokenProvider != nil
                let rejections: [ActorError.Code] = canRenew ? [.forbidden] : [.forbidden, .unauthenticated]
                if let error = error as? ActorError, rejections.contains(error.typedCode) {
                    return reject(error)
                }
                connection.logger.notice("reconnecting for jobs of task \(task): \(error)")
            }
            await connection.loop.sleep(for: .milliseconds(Int.random(in: 250...750)))
        }
    }

    private func receive(_ json: Payload) throws {
        let event: WorkEvent = try PayloadCoding.decode(WorkEvent.self, from: json.bytes)
        guard let id = Lease(event.lease) else { return }
        if event.type == "cancel" { leases.removeValue(forKey: id)?.lose() }
        let actor = try ActorAddress(kind: ActorKind(event.kind ?? ""), key: ActorKey(event.key ?? []))
        if let reason = event.reason { connection.logger.info("task \(task) ended for \(actor): \(reason)") }
        guard event.type == "offer", leases[id]?.offers.add(1, ordering: .relaxed) == nil else { return }
        let lease: JobLease = JobLease(id, actor, connection)
        leases[id] = lease
        waiting.append(lease)
        fillSlots()
    }

    private func fillSlots() {
        while !isDraining, occupied < slots, !waiting.isEmpty {
            occupied += 1
            Task(executorPreference: self) { [lease = waiting.removeFirst()] in await self.work(on: lease) }
        }
    }

    private func work(on lease: JobLease) async {
        let cancelledHandler: Task<Void, Never>? = await lease.run(handler)
        if leases[lease.id] === lease { leases[lease.id] = nil }
        if let cancelledHandler {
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
