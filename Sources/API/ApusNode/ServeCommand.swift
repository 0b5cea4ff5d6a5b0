import ApusBase
import ApusClusterCore
import ApusGateway
import ApusProtocol
import ArgumentParser
import Foundation
import Logging

/// The command-line flags of a node. Most can also be set by environment variables.
struct ServeCommand: ParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: programName, abstract: "Serve this program's actors until SIGTERM or SIGINT.",
        discussion:
            "You can put the word `serve` before the options. Options override environment variables.",
        version: "\(programName), on Apus \(Release.version)")

    /// The name under which the program was invoked.
    private static var programName: String {
        CommandLine.arguments.first?.split(separator: "/").last.map(String.init) ?? "serve"
    }

    @Option(
        help: ArgumentHelp(
            "The data directory. It is created if it does not exist. Environment: APUS_DATA.",
            valueName: "directory"))
    var data: String = Self.environment("APUS_DATA") ?? "./apus-data"

    @Option(
        help: ArgumentHelp(
            """
            The address to listen on for plain-text clients, or `none` to serve only --listen-tls. Port 0 \
            selects a free port. Environment: APUS_LISTEN.
            """,
            valueName: "host:port"))
    var listen = PlainListener(argument: Self.environment("APUS_LISTEN") ?? "") ?? .standard

    @OptionGroup(title: "TLS") var secure: TLSOptions

    @OptionGroup(title: "Access control") var access: AccessOptions

    @OptionGroup(title: "JSON Web Tokens") var jwt: JWTOptions

    @Option(
        name: .customLong("allow-origin"),
        help: ArgumentHelp(
            """
            Allow web pages from this origin, such as https://shop.example, to call the node. Repeat for \
            several origins, or pass * for all. Environment: APUS_ALLOW_ORIGIN (space-separated).
            """, valueName: "origin"))
    var allowOrigin: [String] = Self.list("APUS_ALLOW_ORIGIN")

    @OptionGroup(title: "Cluster") var membership: ClusterOptions

    @OptionGroup(title: "Upgrades") var upgrades: UpgradeOptions

    @OptionGroup(title: "Continuous backup") var backup: BackupOptions

    @OptionGroup(title: "Disk") var disk: DiskOptions

    @OptionGroup(title: "Threads") var threads: ThreadOptions

    @OptionGroup(title: "Capacity") var capacity: CapacityOptions

    @Option(
        name: .customLong("idle-seconds"),
        help: ArgumentHelp(
            "The idle time before an actor hibernates, for all kinds. Environment: APUS_IDLE_SECONDS.",
            valueName: "seconds"),
        transform: Quantity.secondsOrDuration)
    var idleSeconds: Double?

    @Option(
        help: ArgumentHelp(
            """
            Pause every run of this kind on this node until you resume it with `apus runs resume`. Repeat \
            for several kinds, or pass * for all. Environment: APUS_PAUSE (space-separated).
            """, valueName: "kind"))
    var pause: [String] = Self.list("APUS_PAUSE")

    @Option(
        help: ArgumentHelp(
            """
            Serve the actions, queues and runs of this kind as MCP tools at /mcp, or one of them with \
            KIND.OPERATION. Repeat for several, or pass * for all kinds. An agent's approval is served only \
            by name. Environment: APUS_MCP (space-separated).
            """, valueName: "kind"))
    var mcp: [String] = Self.list("APUS_MCP")

    @Option(
        name: .customLong("log"),
        help: ArgumentHelp(
            "The log level: trace, debug, info, notice, warning, error or critical. Environment: APUS_LOG.",
            valueName: "level"))
    var logLevel: Logger.Level = Self.environment("APUS_LOG").flatMap(Logger.Level.init(rawValue:)) ?? .notice

    @Option(
        name: .customLong("log-format"),
        help: ArgumentHelp(
            "The log format: text, or json for one object per line. Environment: APUS_LOG_FORMAT.",
            valueName: "format"))
    var logFormat: LogFormat =
        Self.environment("APUS_LOG_FORMAT").flatMap(LogFormat.init(rawValue:)) ?? .text

    @Flag(
        name: .customLong("dev"),
        help:
            "Log each request and step briefly, and first check the stored actors against the program."
    )
    var isDevelopment: Bool = false

    @Flag(help: "Do not serve the inspector at /. Environment: APUS_NO_INSPECTOR.")
    var noInspector = false

    @Option(
        help: ArgumentHelp(
            """
            Instead of serving, replay the runs in this file (created by `apus runs save`) and list those \
            that are incompatible with this program. Exit with status 1 if there are any.
            """, valueName: "file"))
    var verify: String?

    /// The file through which `apus verify` communicates with this program.
    @Option(help: .private)
    var deployCheck: String?

    func validate() throws {
        _ = try Self.value("APUS_LISTEN", as: PlainListener.self, expected: "HOST:PORT or none")
        _ = try mainAddress
        let levels: String = "trace, debug, info, notice, warning, error or critical"
        _ = try Self.value("APUS_LOG", as: Logger.Level.self, expected: levels)
        _ = try Self.value("APUS_LOG_FORMAT", as: LogFormat.self, expected: "text or json")
        _ = try origins
        if isDevelopment, membership.configuration != nil {
            throw ValidationError(
                "--dev requires a single node; in a cluster, use --log debug and `apus verify`")
        }
        _ = try servesInspector
        _ = try idleOverride
        _ = try threads.allowsPolling
    }

    var servesInspector: Bool { get throws { try !Self.flag(noInspector, "APUS_NO_INSPECTOR") } }

    var idleOverride: Duration? {
        get throws {
            if let idleSeconds { return .seconds(idleSeconds) }
            guard let text = Self.environment("APUS_IDLE_SECONDS") else { return nil }
            do {
                return .seconds(try Quantity.secondsOrDuration(text))
            } catch {
                throw ValidationError("APUS_IDLE_SECONDS is \"\(text)\": \(error)")
            }
        }
    }

    /// Returns true if a flag is set. Otherwise parses the environment variable `name` as a Boolean.
    static func flag(_ isSet: Bool, _ name: String) throws -> Bool {
        guard !isSet, let text = environment(name) else { return isSet }
        switch text.lowercased() {
        case "true", "1", "yes", "on": return true
        case "false", "0", "no", "off": return false
        default: throw ValidationError("\(name) is \"\(text)\"; expected true or false")
        }
    }

    /// Returns a warning for each variable whose name is almost that of a setting. Such a variable is not an
    /// error, because the program or its platform can define it for another purpose.
    static func warnings(aboutVariables names: some Sequence<String>) -> [String] {
        let settings: [String] = _dumpHelp().split { !$0.isUppercase && $0 != "_" }
            .filter { $0.hasPrefix("APUS_") }.map { String($0.dropFirst(5)) }
        return names.filter { $0.uppercased().hasPrefix("APUS_") }.sorted().compactMap { name in
            guard let near = Spelling.nearest(to: String(name.dropFirst(5)), among: settings),
                name != "APUS_" + near
            else { return nil }
            return "the environment variable \(name) is ignored; did you mean APUS_\(near)?"
        }
    }

    func makeLogger() -> Logger {
        var logger =
            switch logFormat {
            case .json: Logger(label: "apus") { JSONLogHandler(label: $0) }
            case .text where isDevelopment: Logger(label: "apus") { _ in DevelopmentLogHandler() }
            case .text: Logger(label: "apus")
            }
        logger.logLevel = isDevelopment ? min(logLevel, .debug) : logLevel
        return logger.queued
    }

    /// The address of the plain-text port. With `--listen none`, the address of the TLS port.
    var mainAddress: ListenAddress {
        get throws {
            guard let address = try listen.address ?? secure.address else {
                throw ValidationError("--listen none requires --listen-tls HOST:PORT")
            }
            return address
        }
    }

    var origins: BrowserOrigins {
        get throws {
            do { return try BrowserOrigins(allowing: allowOrigin) } catch {
                throw ValidationError(error.description)
            }
        }
    }

    static func environment(_ name: String) -> String? {
        getenv(name).map { String(cString: $0) }.flatMap { $0.isEmpty ? nil : $0 }
    }

    /// Returns the space-separated values of the environment variable `name`.
    static func list(_ name: String) -> [String] {
        environment(name)?.split(separator: " ").map(String.init) ?? []
    }

    /// Parses the environment variable `name` like the value of a flag. Returns nil if it is not set.
    static func value<Value: ExpressibleByArgument>(
        _ name: String, as: Value.Type, expected: String
    ) throws -> Value? {
        guard let text = environment(name) else { return nil }
        guard let value = Value(argument: text) else {
            throw ValidationError("\(name) is \"\(text)\"; expected \(expected)")
        }
        return value
    }

    /// Returns `flag` if it is set. Otherwise parses the environment variable `name` as an integer.
    static func number(_ flag: Int?, _ name: String) throws -> Int? {
        try flag ?? value(name, as: Int.self, expected: "a number")
    }
}

