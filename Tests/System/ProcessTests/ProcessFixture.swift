import Foundation
import NIOCore
import NIOHTTP1
import Synchronization
import TestSupport

/// Runs the mock services and one restartable node as real processes.
final class ProcessFixture: LoadTarget {
    /// The root of the fixture's files.
    let directory: String
    /// The node's data directory.
    let dataDirectory: String
    /// The node executable.
    private let program: String
    private let programEnvironment: [String: String]
    private let mocks: MockServicesProcess
    var servicesProcess: ChildProcess { mocks.process }
    var servicesPort: Int { mocks.port }
    private let node = Mutex<RunningNode?>(nil)
    /// A promise of the node's port. It is fulfilled when the node starts, and replaced when the node stops.
    private let portWhenUp = Mutex(Promise<Int>())

    /// The duration of each start, for the test's output.
    private let startupTimes = Mutex<[Duration]>([])
    var meanStartupTime: Duration { startupTimes.withLock { $0.reduce(.zero, +) / max(1, $0.count) } }

    private struct RunningNode {
        var process: ChildProcess
        var port: Int
    }

    private init(directory: String, program: String, environment: [String: String]) async throws {
        programEnvironment = environment
        (self.directory, self.program) = (directory, program)
        dataDirectory = directory + "/data"
        mocks = try await MockServicesProcess()
    }

    /// Runs `body` with the mock services, and then stops all processes. After a failure, the directory is
    /// kept and its path is reported.
    static func with<Value>(
        program: String = "example-node", environment: [String: String] = [:],
        _ body: (ProcessFixture) async throws -> Value
    ) async throws -> Value {
        let directory = NSTemporaryDirectory() + "apus-process-\(UUID().uuidString.prefix(8))"
        try FileManager.default.createDirectory(atPath: directory, withIntermediateDirectories: true)
        let fixture = try await ProcessFixture(
            directory: directory, program: program, environment: environment)
        do {
            let value = try await body(fixture)
            try await fixture.tearDown()
            try FileManager.default.removeItem(atPath: directory)
            return value
        } catch {
            print("the test's files are in \(directory); the node's last words:\n\(fixture.nodeOutput)")
            try await fixture.tearDown()
            throw error
        }
    }

    private func tearDown() async throws {
        if let process = node.withLock({ $0?.process }) { try await process.terminateAtOnce() }
        try await servicesProcess.terminateAtOnce()
    }

    // MARK: The node

    var nodeOutput: String { node.withLock { $0?.process.output.text } ?? "" }
    var process: ChildProcess? { node.withLock { $0?.process } }

    var environment: [String: String] { mocks.environment.merging(programEnvironment) { $1 } }

    /// Starts a node process and does not wait until it is ready.
    func spawnNode(
        _ more: [String] = [], data: String? = nil, listen: String = "127.0.0.1:0",
        environment extra: [String: String] = [:]
    ) throws -> ChildProcess {
        try ChildProcess(
            try Programs.path(program),
            ["serve", "--data", data ?? self.dataDirectory, "--listen", listen] + more,
            environment: environment.merging(extra) { $1 })
    }

    /// Starts the node and waits until it serves.
    @discardableResult
    func startNode(
        _ more: [String] = [], data: String? = nil, environment: [String: String] = [:]
    ) async throws -> ChildProcess {
        let began = ContinuousClock.now
        let process = try spawnNode(more, data: data, environment: environment)
        node.withLock { $0 = RunningNode(process: process, port: 0) }
        let port = try process.port(in: try await process.line(containing: "listening on "))
        node.withLock { $0 = RunningNode(process: process, port: port) }
        startupTimes.withLock { $0.append(ContinuousClock.now - began) }
        portWhenUp.withLock { $0 }.fulfil(port)
        return process
    }

    /// Sends SIGKILL and waits for the process to exit.
    func killNode() async throws {
        guard let process else { return }
        process.send(SIGKILL)
        portWhenUp.withLock { $0 = Promise() }
        try await process.waitForExit()
    }

    /// Records that the node has exited without a signal from the test.
    func forgetNode() { portWhenUp.withLock { $0 = Promise() } }

    /// Sends SIGTERM and waits for the graceful exit.
    func stopNode() async throws -> ProcessExit {
        guard let process else { return .exited(0) }
        process.send(SIGTERM)
        portWhenUp.withLock { $0 = Promise() }
        return try await process.waitForExit()
    }

    /// Returns the node's port, and waits if the node is down.
    func port() async throws -> Int {
        try await portWhenUp.withLock { $0 }.value(within: .seconds(60), "the start of a node")
    }

    // MARK: Requests

    func sendRetrying(
        _ client: HTTPClient, _ method: HTTPMethod, _ path: String, _ body: String, key: String?
    ) async throws -> TestResponse {
        let deadline = ContinuousClock.now + .seconds(90)
        var last = "nothing"
        while ContinuousClock.now < deadline {
            do {
                let answer = try await client.send(method, path, body, key: key, port: try await port())
                if answer.status != 503, answer.status != 429 { return answer }
                last = answer.text
            } catch { last = "\(error)" }
            // Avoid a busy loop while the node is down.
            try await Task.sleep(for: .milliseconds(5))
        }
        throw DeadlineExceeded(
            expectation: "an answer to \(method) \(path) (last: \(last))", limit: .seconds(90))
    }
}
