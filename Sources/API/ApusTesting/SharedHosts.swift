import Apus
import ApusActorCore
import ApusBase
import ApusExecutor
import ApusProtocol
import ApusRuntime
import ApusStorage
import Logging
import Synchronization

/// The actor hosts behind `TestCluster`. They share one in-memory store, and each partition has one owner.
/// When a host is killed, its pending requests go to the new owner with their original IDs, as a client would
/// resend them. It is thread-safe.
final class SharedHosts: MonitoredHosts {
    private struct Node {
        var store: NodeStore
        var host: ActorHost
    }

    private struct Call {
        var request: ActorRequest
        var reply: @Sendable (Result<ActorReply, ActorError>) -> Void
        var attempt = 0
        var node = 0
        var token: RequestToken?
        let fence = StreamFence()
    }

    private struct State {
        var nodes: [Node?]
        /// The owning node of each partition.
        var owners: [Int]
        var epoch: UInt64 = 1
        var random: SplitMix64
        var calls: [UInt64: Call] = [:]
        /// The pending `activity()` calls, to which a killed host would never respond.
        var activityWaiters: [UInt64: CheckedContinuation<HostActivity?, Never>] = [:]
        var lastNumber: UInt64 = 0

        var runningNodes: [Int] { nodes.indices.filter { nodes[$0] != nil } }
    }

    let clock: ManualClock
    private let sharedStore = MemoryStore(partitions: 16)
    private let definitions: [any ActorKindDefinition]
    private let logger: Logger
    private let carrier = DirectCarrier()
    private let state: Mutex<State>

    init(
        _ definitions: [any ActorKindDefinition], count: Int, seed: UInt64, clock: ManualClock, logger: Logger
    ) {
        self.definitions = definitions
        self.clock = clock
        self.logger = logger
        let partitions = sharedStore.identity.ring.partitionCount
        var random = SplitMix64(seed: seed)
        let owners = (0..<partitions).map { $0 % count }.shuffled(using: &random)
        state = Mutex(State(nodes: Array(repeating: nil, count: count), owners: owners, random: random))
        carrier.ownerLookup.withLock { $0.find = { [weak self] partition in self?.host(of: partition) } }
        for node in 0..<count {
            startHost(node, owners.indices.filter { owners[$0] == node }, Epoch(rawValue: 1))
        }
        clock.onAdvance { [weak self] in
            for host in self?.hosts ?? [] { host.clockDidAdvance() }
        }
    }

    private func startHost(_ number: Int, _ partitions: [Int], _ epoch: Epoch) {
        let store = NodeStore(sharedStore, holds: false)
        let host = ActorHost(
            kinds: definitions, store: store, clock: clock, settings: .forTests, carrier: carrier,
            logger: logger
        ) { _ in }
        host.setRouter(self)
        state.withLock { $0.nodes[number] = Node(store: store, host: host) }
        for partition in partitions { store.grantOwnership(PartitionID(partition), epoch) }
    }

    private var hosts: [ActorHost] { state.withLock { $0.nodes.compactMap { $0?.host } } }

    private func host(of partition: PartitionID) -> ActorHost? {
        state.withLock { $0.nodes[$0.owners[Int(partition.rawValue)]]?.host }
    }

    func owner(of actor: ActorAddress) -> Int {
        state.withLock { $0.owners[partition(of: actor)] }
    }

    // MARK: Nodes

    func kill(_ number: Int) {
        let killed = state.withLock { state -> (node: Node, moved: [Int])? in
            guard state.nodes.indices.contains(number), state.runningNodes.count > 1,
                let node = state.nodes[number]
            else { return nil }
            state.nodes[number] = nil
            let moved = state.owners.indices.filter { state.owners[$0] == number }
            // Fence the node, so that its later writes are discarded.
            for partition in moved { node.store.revokeOwnership(PartitionID(partition)) }
            assignPartitions(moved, to: state.runningNodes, &state)
            return (node, moved)
        }
        guard let killed else { return }
        killed.node.host.abandon()
        endActivityWaits()
        let lost = state.withLock { $0.calls.filter { $0.value.node == number }.mapValues(\.attempt) }
        for (call, attempt) in lost.sorted(by: { $0.key < $1.key }) { send(call, replacing: attempt) }
        retryMessages(to: killed.moved)
    }

