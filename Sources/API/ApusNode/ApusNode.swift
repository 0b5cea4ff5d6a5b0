import Apus
import ApusBackup
import ApusBase
import ApusExecutor
import ApusGateway
import ApusRuntime
import ApusServer
import ArgumentParser
import CApusTraps
import Foundation
import Logging
import NIOCore
import NIOPosix

/// A server for the actors of a registry.
///
/// ```swift
/// @main struct ShopNode {
///     static func main() async throws { try await ApusNode.run(Shop()) }
/// }
/// ```
public enum ApusNode {
    /// Reads the flags and the environment, starts a node, and serves until SIGTERM or SIGINT.
    ///
    /// The exit code is 0 after a graceful stop, 64 for invalid flags, 70 after a deadlock that a trap
    /// caused, 74 if the disk cannot be written, 75 if the cluster requires this process to restart, and 1
    /// for any other failure.
    /// - Parameters:
    ///   - registry: The kinds to serve.
    ///   - arguments: The flags to use instead of the command line.
    public static func run(_ registry: some Registry, arguments: [String]? = nil) async throws {
        let command: ServeCommand
        do {
            var arguments = arguments ?? Array(CommandLine.arguments.dropFirst())
            if arguments.first == "serve" { arguments.removeFirst() }
            command = try ServeCommand.parse(arguments)
            if let problem = try RepeatedOption.problem(in: arguments, help: ServeCommand._dumpHelp()) {
                throw ValidationError(problem)
            }
        } catch { ServeCommand.exit(withError: error) }
        do {
            if let file = command.verify { exit(try await verify(registry, file) ? 0 : 1) }
            if let file = command.deployCheck {
                try await ReplayChecker.performCheck(in: file, with: registry)
                exit(0)
            }
        } catch {
            printError("\(error)")
            exit(1)
        }
        // A check uses no settings. It often runs with a node's variables, but without its flags.
        let options: NodeOptions
        do {
            options = try command.options(environment: ProcessInfo.processInfo.environment)
        } catch { ServeCommand.exit(withError: error) }
        do { try await serve(registry, options) } catch {
            printError("cannot start: \(error)")
            exit(1)
        }
    }

    private static func serve(_ registry: some Registry, _ options: NodeOptions) async throws {
        apus_process_buffer_lines()
        let logger = options.general.makeLogger()
        let configuration = try await options.loadConfiguration(logger: logger)
        try checkPausedKinds(configuration.settings.pausedKinds, of: registry)
        let sharedLoopCount: Int =
            NIOSingletons.singletonsEnabledSuggestion ? NIOSingletons.groupLoopCountSuggestion : 0
        let threads = RequiredThreads(
            shardCount: configuration.settings.shards,
            eventLoopCount: configuration.gateway.threadCount + sharedLoopCount,
            isMember: configuration.cluster != nil)
        try threads.reserve(logger: logger)
        // Start the threads of HTTP calls now. They would inherit the low priority of an abandoned thread
        // that makes the first call (D57).
        if NIOSingletons.singletonsEnabledSuggestion { _ = MultiThreadedEventLoopGroup.singleton }
        // Install the handlers before the node starts, so that an early signal is not lost.
        let signals = StopSignals { printError($0) }
        let data = "data in \(configuration.dataDirectory)"
        let (port, securePort, stop) = try await start(registry, configuration, logger)
        let address = ListenAddress(host: configuration.host, port: port).meshAddress
        printLine("listening on \(address), \(data)")
        if let secure = configuration.gateway.tlsListener, let securePort {
            let secureAddress = ListenAddress(host: secure.host, port: securePort).meshAddress
            printLine("with TLS on \(secureAddress)\(secure.isOnlyPort ? ", no plain-text port" : "")")
        }
        if options.general.isDevelopment, configuration.gateway.servesInspector {
            let scheme = options.general.listener.address == nil ? "https" : "http"
            printLine("the inspector is at \(scheme)://\(address)/")
        }
        let name = await signals.next()
        printLine("\(name): stopping")
        do { try await stop() } catch {
            printError("the stop was not clean: \(error)")
            exit(1)
        }
        printLine("stopped")
    }

    private static func checkPausedKinds(_ names: Set<String>, of registry: some Registry) throws {
        let known = try RegistryReader.kinds(of: registry).map(\.name)
        for name in names.sorted() where name != "*" && !known.contains(name) {
            let list: String = known.sorted().joined(separator: ", ")
            throw SetupError("unknown kind \"\(name)\" in --pause; expected one of: \(list)")
        }
    }

    private static func start(
        _ registry: some Registry, _ configuration: NodeConfiguration, _ logger: Logger
    ) async throws -> (port: Int, securePort: Int?, stop: () async throws -> Void) {
        guard let cluster = configuration.cluster else {
            let node = try await Node.start(registry, configuration: configuration, logger: logger) { error in
                printError("stopping after a fatal error: \(error)")
                _exit(74)
            }
            return (node.port, node.securePort, node.stop)
        }
        let node = try await MemberNode.start(
            registry, configuration: configuration, cluster: cluster, logger: logger, announce: printLine
        ) { failure in
            printError(
                failure.isRemoval ? "stopping: \(failure)" : "stopping after a fatal error: \(failure)")
            _exit(failure.exitCode)
        }
        let stop: () async throws -> Void = {
            await node.stop()
            try node.backup?.requireFinished()
        }
        return (node.port, node.securePort, stop)
    }

    /// Writes a line to the standard output. Unlike `print`, this waits neither for the stream's reader nor
    /// for its lock, which user code may hold indefinitely.
    private static func printLine(_ text: String) { queueLine(text, to: STDOUT_FILENO) }

    /// Writes the last line before an exit.
    private static func printError(_ text: String) {
        queueLine("apus: \(text)", to: STDERR_FILENO)
        LogQueue.shared.flush()
    }

    private static func queueLine(_ text: String, to descriptor: Int32) {
        let writeLine: @Sendable (String) -> Void = { text in
            apus_process_flush_output()
            _ = Array("\(text)\n".utf8).withUnsafeBytes { write(descriptor, $0.baseAddress, $0.count) }
        }
        LogQueue.shared.add(byteCount: text.utf8.count, write: { writeLine(text) }, reportDrops: writeLine)
    }
}
