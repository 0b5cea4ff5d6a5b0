import ApusBase
import ApusClusterCore
import ApusExecutor
import ApusReplicationCore
import ApusRuntime

/// A deterministic simulation of a cluster, used by tests and the `simulate` tool. It runs on one thread in
/// virtual time, and one seed drives the network, disks, processes, clients and operator. The control plane,
/// placement and replication are production code; only their drivers are simulated.
package final class Simulation {
    static let tickMicros: UInt64 = 50_000
    static let operatorMicros: UInt64 = 400_000
    static let callMicros: UInt64 = 1_000_000

    package let settings: SimulationSettings
    var random: SplitMix64
    var now: UInt64 = 0
    var events = EventQueue()
    var network = SimulatedNetwork()
    var machines: [SimulatedMachine] = []
    var clients: [SimulatedClient] = []
    var checker = Checker()
    /// The checkers of any additional clusters, keyed by the machine that bootstrapped each cluster.
    var otherCheckers: [Int: Checker] = [:]
    var members: [Int: Set<StoreID>] = [:]
    /// The in-sync set removals that owners have requested. Each can still take effect until the partition's
    /// revision changes.
    var requestedRemovals: [PartitionID: Removals] = [:]
    /// The records of each partition, in storage plans.
    var recordTrees: [PartitionID: RecordTree] = [:]
    var report: SimulationReport
    var injectsFaults = true
    var stopsCalling = false
    /// The additional state of a whole-node simulation.
    var wholeRun: WholeRun?
    var lifeCycleOperator: LifeCycleOperator?
    var discovery: SimulatedDiscovery { SimulatedDiscovery(simulation: self) }
    /// Each machine's control traffic, while `ControlPlaneLoad` measures it.
    var controlTraffic: [ControlPlaneLoad.Traffic]?
    private var processCount = 0
    private var nextStore: UInt64 = 1
    /// The random stream for fault times. It is separate from `random`, so removing a fault during shrinking
    /// does not move the other faults.
    private var faultTimes: SplitMix64
    private var nextFault = 0
    private var injectedFaults: [Int] = []
    /// The event log, if `settings.isTracing` is set.
    package private(set) var trace: [String] = []

    package init(_ settings: SimulationSettings) throws {
        self.settings = settings
        random = SplitMix64(seed: settings.seed)
        faultTimes = SplitMix64(seed: ~settings.seed)
        report = SimulationReport(seed: settings.seed)
        for index in 0..<settings.machineCount {
            machines.append(SimulatedMachine(index: index, disk: emptyDisk()))
            machines[index].files = makeMachineFiles()
        }
        lifeCycleOperator = settings.lifeCycle.map(LifeCycleOperator.init)
        checker.acceptsLoss = settings.storage == .lossy
        let ring = try bootstrap()
        if let plan = settings.whole {
            let error = plan.clockErrorMicros
            let clocks = machines.map { _ in SimulatedClock.start - error + draw(0...2 * error) }
            wholeRun = WholeRun(plan, cluster: cluster, ring: ring, clocks: clocks)
            if plan.hasWorkers { events.schedule(.workers, at: 1_000_000) }
        }
        for machine in machines { events.schedule(.start(machine: machine.index), at: draw(1...100_000)) }
        for index in 0..<settings.clientCount {
            clients.append(SimulatedClient(index: index))
            wholeRun?.callers.append(makeCaller(index))
            events.schedule(.clientTurn(index), at: 1_000_000 + draw(0...100_000))
        }
        events.schedule(.operator, at: Self.operatorMicros)
        for kind in FaultKind.allCases { scheduleFault(kind) }
        for event in settings.script { events.schedule(.scripted(event.kind), at: event.atMicros) }
        events.schedule(.heal, at: settings.faultyMicros)
    }

    // MARK: Randomness

    func draw(_ range: ClosedRange<UInt64>) -> UInt64 { UInt64.random(in: range, using: &random) }

    func randomBool(_ percent: UInt64) -> Bool { draw(0...99) < percent }

    func emptyDisk() -> SimulatedDisk {
        defer { nextStore += 1 }
        return SimulatedDisk(
            store: StoreID(high: nextStore, low: settings.seed), founder: settings.isBootstrapped ? 0 : nil,
            partitions: settings.partitionCount, keepsRows: settings.whole != nil)
    }

    /// Schedules the next fault of a kind after an exponentially distributed delay.
    private func scheduleFault(_ kind: FaultKind) {
        let mean = kind.meanMicros(settings.faults)
        guard mean > 0 else { return }
        let share = Double(UInt64.random(in: 1...1_000_000, using: &faultTimes)) / 1_000_000
        let delay = 1_000 + UInt64(-Double(mean) * logarithm(share))
        events.schedule(.fault(kind, number: nextFault), at: now + delay)
        nextFault += 1
    }

    private func inject(_ kind: FaultKind, number: Int) {
        guard injectsFaults else { return }
        if settings.keptFaults?.contains(number) ?? true {
            let others = random
            random = SplitMix64(seed: settings.seed ^ UInt64(number + 1) << 32)
            if inject(kind) {
                injectedFaults.append(number)
                addTrace("that was fault \(number)")
            }
            random = others
        }
        scheduleFault(kind)
    }

    /// Computes the natural logarithm with a series, so that the result is identical on all platforms.
    private func logarithm(_ value: Double) -> Double {
        var (mantissa, exponent) = (value, 0.0)
        while mantissa < 0.75 { (mantissa, exponent) = (mantissa * 2, exponent - 1) }
        let ratio = (mantissa - 1) / (mantissa + 1)
        var (term, sum) = (ratio, 0.0)
        for odd in stride(from: 1.0, through: 25, by: 2) {
            sum += term / odd
            term *= ratio * ratio
        }
        return 2 * sum + exponent * 0.693147180559945309417
    }

    // MARK: Tracing

    func addTrace(_ text: @autoclosure () -> String) {
        guard settings.isTracing else { return }
        let micros = String(now % 1_000)
        let padding = String(repeating: "0", count: 3 - micros.count)
        trace.append("\(now / 1_000).\(padding)\(micros) ms  \(text())")
    }

    /// Mixes values into the run's trace hash.
    func mixIntoHash(_ values: UInt64...) {
        for value in values { report.traceHash = (report.traceHash ^ value) &* 0x100_0000_01B3 }
    }

    func count(_ fault: FaultKind) { report.faults[fault.rawValue, default: 0] += 1 }

    // MARK: Running

    /// Runs to the end, or to the first violation.
    package static func run(_ settings: SimulationSettings) throws(Violation) -> SimulationReport {
        let simulation: Simulation
        do { simulation = try Simulation(settings) } catch { throw Violation("cannot begin: \(error)") }
        do { return try simulation.run() } catch {
            var violation = error as? Violation ?? Violation("\(error)")
            violation.description += " (after \(simulation.now / 1_000) ms)"
            violation.trace = simulation.trace
            violation.faults = simulation.injectedFaults
            simulation.shutDown()
            throw violation
        }
    }

    /// Shuts down the hosts and releases their suspended tasks.
    private func shutDown() {
        for machine in machines {
            guard let process = machine.process else { continue }
            endHost(machine.index, process)
            closeFiles(machine.index, process)
        }
        wholeRun?.steppingThread?.stop()
    }

    func run() throws -> SimulationReport {
        while let (time, event) = events.next() {
            now = time
            wholeRun?.setClocks(now)
            report.events += 1
            try handle(event)
            if let machine = event.machine {
                checkInvariants(machine)
                wakeHost(machine)
            }
            if let failure = failure { throw Violation(failure) }
            if !injectsFaults, isSettled {
                try checkEnd()
                report.virtualMicros = now
                report.trace = trace
                addWholeNodeStatistics()
                shutDown()
                return report
            }
            guard now < settings.faultyMicros + settings.healMicros else {
                throw Violation("no progress after everything was healed: \(convergenceReport())")
            }
        }
        throw Violation("no scheduled event remains")
    }

    func handle(_ event: EventQueue.Event) throws {
        switch event {
        case .tick(let machine, let number):
            guard let process = processOrDefer(machine, number, event) else { return }
            events.schedule(event, at: now + Self.tickMicros)
            discovery.tick(machines[machine], process)
            measureHealth(machine, process)
            observe(machine, process)
            performEffects(process.client.handle(.tick), at: machine)
            performOutput(process.server.handle(.tick, time: time), at: machine)
            advanceShutdown(machine, process)
            retryRoutedCalls(machine, process)
            notifyClients(machine, process)
            tickController(machine, process)
            process.replication?.handleAll(.tick, now: now)
            finishRound(machine)
        case .arrive(let packet, let line, let connection):
            guard network.isCurrent(line, connection) else { return }
            try deliver(packet, line, event)
        case .raftSynced(let machine, let number, let count): raftSynced(machine, number, count, event)
        case .journalSynced(let machine, let number, let count): journalSynced(machine, number, count, event)
        case .identitySynced(let machine, let number, let instance):
            guard let process = processOrDefer(machine, number, event) else { return }
            machines[machine].disk.incarnation = instance.incarnation
            machines[machine].disk.node = instance.node
            if settings.disabledRule?.startsEarly ?? false { startIncarnation(instance, machine, process) }
            performEffects(process.client.handle(.incarnationPersisted), at: machine)
        case .snapshotEnded(let machine, let number, let partition, let replica):
            guard let process = processOrDefer(machine, number, event) else { return }
            process.replication?.handle(.snapshotEnded(replica), of: partition, now: now)
            finishRound(machine)
        case .installed(let machine, let number, let installation):
            guard let process = processOrDefer(machine, number, event) else { return }
            ReplicaCopies(self, machine, process).finish(installation)
            finishRound(machine)
            checkAcknowledged()
        case .start(let machine): try start(machine)
        case .fault(let kind, let number): inject(kind, number: number)
        case .scripted(let kind): try inject(kind)
        case .refused(let asker, let peer):
            guard let process = machines[asker].process else { return }
            performEffects(process.client.handle(.gone(peer)), at: asker)
        case .heal: heal()
        case .operator:
            runOperator()
            if settings.storage != nil { StorageFaults(simulation: self).tick() }
            events.schedule(.operator, at: now + Self.operatorMicros)
        case .hostRound(let machine, let number): runHostRound(machine, number, event)
        case .apply(let machine, let number): applyCommitted(machine, number, event)
        case .exitAfterTrap(let machine, let number):
            if let node = processOrDefer(machine, number, event)?.node { exitAfterTrap(machine, node) }
        case .workers: wholeRun?.workshop?.tick(in: self)
        case .world(let call): completeServiceCall(call)
        case .clientTurn(let index):
            if wholeRun == nil { startNextCall(index) } else { startNextRequest(index) }
        case .clientConnects(let client, let link, let machine): acceptClientConnection(client, link, machine)
        case .clientLinked(let client, let link, let isOpen): handleLinkChange(client, link, isOpen: isOpen)
        case .clientTick(let client): tickClient(client)
        case .clientTimeout(let index, let attempt):
            if clients[index].call != nil, clients[index].attempt == attempt { sendCall(index) }
        }
    }

    var time: Timestamp { Timestamp(rawValue: SimulatedClock.start + now) }

    /// Returns the process that must handle `event`, or nil if that process has exited or is paused. If it is
    /// paused, reschedules the event for the end of the pause.
    func processOrDefer(_ machine: Int, _ number: Int, _ event: EventQueue.Event) -> SimulatedProcess? {
        guard let process = machines[machine].process, process.number == number else { return nil }
        guard process.pausedUntil <= now else {
            events.schedule(event, at: process.pausedUntil)
            return nil
        }
        return process
    }

    func nextProcessNumber() -> Int {
        processCount += 1
        return processCount
    }
}
