import ApusModels
import Dispatch
import Foundation
import Synchronization

/// The stdio transport: a child process that exchanges one JSON-RPC message per line.
///
/// One socket serves as the child's standard input and output. An MCP server exits when its input closes, so
/// it does not outlive the node even if the node is killed.
final class MCPProcess: MCPTransport {
    private typealias Waiter = AsyncStream<[String: RawJSON]>.Continuation

    private static let lineBytesMax: Int = 16 << 20
    /// The environment variables that the server inherits. All others are withheld, because they can contain
    /// the node's secrets.
    private static let inheritedVariables: [String] = ["PATH", "HOME", "USER", "LANG", "TMPDIR"]

    private let name: String
    private let socket: Int32
    private let writeQueue: DispatchQueue = .init(label: "apus.mcp.write")
    /// The requests that await a response, by ID; `nil` after the process has ended.
    private let waiters: Mutex<[RawJSON: Waiter]?> = .init([:])

    init(command: [String], environment: [String: String]) throws(MCPError) {
        var variables = environment
        for name in Self.inheritedVariables where variables[name] == nil {
            variables[name] = getenv(name).map { String(cString: $0) }
        }
        let child = try Self.spawn(command, variables.map { "\($0)=\($1)" })
        name = command[0]
        socket = child.socket
        DispatchQueue(label: "apus.mcp.read").async {
            self.readMessages()
            self.stop()
            for waiter in (self.waiters.withLock { $0.take() } ?? [:]).values { waiter.finish() }
            Self.reap(child.process)
        }
    }

    deinit { close(socket) }

    var isRunning: Bool { waiters.withLock { $0 != nil } }

    func stop() { shutdown(socket, Int32(SHUT_RDWR)) }

    func exchange(
        _ message: RawJSON, headers: [String: String]
    ) async throws -> (reply: [String: RawJSON], sessionID: String?) {
        let id = message["id"] ?? .null
        let (replies, waiter) = AsyncStream<[String: RawJSON]>.makeStream()
        waiters.withLock { $0?[id] = waiter }
        defer { waiters.withLock { $0?[id] = nil } }
        if isRunning {
            post(message, headers: headers)
            for await reply in replies { return (reply, nil) }
        }
        try Task.checkCancellation()
        throw MCPError("the server \(name) exited, or sent a message of more than \(Self.lineBytesMax) bytes")
    }

    func post(_ message: RawJSON, headers: [String: String]) {
        writeQueue.async {
            // Removing line breaks is safe, because valid JSON has them only between tokens.
            var rest = (message.bytes.filter { $0 != 0x0A && $0 != 0x0D } + [0x0A])[...]
            while !rest.isEmpty {
                let piece = Array(rest.prefix(64 << 10))
                let count = send(self.socket, piece, piece.count, Int32(MSG_NOSIGNAL))
                guard count >= 0 || errno == EINTR else { return self.stop() }
                rest = rest.dropFirst(max(0, count))
            }
        }
    }

    private func readMessages() {
        var buffer = [UInt8](repeating: 0, count: 64 << 10)
        var line = [UInt8]()
        while line.count <= Self.lineBytesMax {
            let count = read(socket, &buffer, 64 << 10)
            let wasInterrupted = count < 0 && errno == EINTR
            guard count > 0 || wasInterrupted else { return }
            for byte in buffer.prefix(max(0, count)) {
                line.append(byte)
                guard byte == 0x0A else { continue }
                // Ignore lines that are not JSON, because some servers also print log messages.
                let message = RawJSON(bytes: line)?.fields ?? [:]
                line = []
                if let response = Self.response(to: message) {
                    post(response, headers: [:])
                } else if let id = message["id"] {
                    waiters.withLock { $0?[id] }?.yield(message)
                }
            }
        }
    }

    /// Waits up to two seconds for the process to exit. If it is still running, kills its process group.
    private static func reap(_ process: pid_t) {
        for _ in 0..<100 {
            guard waitpid(process, nil, WNOHANG) == 0 else { return }
            usleep(20_000)
        }
        kill(-process, SIGKILL)
        waitpid(process, nil, 0)
    }

    private static func spawn(
        _ command: [String], _ environment: [String]
    ) throws(MCPError) -> (process: pid_t, socket: Int32) {
        guard let program = command.first else { throw MCPError("the server's command is empty") }
        #if canImport(Darwin)
        var actions: posix_spawn_file_actions_t?
        var attributes: posix_spawnattr_t?
        #else
        var actions = posix_spawn_file_actions_t()
        var attributes = posix_spawnattr_t()
        #endif
        #if canImport(Glibc)
        let type = Int32(SOCK_STREAM.rawValue | SOCK_CLOEXEC.rawValue)
        #else
        let type = SOCK_STREAM
        #endif
        var pair: [Int32] = [0, 0]
        guard socketpair(AF_UNIX, type, 0, &pair) == 0 else {
            throw MCPError("cannot start \(program): \(String(cString: strerror(errno)))")
        }
        let arguments = command.map { strdup($0) }
        let variables = environment.map { strdup($0) }
        posix_spawn_file_actions_init(&actions)
        posix_spawnattr_init(&attributes)
        defer {
            close(pair[1])
            for text in arguments + variables { free(text) }
            posix_spawn_file_actions_destroy(&actions)
            posix_spawnattr_destroy(&attributes)
        }
        for target in [STDIN_FILENO, STDOUT_FILENO] {
            posix_spawn_file_actions_adddup2(&actions, pair[1], target)
        }
        // Close inherited descriptors, so that the child cannot keep the node's ports or locks open.
        for file in 3..<Int32(min(max(sysconf(Int32(_SC_OPEN_MAX)), 256), 65_536))
        where fcntl(file, F_GETFD) == 0 {
            posix_spawn_file_actions_addclose(&actions, file)
        }
        var signals = sigset_t()
        var process = pid_t()
        posix_spawnattr_setsigmask(&attributes, &signals)
        sigfillset(&signals)
        posix_spawnattr_setsigdefault(&attributes, &signals)
        posix_spawnattr_setflags(
            &attributes, Int16(POSIX_SPAWN_SETSIGMASK | POSIX_SPAWN_SETSIGDEF | POSIX_SPAWN_SETPGROUP))
        let status = posix_spawnp(
            &process, program, &actions, &attributes, arguments + [nil], variables + [nil])
        guard status == 0 else {
            close(pair[0])
            throw MCPError("cannot start \(program): \(String(cString: strerror(status)))")
        }
        return (process, pair[0])
    }
}
