import Apus
import ApusBase
import ApusClusterCore
import ApusExecutor
import ApusProtocol
import ApusRuntime
import Synchronization
import TestTiers
import Testing

@testable import ApusCluster

/// A reading of both the monotonic clock and the wall clock. Workflow sleeps use the wall clock, which the
/// system may adjust during a test.
struct DualClockReading {
    private let wall = SystemClock().reading().wall
    private let steady = ContinuousClock.now

    /// Returns the larger of the two clocks' elapsed times.
    func elapsedSince(_ earlier: DualClockReading) -> Duration {
        max(wall.since(earlier.wall), steady - earlier.steady)
    }
}

/// Sleeps, and then records the time at which it woke.
struct Sleeper: DurableActor {
    static let sleepDuration = Duration.seconds(3)
    /// The times at which each actor's timer fired.
    static let fireTimes = Mutex<[String: [DualClockReading]]>([:])

    struct State: DurableState { var rung = 0 }
    struct Queues: Declarations {
        let names = Queue<String>()
    }
    struct Actions: Declarations {
        let rung = Query<Int> { $0.state.rung }
    }
    func run(_ workflow: inout Workflow<Self>) async throws {
        let name = try await workflow.next("name", from: \.names).body
        try await workflow.sleep("nap", for: Self.sleepDuration)
        try await workflow.step("ring") {
            Self.fireTimes.withLock { $0[name, default: []].append(DualClockReading()) }
        } commit: {
            $0.state.rung += 1
        }
    }
}

/// Simulates an actor that crashes its node: its only step blocks until the test crashes the node.
struct CrashingActor: DurableActor {
    static let tries = Atomic<Int>(0)

    struct State: DurableState {}
    func run(_ workflow: inout Workflow<Self>) async throws {
        try await workflow.step("deadly", retry: .forever) {
            Self.tries.add(1, ordering: .relaxed)
            try await Task.sleep(for: .seconds(600))
        }
    }
}

/// Runs a sequence of slow steps.
struct Worker: DurableActor {
    /// The number of attempts started, by actor key and step.
    static let attemptCounts = Mutex<[String: Int]>([:])
    static let stepCount = 8

    struct State: DurableState {}
    func run(_ workflow: inout Workflow<Self>) async throws {
        let key = "\(workflow.key)"
        for thing in 0..<Self.stepCount {
            try await workflow.step("thing-\(thing)") {
                Self.attemptCounts.withLock { $0["\(key) \(thing)", default: 0] += 1 }
                try await Task.sleep(for: .milliseconds(300))
            }
        }
    }
}

@Suite("Timers, steps and crash loops across ownership changes", .serialized)
struct ActorTroubleTests {
    private typealias Cluster = ActorCluster

    #if SYSTEM_TIER
    @Test("D42: timers take effect once and never early across repeated ownership changes", .systemTier)
    func timersFireOnceAcrossMoves() async throws {
        let running = try Cluster()
        let map = try await running.startAll()
        let client = try running.service(1)
        let victim = try #require(map.partitions.compactMap(\.owner?.node).first { $0 != ClusterLab.node(1) })
        let number = Int(victim.rawValue)
        var begun: [String: DualClockReading] = [:]
        for (index, key) in Cluster.keys.enumerated() {
            _ = try await Cluster.send(client, "sleeper", key, .getOrCreate(input: nil))
            begun[key] = DualClockReading()
            _ = try await Cluster.send(
                client, "sleeper", key, .send(queue: "names", body: Payload("\"\(key)\"")),
                as: .session(SessionID(high: 3, low: 3), sequence: UInt64(index + 1), acknowledged: 0))
        }
        // Crash and restart a node, so that its timers move to other nodes and some move back.
        try await running.failNode(number)
        try await running.start(number)
        for key in Cluster.keys {
            try await withTimeout("the alarm of \(key)") {
                while try await Cluster.fireCount(client, key) == 0 { await Task.yield() }
            }
        }
        _ = try await running.waitUntilSettled(3)
        let rings = Sleeper.fireTimes.withLock { $0 }
        for key in Cluster.keys {
            #expect(try await Cluster.fireCount(client, key) == 1)
            let times = try #require(rings[key])
            // The step repeats if its record was lost in a failover, but it never runs early.
            for time in times {
                let slept = time.elapsedSince(begun[key] ?? time)
                #expect(slept >= Sleeper.sleepDuration, "\(key) rang after \(slept)")
            }
        }
        await running.stop()
    }

