import ApusBase
import ApusProtocol
import Foundation
import NIOCore
import NIOHTTP1
import Synchronization
import TestSupport

/// Runs a cluster of node processes with mutual TLS, and the mock services. Each node keeps its ports and
/// data directory across restarts.
final class ClusterFixture: LoadTarget {
    struct Member: Sendable {
        let index: Int
        let dataDirectory: String
        let port: Int
        let meshPort: Int
        /// The node ID, or 0 before the node has joined.
        var node = 0
        var process: ChildProcess?
    }

    struct Setup: Sendable {
        var size = 3
        /// Whether mesh traffic passes through a fault-injecting proxy.
        var usesFaultProxy = false
        /// Whether the cluster is bootstrapped and joined before the test body runs.
        var isBootstrapped = true
        /// The body of `/cluster/init`.
        var bootstrapBody = #"{"nodes": 3}"#
        /// Additional arguments for each node.
        var arguments: [String] = []
        var logLevel = "notice"
        /// The node executable.
        var program = "example-node"
        /// Additional environment variables for each node.
        var environment: [String: String] = [:]
    }

    let directory: String
    let setup: Setup
    /// The fault-injecting proxy, or nil if the nodes connect to each other directly.
    let network: ClusterNetwork?
    private let mocks: MockServicesProcess
    private let members: Mutex<[Member]>
    private let nextIndex = Atomic<Int>(0)

    var servicesPort: Int { mocks.port }