extension Logger.Level: @retroactive ExpressibleByArgument {}

enum LogFormat: String, ExpressibleByArgument { case text, json }

/// The value of `--listen`.
struct PlainListener: ExpressibleByArgument, Sendable {
    /// The plain-text address, or `nil` if the node opens no plain-text port.
    var address: ListenAddress?

    static let standard = PlainListener(address: .standard)

    init(address: ListenAddress?) { self.address = address }

    init?(argument: String) {
        address = ListenAddress(argument: argument)
        guard address != nil || argument.lowercased() == "none" else { return nil }
    }

    var defaultValueDescription: String { address?.defaultValueDescription ?? "none" }
}

struct ListenAddress: ExpressibleByArgument, Sendable {
    var host: String
    var port: Int

    static let standard = ListenAddress(host: "127.0.0.1", port: 7420)

    init(host: String, port: Int) {
        self.host = host
        self.port = port
    }

    init?(argument: String) {
        guard let colon = argument.lastIndex(of: ":"),
            let port = Int(argument[argument.index(after: colon)...]),
            0...65_535 ~= port, colon > argument.startIndex
        else { return nil }
        let host = argument[..<colon]
        self.host =
            host.hasPrefix("[") && host.hasSuffix("]") ? String(host.dropFirst().dropLast()) : String(host)
        self.port = port
    }

    var meshAddress: MeshAddress { MeshAddress(host: host, port: UInt16(port)) }

    var defaultValueDescription: String { "\(host):\(port)" }
}