    @Test("D31: draining a node with busy actors neither interrupts nor repeats a step", .systemTier)
    func drainInterruptsNoStep() async throws {
        let running = try Cluster()
        let map = try await running.startAll()
        let client = try running.service(1)
        let victim = try #require(map.partitions.compactMap(\.owner?.node).first { $0 != ClusterLab.node(1) })
        for key in Cluster.keys {
            _ = try await Cluster.send(client, "worker", key, .getOrCreate(input: nil))
        }
        let member = try #require(running.members[Int(victim.rawValue)])
        #expect(await member.handOff(within: .seconds(30)) == 0)
        for key in Cluster.keys {
            try await withTimeout("the end of the work of \(key)") {
                while try await !Cluster.description(client, "worker", key).contains("completed") {
                    try await Task.sleep(for: .milliseconds(20))
                }
            }
        }
        let begun = Worker.attemptCounts.withLock { $0 }
        #expect(begun.count == Cluster.keys.count * Worker.stepCount)
        #expect(begun.allSatisfy { $0.value == 1 }, "\(begun.filter { $0.value > 1 })")
        await running.stop()
    }

    @Test(
        "D37 W13: an actor that repeatedly crashes nodes is quarantined while others are served", .systemTier)
    func crashingActorIsQuarantined() async throws {
        // Disable graceful handover, which would reset the count of consecutive crashes.
        let running = try Cluster(asksOwners: false)
        let map = try await running.startAll()
        let partition = map.constants.ring.partition(of: try Cluster.address("deadly", "d"))
        _ = try await Cluster.send(try running.service(1), "deadly", "d", .getOrCreate(input: nil))
        var (seen, dead, deaths) = (0, Set<NodeID>(), 0)
        var status = ""
        while true {
            let (mapCache, client) = (try running.firstMember.control.maps, try running.firstMember.service)
            let former = seen
            status = try await withTimeout("another try, or the end of them") {
                while true {
                    let status = try await Cluster.description(client, "deadly", "d")
                    if status.contains("stalled") || CrashingActor.tries.load(ordering: .relaxed) > former {
                        return status
                    }
                    try await Task.sleep(for: .milliseconds(10))
                }
            }
            if status.contains("stalled") { break }
            seen = CrashingActor.tries.load(ordering: .relaxed)
            let owner = try #require(mapCache.map?[partition]?.owner?.node)
            (deaths, _) = (deaths + 1, dead.insert(owner))
            #expect(deaths <= 10)
            guard deaths <= 10 else { break }
            try await running.failNode(Int(owner.rawValue))
            try await running.start(Int(owner.rawValue))
            _ = try await running.waitUntilSettled(3)
        }
        print("parked after \(deaths) processes on \(dead.count) nodes, \(seen) tries")
        #expect(status.contains("quarantined"), "\(status)")
        #expect(dead.count > 1, "it followed the actor")
        // The actor remains quarantined on its next owner, and other actors remain available.
        let tries = CrashingActor.tries.load(ordering: .relaxed)
        let owner = try #require(try running.firstMember.control.maps.map?[partition]?.owner?.node)
        try await running.failNode(Int(owner.rawValue))
        let client = try running.firstMember.service
        #expect(try await Cluster.description(client, "deadly", "d").contains("quarantined"))
        for key in Cluster.keys { #expect(try await Cluster.count(client, key) == 0) }
        #expect(CrashingActor.tries.load(ordering: .relaxed) == tries)
        await running.stop()
    }
    #endif
}

extension ActorCluster {
    fileprivate var firstMember: ClusterMember {
        get throws { try #require(members.keys.min().flatMap { members[$0] }) }
    }

    fileprivate static func fireCount(_ service: ClusterService, _ key: String) async throws -> Int {
        guard
            case .output(let output) = try await send(service, "sleeper", key, .action("rung", input: .null))
        else { throw ClusterLab.Failure.stopped }
        return Int(output.text) ?? -1
    }

    fileprivate static func description(
        _ service: ClusterService, _ kind: String, _ key: String
    ) async throws -> String {
        guard case .document(let text) = try await send(service, kind, key, .describe) else {
            throw ClusterLab.Failure.stopped
        }
        return text.text
    }
}
