import ApusBase
import ApusClusterCore
import HeapModule

/// Runs one real `Swim` failure detector per node in virtual time, with message loss, delays, crashes, pauses
/// and one-way cuts. All nodes remain cluster members.
///
/// A lost message models a connection that breaks with data in flight. Messages use the real encoding.
struct GossipCluster {
    enum Event {
        case tick(Int, process: UInt32)
        case arrive([UInt8], at: Int)
        case resume(Int)
    }

    private struct Entry: Comparable {
        var micros: UInt64
        var order: UInt64
        var event: Event
        static func < (a: Self, b: Self) -> Bool { (a.micros, a.order) < (b.micros, b.order) }
        static func == (a: Self, b: Self) -> Bool { a.order == b.order }
    }

    struct Process {
        /// The failure detector, or nil while the process is stopped.
        var swim: Swim?
        var incarnation: UInt32 = 1
        var isPaused = false
        /// The messages buffered while the process is paused.
        var bufferedMessages: [[UInt8]] = []
    }

    /// A change in one observer's view of a node.
    struct Change: Hashable {
        var micros: UInt64
        var observer: Int
        var node: Int
        var status: MemberStatus
    }

    /// The mesh's framing overhead per message.
    static let frameBytes = 12
    /// The one-way latency of a local network.
    static let latencyMicros: ClosedRange<UInt64> = 100...1_000
    /// The maximum number of messages buffered for a paused process.
    static let bufferedMessagesMax = 10_000

    let settings: SwimSettings
    var lossPercent: UInt64 = 0
    /// Nodes whose outgoing messages are dropped.
    var sendBlockedNodes: Set<Int> = []
    /// Nodes whose incoming messages are dropped.
    var receiveBlockedNodes: Set<Int> = []
    private(set) var processes: [Process]
    private(set) var nowMicros: UInt64 = 0
    private(set) var messageCount = 0
    private(set) var bytes = 0
    /// The changes since the last `takeChanges`.
    private(set) var changes: [Change] = []
    private(set) var isolatedNodes: Set<Int> = []
    private(set) var decodeFailures = 0
    private var heap = Heap<Entry>()
    private var nextOrder: UInt64 = 0
    var random: SplitMix64

    init(_ size: Int, settings: SwimSettings, seed: UInt64) {
        self.settings = settings
        random = SplitMix64(seed: seed)
        processes = Array(repeating: Process(), count: size)
        for index in 0..<size { start(index) }
    }

    static func node(_ index: Int) -> NodeID { NodeID(rawValue: UInt64(index + 1)) }
    private var now: Duration { .microseconds(Int64(nowMicros)) }
    private var tickMicros: UInt64 { UInt64(settings.tickInterval.wholeMicroseconds) }

    // MARK: Time

    private mutating func schedule(_ event: Event, at micros: UInt64) {
        heap.insert(Entry(micros: micros, order: nextOrder, event: event))
        nextOrder += 1
    }

    mutating func run(for duration: Duration) { run(until: nowMicros + UInt64(duration.wholeMicroseconds)) }

    /// Runs until `end`, or until `shouldStop` returns true. `shouldStop` is called after each instant at
    /// which a member's status changed.
    mutating func run(until end: UInt64, shouldStop: (borrowing Self) -> Bool = { _ in false }) {
        var checkedChangeCount = changes.count
        while let next = heap.min, next.micros <= end {
            if changes.count != checkedChangeCount, next.micros > nowMicros {
                checkedChangeCount = changes.count
                if shouldStop(self) { return }
            }
            heap.removeMin()
            nowMicros = next.micros
            perform(next.event)
        }
        nowMicros = end
    }

    private mutating func perform(_ event: Event) {
        switch event {
        case .tick(let index, let process):
            guard processes[index].swim != nil, processes[index].incarnation == process else { return }
            if !processes[index].isPaused { handle(.tick, at: index) }
            schedule(event, at: nowMicros + tickMicros)
        case .arrive(let message, let index):
            guard processes[index].swim != nil else { return }
            if processes[index].isPaused {
                if processes[index].bufferedMessages.count < Self.bufferedMessagesMax {
                    processes[index].bufferedMessages.append(message)
                }
            } else {
                receive(message, at: index)
            }
        case .resume(let index): resume(index)
        }
    }

