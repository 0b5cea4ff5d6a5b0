import Foundation
import Synchronization

/// How a process ended.
package enum ProcessExit: Hashable, Sendable {
    case exited(Int32)
    case signalled(Int32)
}

/// A child process of a test, with its captured output. Tests send signals only through this type, so that
/// they cannot reach an unrelated process.
package final class ChildProcess: Sendable {
    struct NotStarted: Error { var reason: String }

    package let name: String
    package let pid: pid_t
    package let output = ProcessOutput()
    private let exitStatus = Promise<ProcessExit>()
    private let isReaped = Mutex(false)

    /// Starts a program with standard output and error combined. `environment` overrides inherited variables.
    package init(_ path: String, _ arguments: [String], environment: [String: String] = [:]) throws {
        name = path.split(separator: "/").last.map(String.init) ?? path
        var pipe: [Int32] = [0, 0]
        guard Foundation.pipe(&pipe) == 0 else { throw NotStarted(reason: String(cString: strerror(errno))) }
        let (reader, writer) = (pipe[0], pipe[1])
        for descriptor in pipe { _ = fcntl(descriptor, F_SETFD, FD_CLOEXEC) }
        let variables = ProcessInfo.processInfo.environment.merging(environment) { $1 }
        let code = Self.spawn(
            path, [path] + arguments, variables.map { "\($0.key)=\($0.value)" }, writer: writer,
            into: &pipe[0])
        close(writer)
        guard code == 0 else {
            close(reader)
            throw NotStarted(reason: "\(path): \(String(cString: strerror(code)))")
        }
        pid = pipe[0]
        ChildProcessCleanup.shared.add(pid)
        Self.startThread { [output] in output.drain(reader) }
        Self.startThread { [self] in reap() }
    }

    private static func spawn(
        _ path: String, _ arguments: [String], _ environment: [String], writer: Int32, into pid: inout pid_t
    ) -> Int32 {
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
        posix_spawn_file_actions_addopen(&actions, 0, "/dev/null", O_RDONLY, 0)
        posix_spawn_file_actions_adddup2(&actions, writer, 1)
        posix_spawn_file_actions_adddup2(&actions, writer, 2)
        // Start the child without inherited descriptors, and without blocked or ignored signals.
        var none = sigset_t()
        var all = sigset_t()
        sigemptyset(&none)
        sigfillset(&all)
        posix_spawnattr_setsigmask(&attributes, &none)
        posix_spawnattr_setsigdefault(&attributes, &all)
        var flags = Int16(POSIX_SPAWN_SETSIGMASK) | Int16(POSIX_SPAWN_SETSIGDEF)
        #if canImport(Darwin)
        flags |= Int16(POSIX_SPAWN_CLOEXEC_DEFAULT)
        #else
        closeInChild(&actions, from: 3)
        #endif
        posix_spawnattr_setflags(&attributes, flags)
        var argv = arguments.map { strdup($0) } + [nil]
        var envp = environment.map { strdup($0) } + [nil]
        defer { for pointer in argv + envp { free(pointer) } }
        return posix_spawn(&pid, path, &actions, &attributes, &argv, &envp)
    }

    #if !canImport(Darwin)
    /// Closes the child's descriptors from `descriptor` upward. Uses `dlsym`, because the C library's module
    /// map does not expose the required function.
    private static func closeInChild(_ actions: inout posix_spawn_file_actions_t, from descriptor: Int32) {
        typealias Call = @convention(c) (UnsafeMutablePointer<posix_spawn_file_actions_t>, Int32) -> Int32
        guard let symbol = dlsym(nil, "posix_spawn_file_actions_addclosefrom_np") else { return }
        _ = unsafeBitCast(symbol, to: Call.self)(&actions, descriptor)
    }
    #endif

    private static func startThread(_ body: @escaping @Sendable () -> Void) { Thread(block: body).start() }

    private func reap() {
        var info = siginfo_t()
        // Wait without reaping, so that the PID cannot be reused while a signal is being sent.
        while waitid(P_PID, id_t(pid), &info, WEXITED | WNOWAIT) == -1, errno == EINTR {}
        let status: Int32 = isReaped.withLock { isReaped in
            var status: Int32 = 0
            while waitpid(pid, &status, 0) == -1, errno == EINTR {}
            isReaped = true
            return status
        }
        ChildProcessCleanup.shared.remove(pid)
        let signal = status & 0x7f
        exitStatus.fulfil(signal == 0 ? .exited(status >> 8 & 0xff) : .signalled(signal))
    }

    package var isRunning: Bool { exitStatus.current == nil }

    package func send(_ signal: Int32) { isReaped.withLock { if !$0 { kill(pid, signal) } } }

    /// Waits until the process has exited and all its output has been read.
    @discardableResult
    package func waitForExit(within limit: Duration = .seconds(20)) async throws -> ProcessExit {
        let end = try await exitStatus.value(within: limit, "the end of \(name)")
        _ = try await output.endOfOutput.value(within: limit, "the end of the output of \(name)")
        return end
    }

    /// Sends SIGKILL and waits for the process to exit.
    package func terminateAtOnce() async throws {
        send(SIGKILL)
        try await waitForExit()
    }

    /// Waits for the first output line that contains the text.
    package func line(containing text: String, within limit: Duration = .seconds(20)) async throws -> String {
        let line = try await output.line(containing: text).value(
            within: limit, "\(name): a line with \"\(text)\"")
        guard let line else { throw ProcessEndedEarly(name: name, output: output.text) }
        return line
    }

    /// The port in a line such as "listening on 127.0.0.1:7420, ...".
    package func port(in line: String) throws -> Int {
        guard let part = line.split(separator: "listening on ").last?.split(separator: ",").first,
            let port = part.split(separator: ":").last.flatMap({ Int($0) })
        else { throw NotStarted(reason: "no port in \"\(line)\"") }
        return port
    }
}