    func start(_ number: Int) {
        guard state.withLock({ $0.nodes.indices.contains(number) && $0.nodes[number] == nil }) else { return }
        startHost(number, [], Epoch(rawValue: 0))
        let moved = state.withLock { state -> [Int] in
            let share = state.owners.indices.shuffled(using: &state.random)
                .prefix(state.owners.count / state.runningNodes.count)
            for partition in share {
                state.nodes[state.owners[partition]]?.store.revokeOwnership(PartitionID(partition))
            }
            assignPartitions(Array(share), to: [number], &state)
            return Array(share)
        }
        retryMessages(to: moved)
    }

    private func partition(of actor: ActorAddress) -> Int {
        Int(sharedStore.identity.ring.partition(of: actor).rawValue)
    }

    private func assignPartitions(_ partitions: [Int], to nodes: [Int], _ state: inout State) {
        state.epoch += 1
        for partition in partitions {
            let next = nodes[Int.random(in: nodes.indices, using: &state.random)]
            state.owners[partition] = next
            state.nodes[next]?.store.grantOwnership(PartitionID(partition), Epoch(rawValue: state.epoch))
        }
    }

    private func retryMessages(to partitions: [Int]) {
        for host in hosts { for partition in partitions { host.retryMessages(to: PartitionID(partition)) } }
    }

    func shutDown() {
        let nodes = state.withLock { state in
            defer { state.nodes = state.nodes.map { _ in nil } }
            return state.nodes
        }
        for node in nodes { node?.host.abandon() }
        endActivityWaits()
    }

    private func endActivityWaits() {
        let waiters = state.withLock { exchange(&$0.activityWaiters, with: [:]) }
        for waiter in waiters.values { waiter.resume(returning: nil) }
    }

    /// Returns the combined activity of all hosts, or nil if the set of hosts changed during the call.
    func activity() async -> HostActivity? {
        await withCheckedContinuation { continuation in
            let number = state.withLock { state in
                state.lastNumber += 1
                state.activityWaiters[state.lastNumber] = continuation
                return state.lastNumber
            }
            Task {
                let activity = await self.pollHosts()
                let waiter = self.state.withLock { $0.activityWaiters.removeValue(forKey: number) }
                waiter?.resume(returning: activity)
            }
        }
    }

    private func pollHosts() async -> HostActivity? {
        var all = HostActivity()
        let hosts = hosts
        for host in hosts { all.add(await host.activity()) }
        let waits = state.withLock { !$0.calls.isEmpty && $0.calls.values.contains { $0.token == nil } }
        all.isBusy = all.isBusy || waits
        return hosts.elementsEqual(self.hosts, by: ===) ? all : nil
    }

    // MARK: ActorService

    var kinds: [String] { definitions.map(\.name).sorted() }

    func submit(
        _ request: ActorRequest, reply: @escaping @Sendable (Result<ActorReply, ActorError>) -> Void
    ) -> RequestToken {
        var request = request
        // Remove the deadline, because it is in real time and the nodes use virtual time.
        request.timeLeftMillis = nil
        let number = state.withLock { state in
            state.lastNumber += 1
            state.calls[state.lastNumber] = Call(request: request, reply: reply)
            return state.lastNumber
        }
        send(number, replacing: 0)
        return RequestToken(rawValue: number)
    }