    // MARK: Processes

    private mutating func start(_ index: Int) {
        let current = Incarnation(rawValue: processes[index].incarnation)
        processes[index].swim = Swim(
            Self.node(index), current, settings: settings, seed: random.next(), now: now)
        handle(.members(listedNodes), at: index)
        schedule(
            .tick(index, process: current.rawValue),
            at: nowMicros + UInt64.random(in: 0..<tickMicros, using: &random)
        )
    }

    private var listedNodes: [Swim.ListedNode] {
        processes.enumerated().map {
            Swim.ListedNode(Self.node($0), Incarnation(rawValue: $1.incarnation), isUp: true)
        }
    }

    /// Ends a process abruptly. If `isKilled`, its connections close immediately. Otherwise it just stops
    /// responding.
    mutating func crash(_ index: Int, isKilled: Bool) {
        let incarnation = processes[index].incarnation
        processes[index] = Process(incarnation: incarnation)
        isolatedNodes.remove(index)
        guard isKilled else { return }
        for other in processes.indices where processes[other].swim != nil {
            handle(.linkChanged(Self.node(index)), at: other)
        }
    }

    /// Starts a new incarnation and announces it to all nodes.
    mutating func restart(_ index: Int) {
        processes[index].incarnation += 1
        start(index)
        for other in processes.indices where processes[other].swim != nil {
            handle(.members(listedNodes), at: other)
        }
    }

    mutating func pause(_ index: Int, for duration: Duration) {
        processes[index].isPaused = true
        schedule(.resume(index), at: nowMicros + UInt64(duration.wholeMicroseconds))
    }

    /// Resumes a paused process. It handles its overdue tick either before or after its buffered messages, at
    /// random.
    private mutating func resume(_ index: Int) {
        guard processes[index].isPaused else { return }
        processes[index].isPaused = false
        let waiting = processes[index].bufferedMessages
        processes[index].bufferedMessages = []
        let isTickFirst = Bool.random(using: &random)
        if isTickFirst { handle(.tick, at: index) }
        for message in waiting { receive(message, at: index) }
        if !isTickFirst { handle(.tick, at: index) }
    }

    // MARK: Messages

    private mutating func receive(_ message: [UInt8], at index: Int) {
        guard let message = try? SwimMessage.decode(message) else {
            decodeFailures += 1
            return
        }
        handle(.message(message), at: index)
    }

    private mutating func handle(_ event: Swim.Event, at index: Int) {
        let now = now
        guard let effects = processes[index].swim?.handle(event, now: now) else { return }
        for effect in effects {
            switch effect {
            case .send(let message, let node): send(message, from: index, to: Int(node.rawValue) - 1)
            case .changed(let node, let status):
                changes.append(
                    Change(
                        micros: nowMicros, observer: index, node: Int(node.rawValue) - 1, status: status))
            case .isolationChanged(let isIsolated):
                if isIsolated { isolatedNodes.insert(index) } else { isolatedNodes.remove(index) }
            case .accused, .stalled, .succeeded: break
            }
        }
    }

    private mutating func send(_ message: SwimMessage, from sender: Int, to receiver: Int) {
        let encoded = message.encoded()
        messageCount += 1
        bytes += encoded.count + Self.frameBytes
        guard !sendBlockedNodes.contains(sender), !receiveBlockedNodes.contains(receiver) else { return }
        if lossPercent > 0, UInt64.random(in: 0..<100, using: &random) < lossPercent { return }
        let latency = UInt64.random(in: Self.latencyMicros, using: &random)
        schedule(.arrive(encoded, at: receiver), at: nowMicros + latency)
    }

    // MARK: Inspection

    mutating func takeChanges() -> [Change] {
        defer { changes = [] }
        return changes
    }

    mutating func resetTraffic() { (messageCount, bytes) = (0, 0) }

    /// Returns whether every other running process considers the node unreachable.
    func isKnownUnreachable(_ index: Int) -> Bool {
        processes.indices.allSatisfy { other in
            guard other != index, let swim = processes[other].swim else { return true }
            return swim.members[Self.node(index)]?.state == .unreachable
        }
    }
}
