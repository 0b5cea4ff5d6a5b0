import Foundation
import Synchronization

/// A process that the demo started.
struct Child: Sendable {
    var name: String
    var pid: pid_t
    var port: Int

    var address: String { "127.0.0.1:\(port)" }
    var url: String { "http://\(address)" }
}

struct StageFailure: Error, CustomStringConvertible {
    var description: String
}

/// Owns the demo's child processes and temporary directory, and cleans them up on every exit path.
final class Stage: Sendable {
    let directory: URL
    private let executable: String
    private let running = Mutex<Set<pid_t>>([])
    private let over = Mutex(false)

    /// Whether cleanup has started.
    var isOver: Bool { over.withLock { $0 } }

    init() throws {
        let own = Bundle.main.executableURL ?? URL(fileURLWithPath: CommandLine.arguments[0])
        // An emulated program needs a launcher to start its servers in the emulator.
        let launcher = ProcessInfo.processInfo.environment["DEMO_LAUNCHER"]
        executable = launcher ?? own.resolvingSymlinksInPath().path
        directory = FileManager.default.temporaryDirectory.appendingPathComponent("apus-demo-\(getpid())")
        do {
            try FileManager.default.createDirectory(at: directory, withIntermediateDirectories: true)
        } catch {
            throw StageFailure(
                description:
                    "cannot create \(directory.path); set TMPDIR to a writable folder with free space")
        }
    }

    func startServices() async throws -> Child {
        try await start("the mock services", ["services", "0"], [:])
    }

    /// Starts this program as a server, and waits until the server prints its port.
    func start(_ name: String, _ arguments: [String], _ environment: [String: String]) async throws -> Child {
        let logName = "\(name.replacing(" ", with: "-"))-\(UUID().uuidString.prefix(8)).log"
        let log = directory.appendingPathComponent(logName).path
        // The lock prevents a concurrent cleanup from missing the new process.
        let pid = try running.withLock { running in
            if isOver { throw CancellationError() }
            let pid = try Self.spawn(executable, arguments, environment, log: log)
            running.insert(pid)
            return pid
        }
        var watchdog = Watchdog()
        while true {
            let said = (try? String(contentsOfFile: log, encoding: .utf8)) ?? ""
            if let port = Self.port(in: said) { return Child(name: name, pid: pid, port: port) }
            guard isRunning(pid) else {
                let command = arguments.joined(separator: " ")
                throw StageFailure(description: "\(name) exited during startup (`demo \(command)`)")
            }
            try await watchdog.pause(.milliseconds(10), waitingFor: "\(name) to start")
        }
    }

    /// Finds the port in a complete output line that contains `listening on HOST:PORT`.
    private static func port(in said: String) -> Int? {
        guard let match = said.firstMatch(of: /listening on [^\s,]*:(\d+)[^\n]*\n/) else { return nil }
        return Int(match.1)
    }

    /// Sends SIGKILL, unless the child has already been reaped.
    func kill(_ child: Child) {
        running.withLock { if $0.contains(child.pid) { Foundation.kill(child.pid, SIGKILL) } }
    }

    /// Returns whether a child is running. An exited child is reaped, and its PID is never signalled again.
    func isRunning(_ pid: pid_t) -> Bool {
        running.withLock { running in
            guard running.contains(pid) else { return false }
            var status: Int32 = 0
            guard waitpid(pid, &status, WNOHANG) == 0 else {
                running.remove(pid)
                return false
            }
            return true
        }
    }

    func requireRunning(_ children: [Child]) throws {
        for child in children where !isRunning(child.pid) {
            throw StageFailure(description: "\(child.name) (pid \(child.pid)) exited unexpectedly")
        }
    }

    /// Returns the end of each child's log, for diagnosing a failure.
    func lastWords() -> String {
        let names = (try? FileManager.default.contentsOfDirectory(atPath: directory.path)) ?? []
        return names.filter { $0.hasSuffix(".log") }.sorted().map { name in
            let text = try? String(contentsOf: directory.appendingPathComponent(name), encoding: .utf8)
            let lines = (text ?? "").split(separator: "\n").suffix(10)
            return "--- \(name)\n\(lines.joined(separator: "\n"))"
        }.joined(separator: "\n")
    }

    /// Kills the children and removes the directory. The signal handler also calls this.
    func cleanUp() {
        over.withLock { $0 = true }
        let pids = running.withLock { running in
            defer { running = [] }
            return running
        }
        for pid in pids { Foundation.kill(pid, SIGKILL) }
        for pid in pids {
            var status: Int32 = 0
            waitpid(pid, &status, 0)
        }
        try? FileManager.default.removeItem(at: directory)
    }

    /// Starts a child in its own process group, so that Ctrl-C reaches only the demo, which then cleans up.
    private static func spawn(
        _ path: String, _ arguments: [String], _ environment: [String: String], log: String
    ) throws -> pid_t {
        #if canImport(Darwin)
        var actions: posix_spawn_file_actions_t?
        var attributes: posix_spawnattr_t?
        #else
        var actions = posix_spawn_file_actions_t()
        var attributes = posix_spawnattr_t()
        #endif
        posix_spawn_file_actions_init(&actions)
        posix_spawnattr_init(&attributes)
        defer {
            posix_spawn_file_actions_destroy(&actions)
            posix_spawnattr_destroy(&attributes)
        }
        posix_spawn_file_actions_addopen(&actions, STDIN_FILENO, "/dev/null", O_RDONLY, 0)
        posix_spawn_file_actions_addopen(&actions, STDOUT_FILENO, log, O_WRONLY | O_CREAT | O_APPEND, 0o600)
        posix_spawn_file_actions_adddup2(&actions, STDOUT_FILENO, STDERR_FILENO)
        posix_spawnattr_setpgroup(&attributes, 0)
        // The demo ignores some signals and its threads block others, but `kill` must end a child.
        var signals = sigset_t()
        sigemptyset(&signals)
        posix_spawnattr_setsigmask(&attributes, &signals)
        for number in [SIGINT, SIGTERM, SIGHUP] { sigaddset(&signals, number) }
        posix_spawnattr_setsigdefault(&attributes, &signals)
        let flags = POSIX_SPAWN_SETPGROUP | POSIX_SPAWN_SETSIGMASK | POSIX_SPAWN_SETSIGDEF
        posix_spawnattr_setflags(&attributes, Int16(flags))
        var variables = ProcessInfo.processInfo.environment.merging(environment) { $1 }
        variables[ServerRole.parentVariable] = "\(getpid())"
        let words = ([path] + arguments).map { strdup($0) } + [nil]
        let settings = variables.map { strdup("\($0.key)=\($0.value)") } + [nil]
        defer { for text in words + settings { free(text) } }
        var pid: pid_t = 0
        let error = posix_spawn(&pid, path, &actions, &attributes, words, settings)
        guard error == 0 else {
            throw StageFailure(description: "cannot start \(path): \(String(cString: strerror(error)))")
        }
        return pid
    }
}