    /// Sends a call to its current owner, unless attempt `previous` was already replaced. The check prevents
    /// two attempts from writing to the same streamed reply.
    private func send(_ number: UInt64, replacing previous: Int) {
        let work = state.withLock { state -> (Call, ActorHost)? in
            guard var call = state.calls[number], call.attempt == previous else { return nil }
            call.node = state.owners[partition(of: call.request.target)]
            call.attempt = call.attempt + 1
            call.token = nil
            state.calls[number] = call
            return state.nodes[call.node].map { (call, $0.host) }
        }
        guard let (call, host) = work else { return }
        let request = call.fence.prepare(call.request, attempt: call.attempt)
        let attempt = call.attempt
        let token = host.submit(request) { [weak self] result in self?.handleResult(number, result, attempt) }
        state.withLock { if $0.calls[number]?.attempt == attempt { $0.calls[number]?.token = token } }
    }

    private func handleResult(_ number: UInt64, _ result: Result<ActorReply, ActorError>, _ attempt: Int) {
        if case .failure(let error) = result, error.group == "node" {
            // The actor has moved or is about to move, so resend the call to its new owner.
            Task.detached { [weak self] in
                await Task.yield()
                self?.send(number, replacing: attempt)
            }
            return
        }
        let call = state.withLock { state in
            state.calls[number]?.attempt == attempt ? state.calls.removeValue(forKey: number) : nil
        }
        call?.reply(result)
    }

    var pendingCalls: [RequestToken: ActorRequest] {
        let calls = state.withLock { $0.calls }
        return Dictionary(uniqueKeysWithValues: calls.map { (RequestToken(rawValue: $0), $1.request) })
    }

    func fail(_ token: RequestToken, with error: ActorError) { removeCall(token)?.reply(.failure(error)) }

    func abandon(_ token: RequestToken) { _ = removeCall(token) }

    private func removeCall(_ token: RequestToken) -> Call? {
        let found = state.withLock { state in
            state.calls.removeValue(forKey: token.rawValue).map { ($0, state.nodes[$0.node]?.host) }
        }
        guard let (call, host) = found else { return nil }
        if let hostToken = call.token { host?.abandon(hostToken) }
        return call
    }

    func events(of kind: ActorKind) throws(ActorError) -> [String] {
        guard let host = hosts.first else { throw .moved }
        return try host.events(of: kind)
    }

    var virtualTime: UInt64? { clock.reading().wall.rawValue }
    func status() async -> Payload { await hosts.first?.status() ?? .null }
    func metrics() async -> [NodeMetric] { await hosts.first?.metrics() ?? [] }

    func list(kind: String?, after: ActorAddress?, limit: Int) async throws(ActorError) -> Payload {
        var pages: [ActorPage] = []
        for host in hosts {
            let document = try await host.list(kind: kind, after: after, limit: limit)
            pages.append(try ActorPage(document))
        }
        return ActorPage(merging: pages, limit: limit).document
    }
}

extension SharedHosts: ActorSearching {
    var attributeSchemas: [String: AttributeSchema] { hosts.first?.attributeSchemas ?? [:] }

    func search(_ search: ActorSearch) async throws(ActorError) -> SearchResult {
        var results: [SearchResult] = []
        for host in hosts { results.append(try await host.search(search)) }
        return SearchResult(merging: results, for: search)
    }
}

/// Delivers messages between actors directly to the host that owns the destination partition.
private final class DirectCarrier: PartitionCarrier {
    /// Wraps the closure that finds a partition's owner. If the closure were stored directly in a `Mutex`,
    /// Swift would wrap it in another reabstraction thunk on each access.
    struct OwnerLookup {
        var find: @Sendable (PartitionID) -> ActorHost? = { _ in nil }
    }

    let ownerLookup = Mutex(OwnerLookup())

    func sendBatch(_ batch: MessageBatch, _ done: @escaping @Sendable (BatchResult) -> Void) {
        guard let host = ownerLookup.withLock({ $0 }).find(batch.destination) else {
            return done(.unavailable)
        }
        host.deliver(batch, done)
    }
}