    private init(directory: String, _ setup: Setup) async throws {
        self.directory = directory
        self.setup = setup
        let size = setup.size
        let ports = try (0..<2 * size).map { _ in try FreePorts.take() }
        network =
            setup.usesFaultProxy
            ? try await ClusterNetwork(ports: (0..<size).map { ports[2 * $0 + 1] }) : nil
        mocks = try await MockServicesProcess()
        members = Mutex(
            (0..<size).map {
                Member(
                    index: $0, dataDirectory: directory + "/node\($0)", port: ports[2 * $0],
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
            if setup.isBootstrapped { try await fixture.bootstrapCluster() }
            let value = try await body(fixture)
            try await fixture.tearDown()
            try FileManager.default.removeItem(atPath: directory)
            return value
        } catch {
            print("the test's files are in \(directory)")
            for member in fixture.allMembers {
                print("node \(member.index)'s last words:\n\(member.process?.output.text ?? "")")
            }
            try await fixture.tearDown()
            throw error
        }
    }

    private func tearDown() async throws {
        for member in allMembers { try await member.process?.terminateAtOnce() }
        try await mocks.process.terminateAtOnce()
        await network?.tearDown()
    }

    // MARK: Nodes

    var allMembers: [Member] { members.withLock { $0 } }

    /// Starts a node and waits until it listens.
    func start(_ index: Int) async throws {
        let process = try spawn(index)
        _ = try await process.line(containing: "listening on ", within: .seconds(60))
        members.withLock { $0[index].process = process }
    }

    /// Starts all nodes concurrently and waits until they listen.
    func startAll() async throws {
        try await withThrowingTaskGroup(of: Void.self) { group in
            for member in allMembers { group.addTask { [self] in try await start(member.index) } }
            try await group.waitForAll()
        }
    }

    /// Restarts a node and waits until the cluster reports its new incarnation as up.
    func restart(_ index: Int, within limit: Duration = .seconds(60)) async throws {
        let before = try await incarnation(index)?.number ?? .max
        try await start(index)
        let deadline = ContinuousClock.now + limit
        while ContinuousClock.now < deadline {
            if let now = try await incarnation(index), now.isUp, now.number > before { return }
            try await Task.sleep(for: .milliseconds(20))
        }
        throw DeadlineExceeded(expectation: "the next incarnation of node \(index)", limit: limit)
    }

    /// Returns a node's incarnation and whether it is up, according to the first node.
    private func incarnation(_ index: Int) async throws -> (number: Int, isUp: Bool)? {
        let answer = try await HTTPClient().send(.GET, "/cluster/nodes", port: allMembers[0].port)
        let nodes = answer.json["nodes"] as? [[String: Any]] ?? []
        let node = nodes.first { $0["node"] as? Int == allMembers[index].node }
        return (node?["incarnation"] as? Int).map { ($0, node?["state"] as? String == "up") }
    }

    /// Starts a node process without waiting. `data` overrides the data directory, and `ports` overrides the
    /// client and mesh ports, so that a second process can run beside the node.
    func spawn(_ index: Int, data: String? = nil, ports: (Int, Int)? = nil) throws -> ChildProcess {
        let member = allMembers[index]
        let (port, meshPort) = ports ?? (member.port, member.meshPort)
        let host = network == nil ? "127.0.0.1" : ClusterNetwork.host(index)
        var arguments = [
            "serve", "--data", data ?? member.dataDirectory, "--listen", "127.0.0.1:\(port)", "--mesh",
            "\(host):\(meshPort)",
        ]
        if let network {
            arguments += ["--advertise", network.advertisedAddresses[index], "--dial-from", host]
        }
        return try ChildProcess(
            try Programs.path(setup.program), arguments + setup.arguments,
            environment: mocks.environment.merging(["APUS_LOG": setup.logLevel]) { $1 }
                .merging(setup.environment) { $1 })
    }

    /// Registers a process from `spawn` as node `index`, so that the fixture stops it during teardown.
    func adopt(_ process: ChildProcess, as index: Int) { members.withLock { $0[index].process = process } }

    /// Sends SIGTERM and waits for the process to exit.
    func stop(_ index: Int) async throws {
        let process = members.withLock { members in
            defer { members[index].process = nil }
            return members[index].process
        }
        process?.send(SIGTERM)
        try await process?.waitForExit()
    }

    /// Sends SIGKILL to all nodes at once.
    func killAll() async throws {
        let processes = members.withLock { members in
            let processes = members.compactMap(\.process)
            for index in members.indices { members[index].process = nil }
            return processes
        }
        for process in processes { process.send(SIGKILL) }
        for process in processes { try await process.waitForExit() }
    }

    /// Sends SIGKILL and waits for the process to exit.
    func kill(_ index: Int) async throws {
        let process = members.withLock { members in
            defer { members[index].process = nil }
            return members[index].process
        }
        process?.send(SIGKILL)
        try await process?.waitForExit()
    }

    // MARK: The cluster

    /// Bootstraps the cluster on the first node, joins the others, and waits for full replication.
    private func bootstrapCluster() async throws {
        let client = HTTPClient()
        let first = allMembers[0]
        try await postCommand(client, first, "/cluster/init", setup.bootstrapBody)
        let token = try await createJoinToken(client)
        for member in allMembers.dropFirst() { try await join(client, member, with: token) }
        try await waitUntilFullyReplicated(client)
        try await loadNodeIDs(client)
    }

    /// Creates a join token on the first node.
    func createJoinToken(_ client: HTTPClient) async throws -> String {
        try await postCommand(client, allMembers[0], "/cluster/tokens", #"{"uses": 9}"#).json["token"]
            as? String ?? ""
    }

    /// Joins a node to the first node's cluster.
    func join(_ client: HTTPClient, _ member: Member, with token: String) async throws {
        let body = #"{"seed": "127.0.0.1:\#(allMembers[0].port)", "token": "\#(token)"}"#
        try await postCommand(client, member, "/cluster/join", body)
    }

    /// Queries each node for its ID, and stores it in `Member.node`.
    private func loadNodeIDs(_ client: HTTPClient) async throws {
        for member in allMembers {
            let answer = try await client.send(.GET, "/cluster", port: member.port)
            members.withLock { $0[member.index].node = answer.json["node"] as? Int ?? 0 }
        }
    }

    /// Sends a command to one node, and retries until it succeeds.
    @discardableResult
    func postCommand(
        _ client: HTTPClient, _ member: Member, _ path: String, _ body: String,
        within limit: Duration = .seconds(60)
    ) async throws -> TestResponse {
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
        throw DeadlineExceeded(expectation: "\(path) at node \(member.index) (last: \(last))", limit: limit)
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
            for member in allMembers where isSupervised && member.process?.isRunning == false {
                try await start(member.index)
            }
            let running = allMembers.filter { $0.process != nil }
            var isWhole = !running.isEmpty
            for member in isSupervised ? allMembers : Array(running.prefix(1)) where isWhole {
                let answer = try? await client.send(.GET, "/cluster", port: member.port)
                last = answer?.text ?? "no answer of node \(member.index)"
                isWhole = answer.map { reportsHealthy($0) } ?? false
            }
            if isWhole { return }
            try await Task.sleep(for: .milliseconds(50))
        }
        throw DeadlineExceeded(expectation: "a whole cluster (last: \(last))", limit: limit)
    }

    private func reportsHealthy(_ answer: TestResponse) -> Bool {
        let json = answer.json
        return json["nodesUp"] as? Int == allMembers.count && (json["voters"] as? [Int])?.count == 3
            && json["partitionsWithoutOwner"] as? Int == 0 && json["partitionsAtRisk"] as? Int == 0
    }

    /// Waits until rebalancing has finished, because moving a partition interrupts long steps.
    func waitUntilBalanced(_ client: HTTPClient, within limit: Duration = .seconds(60)) async throws {
        try await waitUntilFullyReplicated(client)
        let deadline = ContinuousClock.now + limit
        while ContinuousClock.now < deadline {
            let answer = try await client.send(.GET, "/cluster/partitions", port: allMembers[0].port)
            let document = try JSONDecoder().decode(PartitionsDocument.self, from: Data(answer.body))
            if document.isBalanced(nodeCount: setup.size) { return }
            try await Task.sleep(for: .milliseconds(50))
        }
        throw DeadlineExceeded(expectation: "a balanced cluster", limit: limit)
    }

    /// Asks another running node to declare node `index` down.
    func declareDown(_ client: HTTPClient, _ index: Int) async throws {
        let members = allMembers
        guard let other = members.first(where: { $0.index != index && $0.process != nil }) else { return }
        let wanted = #"{"node": \#(members[index].node), "onlyVoter": true}"#
        try await postCommand(client, other, "/cluster/down", wanted)
    }

    /// Waits until the cluster has detected that a node is down.
    func waitUntilDown(
        _ client: HTTPClient, _ index: Int, within limit: Duration = .seconds(60)
    ) async throws {
        let deadline = ContinuousClock.now + limit
        while ContinuousClock.now < deadline {
            let members = allMembers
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
        throw DeadlineExceeded(expectation: "node \(index) being found down", limit: limit)
    }

    func sendRetrying(
        _ client: HTTPClient, _ method: HTTPMethod, _ path: String, _ body: String, key: String?
    ) async throws -> TestResponse {
        try await sendRetrying(client, method, path, body, key: key, at: Array(allMembers.indices))
    }

    /// Sends a request to the running `nodes` in rotation. Retries connection errors and the statuses 421,
    /// 429, 503 and 504 for up to 90 seconds. `attempt` is the timeout of each try.
    func sendRetrying(
        _ client: HTTPClient, _ method: HTTPMethod, _ path: String, _ body: String, key: String?,
        at nodes: [Int], attempt: TimeAmount = .seconds(10)
    ) async throws -> TestResponse {
        let limit = Duration.seconds(90)
        let deadline = ContinuousClock.now + limit
        var last = "nothing"
        var pause = Duration.milliseconds(5)
        while ContinuousClock.now < deadline {
            let up = allMembers.filter { $0.process != nil && nodes.contains($0.index) }
            if !up.isEmpty {
                // Rotate through the running nodes, because any node can serve any request (A60).
                let member = up[nextIndex.add(1, ordering: .relaxed).oldValue % up.count]
                do {
                    let answer = try await client.send(
                        method, path, body, key: key, port: member.port, within: attempt)
                    if ![421, 429, 503, 504].contains(answer.status) { return answer }
                    last = answer.text
                } catch { last = "\(error)" }
            }
            // Avoid a busy loop while a node is down.
            try await Task.sleep(for: pause)
            pause = min(pause * 2, .milliseconds(80))
        }
        throw DeadlineExceeded(expectation: "an answer to \(method) \(path) (last: \(last))", limit: limit)
    }
}
