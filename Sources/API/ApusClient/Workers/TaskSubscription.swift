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
    /// How long an offer waits for a slot before the node may give it to another worker.
    private static let offerWaitMax: TimeAmount = .milliseconds(500)
    /// The process runs one suspect at a time, so that a crash does not count against the others.
    private static let suspectSlot: WorkerSlots = WorkerSlots(1)

    private let task: String
    private let slots: WorkerSlots
    private let worker: String
    private let connection: ApusConnection
    private let handler: JobLease.Handler
    /// The jobs that wait or run, by the lease of their offer.
    private var leases: [Lease: JobLease] = [:]
    /// The number of slots in use, including those of `lingering` handlers.
    private var occupied: Int = 0
    /// The cancelled handlers that still have a slot. The node regards their slots as free.
    private var lingering: Int = 0
    /// The cancelled handlers that have lost their slot and still run.
    private var abandoned: Int = 0
    /// The offers that wait for a slot, and those among them that have waited for `offerWaitMax`.
    private var waiting: Set<ObjectIdentifier> = []
    private var blocked: Set<ObjectIdentifier> = []
    private var advertisedSlots: Int?
    private var isDraining: Bool = false
    private var hasReleasedJobs: Bool = false
    private var listener: Task<Void, Never>?
    /// How long a cancelled handler keeps its slot.
    private var cancellationGrace: Duration = .zero
    /// Stops the worker. Nil unless the subscription is open.
    private var stop: (@Sendable (RemoteWorker.StopReason) -> Void)?

    nonisolated func enqueue(_ job: UnownedJob) {
        connection.loop.execute { job.runSynchronously(on: self.asUnownedTaskExecutor()) }
    }

    init(
        _ task: String, _ slots: WorkerSlots, worker: String, _ connection: ApusConnection,
        handler: @escaping JobLease.Handler
    ) {
        self.task = task
        self.slots = slots
        self.worker = worker
        self.connection = connection
        self.handler = handler
    }

    /// Starts to receive offers. Calls `stop` if the worker cannot continue.
    func open(cancellationGrace: Duration, stop: @escaping @Sendable (RemoteWorker.StopReason) -> Void) {
        self.cancellationGrace = cancellationGrace
        self.stop = stop
        advertise()
    }

    /// Accepts no more jobs, and releases those that still run after `timeout`.
    func drain(within timeout: Duration) async {
        isDraining = true
        advertise()
        await waitForJobs(upTo: timeout)
        hasReleasedJobs = true
        for lease in leases.values {
            lease.release()
        }
        // Allow time for the releases to reach the node.
        await waitForJobs(upTo: .seconds(5))
        stop = nil
        listener?.cancel()
    }

    /// Returns when all slots are free, or after `timeout`.
    private func waitForJobs(upTo timeout: Duration) async {
        let deadline: Duration = connection.now + timeout
        while occupied > 0, connection.now < deadline {
            await connection.loop.sleep(for: .milliseconds(20))
        }
    }

    private var usableSlots: Int {
        // A draining worker stays connected without slots, so that it still receives cancellations.
        if isDraining { return 0 }
        // While other tasks use the shared slots, the node must offer the waiting jobs to other workers.
        return (blocked.isEmpty ? slots.count : occupied) - lingering
    }

    /// Reconnects if the usable slots have changed. Only the request that opens a stream can carry them.
    private func advertise() {
        guard stop != nil, advertisedSlots != usableSlots else { return }
        advertisedSlots = usableSlots
        listener?.cancel()
        listener = Task(executorPreference: self) { await self.listen() }
    }

    /// Receives the task's events, and reopens the stream until it is cancelled or permanently rejected.
    private func listen() async {
        guard let address = ActorAddress(task: task), 1...JobRequest.slotsMax ~= slots.count else {
            let message = "task \"\(task)\" needs a name of \(Lease.nameRule), and 1 to 10,000 slots"
            stop?(.rejected(.badRequest(message)))
            return
        }
        while !Task.isCancelled {
            let request: JobRequest = .work(worker: worker, slots: usableSlots)
            let events = connection.stream(address, request.definition.action, request.document)
            do {
                for try await event in events {
                    try receive(event.payload)
                }
            } catch {
                guard !Task.isCancelled else { return }
                if let error = error as? ActorError, isPermanent(error) {
                    stop?(.rejected(error))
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
        if event.type == "offer" { receiveOffer(id, from: actor, permitsNext: event.next == true) }
    }

    /// Queues an offered job for a slot, unless it already waits or runs.
    private func receiveOffer(_ id: Lease, from actor: ActorAddress, permitsNext: Bool) {
        if let known = leases[id] {
            known.countRepeatedOffer()
            return
        }
        let lease = JobLease(id, actor, connection)
        leases[id] = lease
        Task(executorPreference: self) { await self.work(on: lease, permitsNext: permitsNext) }
    }

    /// Runs a job, and frees its slot when the handler has exited or was abandoned.
    private func work(on lease: JobLease, permitsNext: Bool) async {
        var start = await takeSlot(andStart: lease, decliningSuspect: true)
        var isIsolated = false
        if case .suspect = start {
            releaseSlot()
            await Self.suspectSlot.acquire()
            isIsolated = true
            start = await takeSlot(andStart: lease, decliningSuspect: false)
        }
        var current: JobLease = lease
        var successor: JobLease.Successor?
        if case .assigned(let assignment) = start { successor = .job(lease, assignment: assignment) }
        let mayContinue: Bool = permitsNext && !isIsolated
        // After a cancellation, a new offer may have taken the same ID.
        while case .job(let job, let assignment) = successor, leases[lease.id] === current {
            current = job
            leases[lease.id] = job
            if hasReleasedJobs { job.release() }
            successor = await job.run(handler, on: assignment) {
                mayContinue ? await self.isSlotUnwanted : false
            }
        }
        if isIsolated { Self.suspectSlot.release() }
        if leases[lease.id] === current { leases[lease.id] = nil }
        if case .cancelledHandler(let task) = successor { await waitOrAbandon(task, of: current) }
        releaseSlot()
    }

    private var isSlotUnwanted: Bool { !isDraining && !slots.hasWaiters }

    private func takeSlot(andStart lease: JobLease, decliningSuspect: Bool) async -> JobLease.Start {
        let offer = ObjectIdentifier(lease)
        waiting.insert(offer)
        let timer = connection.loop.scheduleTask(in: Self.offerWaitMax) {
            _ = Task(executorPreference: self) { await self.markBlocked(offer) }
        }
        await slots.acquire()
        timer.cancel()
        waiting.remove(offer)
        blocked.remove(offer)
        occupied += 1
        advertise()
        return isDraining ? .withdrawn : await lease.start(decliningSuspect: decliningSuspect)
    }

    private func markBlocked(_ offer: ObjectIdentifier) {
        guard waiting.contains(offer) else { return }
        blocked.insert(offer)
        advertise()
    }

    private func releaseSlot() {
        occupied -= 1
        slots.release()
        advertise()
    }

    /// Returns when a cancelled handler's slot can be reused. Stops the worker if the handler neither exits
    /// nor can be abandoned.
    private func waitOrAbandon(_ handler: Task<Void, Never>, of lease: JobLease) async {
        lingering += 1
        defer { lingering -= 1 }
        advertise()
        // If blocked handlers have taken every thread of the global executor, no other handler can run.
        let hasFreeThread = Atomic<Bool>(false)
        Task.detached { hasFreeThread.store(true, ordering: .relaxed) }
        let deadline: Duration = connection.now + cancellationGrace
        while lease.isHandlerRunning, connection.now < deadline {
            await connection.loop.sleep(for: .milliseconds(20))
        }
        guard lease.isHandlerRunning else { return }
        let problem = StuckHandlerError(task: task, actor: lease.actor)
        guard abandoned < slots.abandonedMax, hasFreeThread.load(ordering: .relaxed) else {
            stop?(.stuck(problem))
            await handler.value
            return
        }
        connection.logger.warning("\(problem); its slot is free again")
        abandoned += 1
        Task(executorPreference: self) { await self.forget(handler) }
    }

    private func forget(_ abandonedHandler: Task<Void, Never>) async {
        await abandonedHandler.value
        abandoned -= 1
    }
}

/// A handler has not returned long after its job was cancelled.
struct StuckHandlerError: Error, CustomStringConvertible {
    let task: String
    let actor: ActorAddress

    var description: String { "the cancelled handler of task \(task) for \(actor) has not returned" }
}