package struct ProcessEndedEarly: Error, CustomStringConvertible {
    package var name: String
    package var output: String
    package var description: String { "\(name) ended; it had written: \(output)" }
}

/// The most recent output lines of a process.
package final class ProcessOutput: Sendable {
    static let linesMax = 500
    private struct State {
        var lines: [String] = []
        var partialLine: [UInt8] = []
        var isAtEnd = false
        var watchers: [(text: String, promise: Promise<String?>)] = []
    }

    private let state = Mutex(State())
    /// A promise that is fulfilled when the process closes its output.
    let endOfOutput = Promise<Bool>()

    package var text: String { state.withLock { $0.lines.joined(separator: "\n") } }

    /// Returns a promise for the first line that contains `text`. Its value is nil if the output ends without
    /// a match.
    package func line(containing text: String) -> Promise<String?> {
        let promise = Promise<String?>()
        state.withLock { state in
            if let line = state.lines.first(where: { $0.contains(text) }) {
                promise.fulfil(line)
            } else if state.isAtEnd {
                promise.fulfil(nil)
            } else {
                state.watchers.append((text, promise))
            }
        }
        return promise
    }

    /// Reads the descriptor until end of file, blocking the calling thread.
    func drain(_ descriptor: Int32) {
        var buffer = [UInt8](repeating: 0, count: 4096)
        while true {
            let count = read(descriptor, &buffer, buffer.count)
            if count < 0, errno == EINTR { continue }
            guard count > 0 else { break }
            consume(buffer[..<count])
        }
        close(descriptor)
        state.withLock { state in
            if !state.partialLine.isEmpty {
                Self.add(String(decoding: state.partialLine, as: UTF8.self), &state)
            }
            state.isAtEnd = true
            for watcher in state.watchers { watcher.promise.fulfil(nil) }
            state.watchers = []
        }
        endOfOutput.fulfil(true)
    }

    private func consume(_ bytes: ArraySlice<UInt8>) {
        state.withLock { state in
            state.partialLine += bytes
            while let end = state.partialLine.firstIndex(of: UInt8(ascii: "\n")) {
                Self.add(String(decoding: state.partialLine[..<end], as: UTF8.self), &state)
                state.partialLine.removeSubrange(...end)
            }
        }
    }

    private static func add(_ line: String, _ state: inout State) {
        state.lines.append(line)
        if state.lines.count > linesMax { state.lines.removeFirst() }
        for watcher in state.watchers where line.contains(watcher.text) { watcher.promise.fulfil(line) }
        state.watchers.removeAll { line.contains($0.text) }
    }
}

/// Kills the remaining children when the test process exits normally, for example after a failed test.
private final class ChildProcessCleanup: Sendable {
    static let shared = ChildProcessCleanup()
    private let pids = Mutex<Set<pid_t>>([])

    private init() {
        atexit { ChildProcessCleanup.shared.pids.withLock { for pid in $0 { kill(pid, SIGKILL) } } }
    }
    func add(_ pid: pid_t) { pids.withLock { _ = $0.insert(pid) } }
    func remove(_ pid: pid_t) { pids.withLock { _ = $0.remove(pid) } }
}
