import ApusBase
import Foundation
import NIOCore
import NIOHTTP1
import Synchronization
import TestAids

/// Runs a cluster of node processes with mutual TLS, and the mock services. Each node keeps its ports and
/// data directory across restarts.
final class ClusterFixture: LoadTarget {
    struct Member: Sendable {
        let index: Int
        let data: String
        let port: Int
        let meshPort: Int
        /// The node ID, or 0 before the node has joined.
        var node = 0
        var process: ChildProcess?
    }

    struct Setup: Sendable {
        var size = 3
        /// Whether mesh traffic passes through a fault-injecting proxy.
        var hasNetwork = false
        /// Whether the cluster is bootstrapped and joined before the test body runs.
        var isFormed = true
        /// The body of `/cluster/init`.
        var founding = "{}"
        /// Additional arguments for each node.
        var arguments: [String] = []
        var log = "notice"
        /// The node executable.
        var program = "announced"
        /// Additional environment variables for each node.
        var environment: [String: String] = [:]
    }

    let directory: String
    let setup: Setup
    /// The fault-injecting proxy, or nil if the nodes connect to each other directly.
    let network: ClusterNetwork?
    private let world: MockServicesProcess
    private let members: Mutex<[Member]>
    private let next = Atomic<Int>(0)

    var outsidePort: Int { world.port }

    private init(directory: String, _ setup: Setup) async throws {
        self.directory = directory
        self.setup = setup
        let size = setup.size
        let ports = try (0..<2 * size).map { _ in try FreePorts.take() }
        network =
            setup.hasNetwork
            ? try await ClusterNetwork(ports: (0..<size).map { ports[2 * $0 + 1] }) : nil
        world = try await MockServicesProcess()
        members = Mutex(
            (0..<size).map {
                Member(
                    index: $0, data: directory + "/node\($0)", port: ports[2 * $0],
                    meshPort: ports[2 * $0 + 1])
            })
    }

    /// Runs `body` with a fully replicated cluster, and then stops all processes.
    static func with<Value>(
        _ setup: Setup = Setup(), _ body: (ClusterFixture) async throws -> Value
    ) async throws -> Value {
        let directory = NSTemporaryDirectory() + "apus-cluster-\(UUID().uuidString.prefix(8))"
        try FileManager.default.createDirectory(atPath: directory, withIntermediateDirectories: true)
        let fixture = try await ClusterFixture(directory: directory, setup)
        do {
            try await fixture.startAll()
            if setup.isFormed { try await fixture.form() }
            let value = try await body(fixture)
            try await fixture.end()
            try FileManager.default.removeItem(atPath: directory)
            return value
        } catch {
            print("the test's files are in \(directory)")
            for member in fixture.all {
                print("node \(member.index)'s last words:\n\(member.process?.output.text ?? "")")
            }
            try await fixture.end()
            throw error
        }
    }

    private func end() async throws {
        for member in all { try await member.process?.terminateAtOnce() }
        try await world.process.terminateAtOnce()
        await network?.end()
    }

    // MARK: Nodes

    var all: [Member] { members.withLock { $0 } }

    /// Starts a node and waits until it listens.
    func start(_ index: Int) async throws {
        let process = try spawn(index)
        _ = try await process.line(containing: "listening on ", within: .seconds(60))
        members.withLock { $0[index].process = process }
    }

    /// Starts all nodes concurrently and waits until they listen.
    func startAll() async throws {
        try await withThrowingTaskGroup(of: Void.self) { group in
            for member in all { group.addTask { [self] in try await start(member.index) } }
            try await group.waitForAll()
        }
    }

    /// Restarts a node and waits until the cluster reports its new incarnation as up.
    func startAgain(_ index: Int, within limit: Duration = .seconds(60)) async throws {
        let before = try await incarnation(index)?.number ?? .max
        try await start(index)
        let deadline = ContinuousClock.now + limit
        while ContinuousClock.now < deadline {
            if let now = try await incarnation(index), now.isUp, now.number > before { return }
            try await Task.sleep(for: .milliseconds(20))
        }
        throw DeadlineExceeded(what: "the next incarnation of node \(index)", limit: limit)
    }

    /// Returns a node's incarnation and whether it is up, according to the first node.
    private func incarnation(_ index: Int) async throws -> (number: Int, isUp: Bool)? {
        let answer = try await HTTPClient().send(.GET, "/cluster/nodes", port: all[0].port)
        let nodes = answer.json["nodes"] as? [[String: Any]] ?? []
        let node = nodes.first { $0["node"] as? Int == all[index].node }
        return (node?["incarnation"] as? Int).map { ($0, node?["state"] as? String == "up") }
    }

