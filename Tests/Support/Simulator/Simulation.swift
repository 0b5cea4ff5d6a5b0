import ApusBase
import ApusClusterCore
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
    var others: [Int: Checker] = [:]
    var members: [Int: Set<StoreID>] = [:]
    /// The removals that owners requested. Each may take effect until the partition's revision changes.
    var requested: [PartitionID: Removals] = [:]
    var report: SimulationReport
    var isFaulty = true
    var stopsCalling = false
    /// The additional state of a whole-node simulation.
    var whole: WholeRun?
    private var processCount = 0
    private var nextStore: UInt64 = 1
    /// The random stream for fault times. It is separate from `random`, so removing a fault during shrinking
    /// does not move the other faults.
    private var faultTimes: SplitMix64
    private var nextFault = 0
    private var happened: [Int] = []
    /// The event log, if `settings.traces` is set.
    package private(set) var trace: [String] = []

    package init(_ settings: SimulationSettings) throws {
        self.settings = settings
        random = SplitMix64(seed: settings.seed)
        faultTimes = SplitMix64(seed: ~settings.seed)
        report = SimulationReport(seed: settings.seed)
        for index in 0..<settings.machines {
            machines.append(SimulatedMachine(index: index, disk: emptyDisk()))
            machines[index].files = emptyFiles()
        }
        let ring = try found()
        if let plan = settings.whole {
            let error = plan.clockErrorMicros
            let clocks = machines.map { _ in SimulatedClock.start - error + draw(0...2 * error) }
            whole = WholeRun(plan, cluster: cluster, ring: ring, clocks: clocks)
        }
        for machine in machines { events.plan(.start(machine: machine.index), at: draw(1...100_000)) }
        for index in 0..<settings.clients {
            clients.append(SimulatedClient(index: index))
            whole?.callers.append(caller(index))
            events.plan(.clientTurn(index), at: 1_000_000 + draw(0...100_000))
        }
        events.plan(.operator, at: Self.operatorMicros)
        for kind in FaultKind.allCases { scheduleFault(kind) }
        for event in settings.script { events.plan(.scripted(event.kind), at: event.atMicros) }
        events.plan(.heal, at: settings.faultyMicros)
    }

    // MARK: Randomness

    func draw(_ range: ClosedRange<UInt64>) -> UInt64 { UInt64.random(in: range, using: &random) }

    func happens(_ percent: UInt64) -> Bool { draw(0...99) < percent }

    func emptyDisk() -> SimulatedDisk {
        defer { nextStore += 1 }
        return SimulatedDisk(
            store: StoreID(high: nextStore, low: settings.seed), founder: settings.isFormed ? 0 : nil,
            partitions: settings.partitions, keepsRows: settings.whole != nil)
    }

    /// Schedules the next fault of a kind after an exponentially distributed delay.
    private func scheduleFault(_ kind: FaultKind) {
        let mean = kind.meanMicros(settings.faults)
        guard mean > 0 else { return }
        let share = Double(UInt64.random(in: 1...1_000_000, using: &faultTimes)) / 1_000_000
        let delay = 1_000 + UInt64(-Double(mean) * logarithm(share))
        events.plan(.fault(kind, number: nextFault), at: now + delay)
        nextFault += 1
    }

    private func inject(_ kind: FaultKind, number: Int) {
        guard isFaulty else { return }
        if settings.keptFaults?.contains(number) ?? true {
            let others = random
            random = SplitMix64(seed: settings.seed ^ UInt64(number + 1) << 32)
            if inject(kind) {
                happened.append(number)
                note("that was fault \(number)")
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

    func note(_ text: @autoclosure () -> String) {
        guard settings.traces else { return }
        let micros = String(now % 1_000)
        let padding = String(repeating: "0", count: 3 - micros.count)
        trace.append("\(now / 1_000).\(padding)\(micros) ms  \(text())")
    }

    /// Mixes values into the run's trace hash.
    func mark(_ values: UInt64...) {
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
            violation.faults = simulation.happened
            simulation.dissolve()
            throw violation
        }
    }

    /// Shuts down the hosts and releases their suspended tasks.
    private func dissolve() {
        for machine in machines {
            guard let process = machine.process else { continue }
            endHost(machine.index, process)
            closeFiles(machine.index, process)
        }
        whole?.stepping?.stop()
    }

    func run() throws -> SimulationReport {
        while let (time, event) = events.next() {
            now = time
            whole?.setClocks(now)
            report.events += 1
            try handle(event)
            if let machine = event.machine {
                inspect(machine)
                wakeHost(machine)
            }
            if let failure = failure { throw Violation(failure) }
            if !isFaulty, isSettled {
                try checkEnd()
                report.virtualMicros = now
                report.trace = trace
                addWholeNodeStatistics()
                dissolve()
                return report
            }
            guard now < settings.faultyMicros + settings.healMicros else {
                throw Violation("no progress after everything was healed: \(unsettled())")
            }
        }
        throw Violation("no scheduled event remains")
    }

    private func handle(_ event: EventQueue.Event) throws {
        switch event {
        case .tick(let machine, let number):
            guard let process = running(machine, number, event) else { return }
            events.plan(event, at: now + Self.tickMicros)
            observe(machine, process)
            take(process.client.handle(.tick), at: machine)
            take(process.server.handle(.tick, time: time), at: machine)
            leave(machine, process)
            retryRoutedCalls(machine, process)
            notifyClients(machine, process)
            control(machine, process)
            process.replication?.handleAll(.tick, now: now)
            finishRound(machine)
        case .arrive(let packet, let line, let connection):
            guard network.isCurrent(line, connection) else { return }
            try arrive(packet, line, event)
        case .raftSynced(let machine, let number, let count): raftSynced(machine, number, count, event)
        case .journalSynced(let machine, let number, let count): journalSynced(machine, number, count, event)
        case .identitySynced(let machine, let number, let instance):
            guard let process = running(machine, number, event) else { return }
            machines[machine].disk.incarnation = instance.incarnation
            machines[machine].disk.node = instance.node
            if settings.without?.startsEarly ?? false { begin(instance, machine, process) }
            take(process.client.handle(.incarnationPersisted), at: machine)
        case .snapshotEnded(let machine, let number, let partition, let replica):
            guard let process = running(machine, number, event) else { return }
            process.replication?.handle(.snapshotEnded(replica), of: partition, now: now)
            finishRound(machine)
        case .start(let machine): try start(machine)
        case .fault(let kind, let number): inject(kind, number: number)
        case .scripted(let kind): try inject(kind)
        case .refused(let asker, let peer):
            guard let process = machines[asker].process else { return }
            take(process.client.handle(.gone(peer)), at: asker)
        case .heal: heal()
        case .operator:
            operate()
            events.plan(.operator, at: now + Self.operatorMicros)
        case .hostRound(let machine, let number): hostRound(machine, number, event)
        case .apply(let machine, let number): applyTables(machine, number, event)
        case .exitAfterTrap(let machine, let number):
            if let node = running(machine, number, event)?.node { exitAfterTrap(machine, node) }
        case .world(let call): completeServiceCall(call)
        case .clientTurn(let index): if whole == nil { nextCall(index) } else { nextRequest(index) }
        case .clientConnects(let client, let link, let machine): acceptClientConnection(client, link, machine)
        case .clientLinked(let client, let link, let isOpen): linked(client, link, isOpen: isOpen)
        case .clientTick(let client): tickClient(client)
        case .clientTimeout(let index, let attempt):
            if clients[index].call != nil, clients[index].attempt == attempt { sendCall(index) }
        }
    }

    var time: Timestamp { Timestamp(rawValue: SimulatedClock.start + now) }

    /// Returns the event's process if it is running. If the process is paused, postpones the event until the
    /// pause ends.
    func running(_ machine: Int, _ number: Int, _ event: EventQueue.Event) -> SimulatedProcess? {
        guard let process = machines[machine].process, process.number == number else { return nil }
        guard process.pausedUntil <= now else {
            events.plan(event, at: process.pausedUntil)
            return nil
        }
        return process
    }

    func nextProcessNumber() -> Int {
        processCount += 1
        return processCount
    }
}
