import Apus
import ApusBase
import ApusExecutor
import ApusProtocol
import ApusRuntime
import ApusStorage
import ApusWorkflowCore

/// The additional state of a whole-node simulation: the mock service, the clients, and the checker's copy of
/// the committed state.
struct WholeRun {
    let plan: WholePlan
    let ring: HashRing
    /// The clock of each machine.
    let clocks: [SimulatedClock]
    var mockService = MockServiceState()
    var committedState: CommittedState
    /// The thread for host rounds, if the plan includes traps.
    let steppingThread: SteppingThread?
    var faultingActor = FaultingActor()
    let workshop: Workshop?
    var callers: [WholeCaller] = []
    /// The ID of the next `Errand` job.
    var nextJob = 1
    /// The earliest time of the next convergence check.
    var nextConvergenceCheck: UInt64 = 0

    /// Creates the state of a simulation. `clocks` contains each machine's initial wall-clock time.
    init(_ plan: WholePlan, cluster: ClusterID, ring: HashRing, clocks: [UInt64]) {
        self.plan = plan
        self.ring = ring
        self.clocks = clocks.map { SimulatedClock(start: $0) }
        workshop = plan.hasWorkers ? Workshop() : nil
        steppingThread = plan.hasPoison ? SteppingThread() : nil
        committedState = CommittedState(
            StoreIdentity(
                cluster: cluster, node: NodeID(rawValue: 0), store: StoreID(high: 0, low: 0),
                incarnation: Incarnation(rawValue: 0), ring: ring),
            timeErrorMicros: plan.timeErrorMicros)
    }

    func setClocks(_ now: UInt64) { for clock in clocks { clock.now = now } }

    static func address(_ kind: String, _ number: Int) -> ActorAddress {
        guard let kind = try? ActorKind(kind), let key = try? ActorKey(["\(number)"]) else {
            // Unreachable, because callers pass only valid kind names and every number is a valid key.
            preconditionFailure("\(kind) is a name, and a number is a key")
        }
        return ActorAddress(kind: kind, key: key)
    }

    // MARK: Final checks

    func states<State: Decodable>(
        _ kind: String, _ type: State.Type
    ) -> [(address: ActorAddress, State)] {
        committedState.partitions.flatMap { partition in
            partition.rows.rows.values.compactMap { row in
                guard row.stored.address.kind.name == kind else { return nil }
                let state = row.materializedActor.state.flatMap { try? PayloadCoding.decode(type, from: $0) }
                return state.map { (row.stored.address, $0) }
            }
        }.sorted { $0.0 < $1.0 }
    }

    /// Describes the first unfinished work found, such as a pending call, an overdue deadline (I14) or a
    /// queued message (I15). Returns nil if all work is done.
    func convergenceBlocker(at time: UInt64) -> String? {
        for caller in callers {
            if let call = caller.call { return "client \(caller.index) waits for \(call.target)" }
        }
        if let blocker = workshop?.convergenceBlocker(in: self) { return blocker }
        for (number, partition) in committedState.partitions.enumerated() {
            if partition.rows.items(of: .partition, .outbox).keys.contains(where: {
                $0.suffix(8).contains { $0 != 0 }
            }) {
                return "I13: messages wait in the outbox of p\(number)"
            }
            if !partition.rows.items(of: .partition, .call).isEmpty {
                return "a call of an action waits in p\(number)"
            }
            for row in partition.rows.rows.values.sorted(by: { $0.stored.id < $1.stored.id }) {
                if let missing = convergenceBlocker(of: row, at: time) {
                    return "p\(number) \(row.stored.address): \(missing)"
                }
            }
        }
        let served = states("teller", Teller.State.self).reduce(0) { $0 + $1.1.served }
        let orders = callers.reduce(0) { $0 + $1.orderCount }
        if served < orders { return "I15: \(served) orders of \(orders) are served" }
        let done = states("errand", Errand.State.self).reduce(0) { $0 + $1.1.done.count }
        let jobs = callers.reduce(0) { $0 + $1.jobs.count }
        return done < jobs ? "I15: \(done) jobs of \(jobs) are done" : nil
    }

