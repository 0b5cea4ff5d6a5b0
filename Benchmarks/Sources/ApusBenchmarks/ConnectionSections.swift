import Apus
import ApusServer
import Foundation

/// A room in which every connection is a separate user with presence.
struct Hall: DurableActor {
    struct ConnectionPresence: Codable, Sendable { var isAway = false }

    struct Events: Declarations {
        let said = Event<String>()
        let moved = Signal<String>()
    }

    struct Actions: Declarations {
        let say = Action<String, NoOutput> { turn, text in turn.broadcast(\.said, text) }
    }

    let connectionOptions = ConnectionOptions(connectionsMax: 1_000_000)

    func onConnect(_ turn: inout Turn<Self>, _ connection: inout ActorConnection<Self>, parameters: String) {
        connection.user = parameters
        connection.presence = ConnectionPresence()
    }
}

extension Sections {
    /// One actor with 10,000 connections, each on its own WebSocket. The node runs in a child process.
    ///
    /// All users appear in presence, and `BENCH_PRESENCE_FOLLOWERS` of them receive it. If all received it,
    /// the joins would send 100 million entries.
    @Sendable static func connections() async throws -> [BenchResult] {
        let count = max(2, Bench.setting("BENCH_CONNECTIONS") ?? 10_000)
        let followers = min(count, Bench.setting("BENCH_PRESENCE_FOLLOWERS") ?? 100)
        try BlockingSocket.raiseFileLimit(to: count + 100)
        let node = try HallNode()
        defer { node.stop() }
        let empty = try node.usage()
        let sockets = try (0...count).map { _ in try BlockingWebSocket(port: empty.port) }
        for socket in sockets { try socket.read(until: "welcome") }
        func join(_ index: Int, as user: String) throws {
            try sockets[index].join(as: user, followsPresence: index < followers)
        }

        let joining = try ContinuousClock().measure {
            for index in 0..<count { try join(index, as: "user-\(index)") }
            for socket in sockets.dropLast() { try socket.read(until: "connected") }
            try join(count, as: "last")
            for socket in sockets.prefix(followers) { try socket.read(until: #""last""#) }
        }
        let joins = Double(count) / joining.inSeconds
        try await Task.sleep(for: .seconds(2))
        let kilobytes = (try node.usage().megabytes - empty.megabytes) * 1_024 / Double(count)

        /// Returns the median time in milliseconds until the last of the other clients has a value.
        func fanOut(_ send: (_ text: String) throws -> Void) throws -> Double {
            try (0..<11).map { _ in
                let text = UUID().uuidString
                return try ContinuousClock().measure {
                    try send(text)
                    for socket in sockets.dropFirst() { try socket.read(until: text) }
                }.inSeconds * 1_000
            }.median
        }
        let message = try fanOut { try sockets[0].call("say", "\"\($0)\"") }
        let before = try node.usage().commits
        let signal = try fanOut {
            try sockets[0].call("apus:signal", #"{"number":1,"name":"moved","payload":"\#($0)"}"#)
        }
        let commits = try node.usage().commits - before
        return [
            BenchResult(
                "joins/s at one actor, \(count.grouped) users, \(followers) receive presence", joins,
                "joins/s"),
            BenchResult("  a message reaches all, median", message, "ms"),
            BenchResult("  a signal reaches all, median", signal, "ms"),
            BenchResult("  fsyncs caused by signals", Double(commits), "fsyncs"),
            BenchResult("  memory of an idle connection and its socket", kilobytes, "KB"),
        ]
    }

    /// Runs the node, and reports its usage for each line of input.
    static func runHallChild() async throws {
        let bench = try await BenchNode()
        defer { bench.remove() }
        while readLine() != nil {
            let usage = HallNode.Usage(
                port: bench.node.port, megabytes: ResidentMemory.megabytes,
                commits: Int(bench.node.journalCommits))
            FileHandle.standardOutput.write(try JSONEncoder().encode(usage))
        }
        try await bench.stop()
    }
}

private struct HallNode {
    struct Usage: Codable {
        var port: Int
        var megabytes: Double
        var commits: Int
    }

    private let process = Process(), input = Pipe(), output = Pipe()

    init() throws {
        process.executableURL = URL(fileURLWithPath: "/proc/self/exe").resolvingSymlinksInPath()
        process.arguments = ["hall"]
        process.standardInput = input
        process.standardOutput = output
        try process.run()
    }

    func usage() throws -> Usage {
        try input.fileHandleForWriting.write(contentsOf: Data("\n".utf8))
        return try JSONDecoder().decode(Usage.self, from: output.fileHandleForReading.availableData)
    }

    func stop() {
        try? input.fileHandleForWriting.close()
        process.waitUntilExit()
    }
}
