import ArgumentParser
import Dispatch
import Simulator

/// The `simulate` command.
@main
struct Simulate: ParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "simulate",
        abstract: "Runs clusters in virtual time, with faults, and checks that nothing is lost.",
        discussion: """
            The seed determines the cluster's size, its clients and its faults, on every machine. After the \
            faults are healed, the cluster's final state must agree with the responses that clients received.

            simulate --seeds 1000             seeds 0 to 999
            simulate --minutes 5 --from 7000  as many as fit into five minutes
            simulate --seed 42                one seed, with everything that happened in it
            simulate --seed 42 --shrink       the fewest faults with which it still fails
            simulate --whole --seeds 100      nodes with real actors, workflows and messages in them
            simulate --gossip                 failure detectors of 3, 100 and 1,000 nodes, as a table
            simulate --control-plane 100      control traffic and failover time of 100 nodes
            simulate --control-plane 100 --drill  the same nodes, through a zone's loss and an upgrade

            --gossip measures detection time, false suspicions and traffic. It takes several minutes.

            On a violation or a timeout, the program prints a command that reproduces it, and exits with 1.
            """)

    @Option(help: "Runs this seed only, and prints what happened in it.") var seed: UInt64?
    @Option(help: "The number of seeds. (default: 1000)") var seeds: UInt64?
    @Option(help: "Runs seeds for this many minutes of real time.") var minutes: Double?
    @Option(help: "The first seed.") var from: UInt64 = 0
    @Option(help: "The number of machines. (default: 3 or 5, by seed)") var machines: Int?
    @Option(help: "The number of replicas. (default: 2 or 3, by seed)") var copies: Int?
    @Option(help: "Disables a replication rule, such as R5, to verify that the checks detect it.")
    var without: String?
    @Flag(help: "Runs whole nodes, with real actors and workflows in them, in place of counters.")
    var whole = false
    @Flag(help: "Also makes one node slow. Use it with --faulty-millis 30000 or more.")
    var slowNode: Bool = false
    @Flag(help: "Replaces the faults with one lasting broken link, and checks for progress.")
    var brokenLink: Bool = false
    @Flag(help: "Also damages state stores and journals, and fills disks.") var storage: Bool = false
    @Flag(help: "Replaces, restarts and moves nodes, which dial only the addresses that they know.")
    var lifeCycle: Bool = false
    @Option(help: "The minimum number of in-sync replicas.") var inSyncMin: Int = 1
    @Flag(help: "Finds the fewest faults with which the seed still fails.") var shrink = false
    @Option(
        help: ArgumentHelp(
            "Injects only these faults of the plan, or none.", valueName: "numbers"))
    var faults: String?
    @Option(help: "Ends the faulty phase after this many virtual milliseconds.") var faultyMillis: UInt64?
    @Flag(help: "Continues after a violation, and lists all seeds that fail.") var keepGoing = false
    @Option(
        help: "The timeout for each seed in real time. Ignored with --shrink.")
    var patienceSeconds: UInt32 = 300
    @Flag(help: "Measures the failure detector in place of running clusters.") var gossip = false
    @Option(
        help: ArgumentHelp(
            "The cluster sizes for --gossip. (default: 3,100,1000)",
            valueName: "numbers"))
    var nodes: String?
    @Option(help: "The probe interval in milliseconds. (default: 1000)")
    var periodMillis: Int?
    @Option(help: ArgumentHelp("Measures the control plane of a cluster of this size.", valueName: "nodes"))
    var controlPlane: Int?
    @Option(help: "The number of partitions for --control-plane. (default: 256)") var partitions: Int?
    @Flag(help: "Takes the cluster of --control-plane through the loss of a zone and a rolling upgrade.")
    var drill: Bool = false

    func validate() throws {
        if drill, controlPlane == nil { throw ValidationError("--drill needs --control-plane") }
        if let controlPlane, !(3...1_000 ~= controlPlane) {
            throw ValidationError("--control-plane takes 3 to 1000 nodes")
        }
        if let partitions,
            controlPlane == nil || partitions.nonzeroBitCount != 1 || !(1...65_536 ~= partitions)
        {
            throw ValidationError("--partitions needs --control-plane, and takes a power of two up to 65536")
        }
        if seed != nil, seeds != nil || minutes != nil {
            throw ValidationError("--seed runs one seed; it goes with neither --seeds nor --minutes")
        }
        if seeds != nil, minutes != nil { throw ValidationError("either --seeds or --minutes") }
        if slowNode, whole { throw ValidationError("--slow-node cannot be combined with --whole") }
        if brokenLink, whole { throw ValidationError("--broken-link cannot be combined with --whole") }
        if storage, whole { throw ValidationError("--storage cannot be combined with --whole") }
        let changesPlan: Bool = machines != nil || copies != nil || faultyMillis != nil
        if lifeCycle, whole || storage || slowNode || brokenLink || changesPlan {
            throw ValidationError("--life-cycle derives its whole plan from the seed")
        }
        if inSyncMin < 1 { throw ValidationError("--in-sync-min must be at least 1") }
        if shrink, seed == nil { throw ValidationError("--shrink needs a --seed that fails") }
        if let machines, !(1...9 ~= machines) { throw ValidationError("1 to 9 machines") }
        if let copies, !(1...5 ~= copies) { throw ValidationError("1 to 5 copies") }
        if let minutes, !(minutes > 0) { throw ValidationError("--minutes must be positive") }
        if patienceSeconds == 0 { throw ValidationError("--patience-seconds must be positive") }
        if let without, !SimulationSettings.ruleNames.contains(where: { $0 == without }) {
            throw ValidationError("--without knows \(SimulationSettings.ruleNames.joined(separator: ", "))")
        }
        if !gossip, nodes != nil || periodMillis != nil {
            throw ValidationError("--nodes and --period-millis go with --gossip")
        }
        if gossip, seeds != nil || minutes != nil || whole || shrink || machines != nil || copies != nil {
            throw ValidationError("--gossip takes --nodes, --period-millis and --seed only")
        }
        if gossipSizes == nil { throw ValidationError("--nodes takes numbers from 2 to 4096, like 3,100") }
        if let periodMillis, !(100...60_000 ~= periodMillis) {
            throw ValidationError("--period-millis is from 100 to 60000")
        }
        if faults != nil, keptFaults == nil {
            throw ValidationError("--faults takes numbers like 3,17, or none")
        }
    }

    func run() throws {
        if let controlPlane, drill {
            try drillControlPlane(nodes: controlPlane)
        } else if let controlPlane {
            try measureControlPlane(nodes: controlPlane)
        } else if gossip {
            measureGossip()
        } else if let seed {
            if shrink { try shrinkPlan(of: seed) } else { try runOne(seed) }
        } else {
            try runMany()
        }
    }

    private func measureControlPlane(nodes: Int) throws {
        let load = try ControlPlaneLoad(nodes: nodes, partitions: partitions ?? 256, seed: seed ?? 1)
        print(
            """
            \(nodes) nodes, \(load.voters) voters, a partition map of \(load.mapBytes) bytes
            partitions per node: \(load.owned.lowerBound) to \(load.owned.upperBound)
            busiest idle node: \(load.messagesPerSecond) messages/s, \(load.bytesPerSecond) bytes/s
            failover: \(load.failoverMillis) ms, \(load.failoverBytes) bytes at the busiest node
            """)
    }

    private func drillControlPlane(nodes: Int) throws {
        var drill = try ControlPlaneDrill(nodes: nodes, partitions: partitions ?? 256, seed: seed ?? 1)
        for stage in ControlPlaneDrill.Stage.allCases {
            let cost: ControlPlaneDrill.Measurement = try drill.perform(stage)
            print(
                "\(stage.rawValue): \(cost.virtualMillis) ms, \(cost.logEntryCount) log entries,",
                "\(cost.movedReplicaCount) moved replicas, \(cost.busiestBytes) bytes at the busiest node")
        }
    }

    private var gossipSizes: [Int]? {
        let numbers = (nodes ?? "3,100,1000").split(separator: ",").map { Int($0) }
        let sizes = numbers.compactMap { $0 }
        return sizes.count == numbers.count && sizes.allSatisfy { 2...4_096 ~= $0 } ? sizes : nil
    }

    private func measureGossip() {
        for line in GossipTable.header { print(line) }
        let period = periodMillis.map { Duration.milliseconds($0) }
        for size in gossipSizes ?? [] {
            for scenario in GossipTable.scenarios(nodes: size, seed: seed ?? 1, period: period) {
                print(GossipTable.row(scenario, scenario.run()))
            }
        }
    }

    private var keptFaults: Set<Int>? {
        guard let faults else { return nil }
        if faults == "none" { return [] }
        let numbers = faults.split(separator: ",").map { Int($0) }
        return numbers.contains(nil) ? nil : Set(numbers.compactMap { $0 })
    }

    private func settings(_ seed: UInt64) -> SimulationSettings {
        var settings = SimulationSettings.plan(whole: whole, seed: seed, machines: machines, copies: copies)
        if lifeCycle { settings = .lifeCycle(seed: seed) }
        if let without { settings.disable(rule: without) }
        if let faultyMillis { settings.faultyMicros = faultyMillis * 1_000 }
        settings.keptFaults = keptFaults
        settings.inSyncMin = inSyncMin
        if storage { settings.addStorageFaults() }
        if brokenLink { settings.breakOneLink() }
        if slowNode { settings.addSlowNode() }
        return settings
    }

    /// Runs a simulation with a real-time watchdog, because virtual time does not advance in an infinite
    /// loop.
    private func runWithWatchdog(_ settings: SimulationSettings) throws(Violation) -> SimulationReport {
        let timer = DispatchSource.makeTimerSource()
        timer.schedule(deadline: .now() + .seconds(Int(patienceSeconds)))
        timer.setEventHandler { [self] in
            print("seed \(settings.seed): it has not ended after \(patienceSeconds) s of real time")
            print("To repeat it: \(settings.command(machines: machines, copies: copies))")
            Self.exit(withError: ExitCode(1))
        }
        timer.activate()
        defer { timer.cancel() }
        return try Simulation.run(settings)
    }

    private func runOne(_ seed: UInt64) throws {
        var settings = settings(seed)
        settings.isTracing = true
        do {
            let report = try runWithWatchdog(settings)
            for line in report.trace { print(line) }
            print(settings.summary)
            print(
                "seed \(seed): \(report.virtualMicros / 1_000) virtual ms, \(report.events) events,",
                "\(report.acknowledgedCount) answers,",
                whole ? "\(report.records) turns, \(report.effects) effects," : "",
                "trace hash \(String(report.traceHash, radix: 16))")
        } catch {
            for line in error.trace { print(line) }
            print(settings.summary)
            try fail(settings, error)
        }
    }

    private func runMany() throws {
        var progress = Progress()
        var seed = from
        var failed: [UInt64] = []
        let end = minutes.map { ContinuousClock.now + .seconds($0 * 60) }
        while end.map({ ContinuousClock.now < $0 }) ?? (seed - from < seeds ?? 1_000) {
            do { progress.add(try runWithWatchdog(settings(seed))) } catch {
                progress.clear()
                guard keepGoing else {
                    progress.printSummary()
                    try fail(settings(seed), error)
                }
                print("seed \(seed): \(error)")
                failed.append(seed)
            }
            seed += 1
        }
        progress.printSummary()
        guard failed.isEmpty else {
            print("\(failed.count) seeds fail: \(failed)")
            throw ExitCode(1)
        }
    }

    private func shrinkPlan(of seed: UInt64) throws {
        let smallest = Simulation.shrink(settings(seed)) { smaller in
            print("still fails with \(smaller.keptFaults?.count ?? 0) faults")
        }
        do {
            _ = try Simulation.run(smallest)
            print("seed \(seed) does not fail")
        } catch {
            print(smallest.summary)
            try fail(smallest, error)
        }
    }

    private func fail(_ settings: SimulationSettings, _ violation: Violation) throws -> Never {
        print("seed \(settings.seed): \(violation)")
        print("To repeat it: \(settings.command(machines: machines, copies: copies))")
        throw ExitCode(1)
    }
}