    private func convergenceBlocker(of row: PartitionRows.Row, at time: UInt64) -> String? {
        // Skip a quarantined actor, which makes no progress until an operator releases it.
        if committedState.isQuarantined(row.stored.address) { return nil }
        if !(row.items[.message] ?? [:]).isEmpty { return "I15: messages wait" }
        var overdue: (sequence: UInt64, text: String)?
        for (_, body) in row.items[.history] ?? [:] {
            guard let entry = try? HistoryEntry.decode(body) else { return "an entry cannot be read" }
            var due: UInt64?
            switch entry.operation {
            case .sleep(let until, false): due = until
            case .next(let deadline, nil): due = deadline
            case .step(.retrying(let at, _), _, _, _): due = at
            case .call(_, let deadline, .waiting): due = deadline
            default: break
            }
            guard let due, due + Self.lateMicros + 2 * plan.timeErrorMicros < time,
                entry.sequence < overdue?.sequence ?? .max
            else { continue }
            overdue = (entry.sequence, "I14: \(entry.path) was due at \(due)")
        }
        if let overdue { return overdue.text }
        if let run = row.stored.run.flatMap({ try? RunRecord.decode($0) }),
            run.status == .failed || run.status == .stalled
        {
            return "its run is \(run.status): \(run.detail) \(run.failure?.message ?? "")"
        }
        return nil
    }

    /// The maximum lateness of a deadline in a healed cluster.
    private static let lateMicros: UInt64 = 5_000_000

    /// Checks that traps did not change the `Poison` actor's count (I12), and that the actor is quarantined
    /// after three recorded traps (I21). Returns the violation, or nil if there is none.
    private func trapViolation() -> String? {
        let sips = callers.reduce(0) { $0 + $1.poisonIncrements }
        let counted = states("poison", Poison.State.self).reduce(0) { $0 + $1.1.count }
        if counted != sips { return "I12: \(faultingActor.address) counts \(counted) of \(sips) calls" }
        guard committedState.strikes(faultingActor.address) >= FaultingActor.strikesMax,
            !committedState.isQuarantined(faultingActor.address)
        else { return nil }
        return "I21: \(faultingActor.address) is not parked"
    }

    /// I12, I15, I20: every operation took effect once, and money was conserved.
    func finalViolation() -> String? {
        let accounts = states("account", Account.State.self)
        let total = accounts.reduce(0) { $0 + $1.1.balance }
        if total != accounts.count * Account.openingBalance {
            return
                """
                I20: \(accounts.count) accounts have \(total), not \
                \(accounts.count * Account.openingBalance)
                """
        }
        for (address, state) in accounts {
            let bumps = callers.reduce(0) { $0 + ($1.increments[address] ?? 0) }
            if state.bumps != bumps { return "I12: \(address) counts \(state.bumps) of \(bumps) calls" }
            let sent = callers.reduce(0) { $0 + ($1.sent[address] ?? 0) }
            if state.sent != sent { return "I12: \(address) has sent \(state.sent) of \(sent) transfers" }
        }
        let served = states("teller", Teller.State.self).reduce(0) { $0 + $1.1.served }
        let orders = callers.reduce(0) { $0 + $1.orderCount }
        if served != orders { return "I15: \(served) orders of \(orders) are served" }
        let done = states("errand", Errand.State.self).flatMap(\.1.done).sorted()
        let jobs = callers.flatMap(\.jobs).sorted()
        if done != jobs { return "I15: the jobs \(done) are done, \(jobs) were asked for" }
        if let breach = workshop?.finalViolation(in: self) { return breach }
        if let breach = trapViolation() { return breach }
        let scratches = states("scratch", Scratch.State.self)
        for caller in callers {
            let found = scratches.first { $0.address == caller.scratchAddress }
            if found.map({ UInt64($0.1.count) }) != caller.scratchCount {
                return
                    "I12: \(caller.scratchAddress) is \(found.map { "\($0.1.count)" } ?? "gone"), its client "
                    + "has \(caller.scratchCount.map { "\($0)" } ?? "destroyed it")"
            }
        }
        return nil
    }
}