    /// Starts a node process without waiting. `data` overrides the data directory, and `ports` overrides the
    /// client and mesh ports, so that a second process can run beside the node.
    func spawn(_ index: Int, data: String? = nil, ports: (Int, Int)? = nil) throws -> ChildProcess {
        let member = all[index]
        let (port, meshPort) = ports ?? (member.port, member.meshPort)
        let host = network == nil ? "127.0.0.1" : ClusterNetwork.host(index)
        var arguments = [
            "serve", "--data", data ?? member.data, "--listen", "127.0.0.1:\(port)", "--mesh",
            "\(host):\(meshPort)",
        ]
        if let network {
            arguments += ["--advertise", network.advertised[index], "--dial-from", host]
        }
        return try ChildProcess(
            try Programs.path(setup.program), arguments + setup.arguments,
            environment: world.environment.merging(["APUS_LOG": setup.log]) { $1 }
                .merging(setup.environment) { $1 })
    }

    /// Registers a spawned process as the node, so that the fixture stops it.
    func adopt(_ process: ChildProcess, as index: Int) { members.withLock { $0[index].process = process } }

    /// Sends SIGTERM and waits for the process to exit.
    func stop(_ index: Int) async throws {
        let process = members.withLock { members in
            defer { members[index].process = nil }
            return members[index].process
        }
        process?.send(SIGTERM)
        try await process?.waitForEnd()
    }

    /// Sends SIGKILL to all nodes at once.
    func killAll() async throws {
        let processes = members.withLock { members in
            let processes = members.compactMap(\.process)
            for index in members.indices { members[index].process = nil }
            return processes
        }
        for process in processes { process.send(SIGKILL) }
        for process in processes { try await process.waitForEnd() }
    }

    /// Sends SIGKILL and waits for the process to exit.
    func kill(_ index: Int) async throws {
        let process = members.withLock { members in
            defer { members[index].process = nil }
            return members[index].process
        }
        process?.send(SIGKILL)
        try await process?.waitForEnd()
    }

    // MARK: The cluster

    /// Bootstraps the cluster on the first node, joins the others, and waits for full replication.
    private func form() async throws {
        let client = HTTPClient()
        let first = all[0]
        try await order(client, first, "/cluster/init", setup.founding)
        let token = try await token(client)
        for member in all.dropFirst() { try await join(client, member, with: token) }
        try await waitUntilFullyReplicated(client)
        try await learnNodes(client)
    }

    /// Creates a join token on the first node.
    func token(_ client: HTTPClient) async throws -> String {
        try await order(client, all[0], "/cluster/tokens", #"{"uses": 9}"#).json["token"] as? String ?? ""
    }

    /// Joins a node to the first node's cluster.
    func join(_ client: HTTPClient, _ member: Member, with token: String) async throws {
        let body = #"{"seed": "127.0.0.1:\#(all[0].port)", "token": "\#(token)"}"#
        try await order(client, member, "/cluster/join", body)
    }

    /// Reads the ID of each node.
    private func learnNodes(_ client: HTTPClient) async throws {
        for member in all {
            let answer = try await client.send(.GET, "/cluster", port: member.port)
            members.withLock { $0[member.index].node = answer.json["node"] as? Int ?? 0 }
        }
    }

    /// Sends a command to one node, and retries until it succeeds.
    @discardableResult
    func order(
        _ client: HTTPClient, _ member: Member, _ path: String, _ body: String,
        within limit: Duration = .seconds(60)
    ) async throws -> Answer {
        let deadline = ContinuousClock.now + limit
        var last = "nothing"
        while ContinuousClock.now < deadline {
            do {
                let answer = try await client.send(.POST, path, body, port: member.port)
                if 200..<300 ~= answer.status { return answer }
                last = answer.text
            } catch { last = "\(error)" }
            try await Task.sleep(for: .milliseconds(50))
        }
        throw DeadlineExceeded(what: "\(path) at node \(member.index) (last: \(last))", limit: limit)
    }

    /// Waits until every partition has an owner and all its in-sync replicas.
    ///
    /// With `isSupervised`, restarts the nodes that exit after being declared down, and waits until every
    /// node reports a healthy cluster, because an isolated node has a stale map.
    func waitUntilFullyReplicated(
        _ client: HTTPClient, isSupervised: Bool = false, within limit: Duration = .seconds(120)
    ) async throws {
        let deadline = ContinuousClock.now + limit
        var last = "nothing"
        while ContinuousClock.now < deadline {
            for member in all where isSupervised && member.process?.isRunning == false {
                try await start(member.index)
            }
            let running = all.filter { $0.process != nil }
            var isWhole = !running.isEmpty
            for member in isSupervised ? all : Array(running.prefix(1)) where isWhole {
                let answer = try? await client.send(.GET, "/cluster", port: member.port)
                last = answer?.text ?? "no answer of node \(member.index)"
                isWhole = answer.map { reportsHealthy($0) } ?? false
            }
            if isWhole { return }
            try await Task.sleep(for: .milliseconds(50))
        }
        throw DeadlineExceeded(what: "a whole cluster (last: \(last))", limit: limit)
    }

    private func reportsHealthy(_ answer: Answer) -> Bool {
        let json = answer.json
        return json["nodesUp"] as? Int == all.count && (json["voters"] as? [Int])?.count == 3
            && json["partitionsWithoutOwner"] as? Int == 0 && json["partitionsAtRisk"] as? Int == 0
    }

    /// Waits until rebalancing has finished, because moving a partition interrupts long steps.
    func waitUntilBalanced(_ client: HTTPClient, within limit: Duration = .seconds(60)) async throws {
        try await waitUntilFullyReplicated(client)
        let deadline = ContinuousClock.now + limit
        while ContinuousClock.now < deadline {
            let answer = try await client.send(.GET, "/cluster/partitions", port: all[0].port)
            let partitions = answer.json["partitions"] as? [[String: Any]] ?? []
            let isBalanced = partitions.allSatisfy { partition in
                let targets = partition["targets"] as? [Int] ?? []
                return partition["owner"] as? Int == targets.first && partition["learners"] as? [Int] == []
            }
            if isBalanced, !partitions.isEmpty { return }
            try await Task.sleep(for: .milliseconds(50))
        }
        throw DeadlineExceeded(what: "a balanced cluster", limit: limit)
    }

    /// Declares a node down through another running node.
    func declareDown(_ client: HTTPClient, _ index: Int) async throws {
        let members = all
        guard let other = members.first(where: { $0.index != index && $0.process != nil }) else { return }
        let wanted = #"{"node": \#(members[index].node), "onlyVoter": true}"#
        try await order(client, other, "/cluster/down", wanted)
    }

    /// Waits until the cluster has detected that a node is down.
    func waitUntilDown(
        _ client: HTTPClient, _ index: Int, within limit: Duration = .seconds(60)
    ) async throws {
        let deadline = ContinuousClock.now + limit
        while ContinuousClock.now < deadline {
            let members = all
            if let other = members.first(where: { $0.index != index && $0.process != nil }),
                let answer = try? await client.send(.GET, "/cluster/nodes", port: other.port),
                let nodes = answer.json["nodes"] as? [[String: Any]],
                let node = nodes.first(where: { $0["node"] as? Int == members[index].node }),
                node["state"] as? String == "down"
            {
                return
            }
            try await Task.sleep(for: .milliseconds(20))
        }
        throw DeadlineExceeded(what: "node \(index) being found down", limit: limit)
    }

    func settle(
        _ client: HTTPClient, _ method: HTTPMethod, _ path: String, _ body: String, key: String?
    ) async throws -> Answer {
        try await settle(client, method, path, body, key: key, at: Array(all.indices))
    }

    /// Retries a request on `nodes` in turn until it gets a final response. `attempt` is the timeout per try.
    func settle(
        _ client: HTTPClient, _ method: HTTPMethod, _ path: String, _ body: String, key: String?,
        at nodes: [Int], attempt: TimeAmount = .seconds(10)
    ) async throws -> Answer {
        let limit = Duration.seconds(90)
        let deadline = ContinuousClock.now + limit
        var last = "nothing"
        while ContinuousClock.now < deadline {
            let up = all.filter { $0.process != nil && nodes.contains($0.index) }
            if !up.isEmpty {
                // Any node serves any client (A60).
                let member = up[next.add(1, ordering: .relaxed).oldValue % up.count]
                do {
                    let answer = try await client.send(
                        method, path, body, key: key, port: member.port, within: attempt)
                    if ![421, 429, 503, 504].contains(answer.status) { return answer }
                    last = answer.text
                } catch { last = "\(error)" }
            }
            // Avoid a busy loop while a node is down.
            try await Task.sleep(for: .milliseconds(5))
        }
        throw DeadlineExceeded(what: "an answer to \(method) \(path) (last: \(last))", limit: limit)
    }
}
