import ArgumentParser
import ClientGateway
import Identifiers
import Logging
import MeshProtocol
import NodeAssembly

#if canImport(Glibc)
import Glibc
#elseif canImport(Darwin)
import Darwin
#endif

/// The flags of a node, each of which can also be given by the environment.
struct ServeCommand: ParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: program, abstract: "Serves the actors of this program until SIGTERM or SIGINT.",
        discussion: "The word `serve` may stand before the flags. Flags win over the environment.",
        version: "\(program), on Apus \(Release.version)")

    /// As people have called it.
    private static var program: String {
        CommandLine.arguments.first?.split(separator: "/").last.map(String.init) ?? "serve"
    }

    @Option(help: "The data directory, made if it is absent. Environment: APUS_DATA.")
    var data: String = Self.environment("APUS_DATA") ?? "./apus-data"

    @Option(help: "HOST:PORT for clients; port 0 takes a free one. Environment: APUS_LISTEN.")
    var listen = ListenAddress(argument: Self.environment("APUS_LISTEN") ?? "") ?? .standard

    @OptionGroup(title: "With TLS") var secure: TLSOptions

    @OptionGroup(title: "Who is let in") var access: AccessOptions

    @Option(
        name: .customLong("allow-origin"),
        help: ArgumentHelp(
            """
            Let web pages of an origin call the node, such as https://shop.example; several times for \
            several. * lets all pages in. Environment: APUS_ALLOW_ORIGIN, with spaces between several.
            """, valueName: "origin"))
    var allowOrigin: [String] =
        Self.environment("APUS_ALLOW_ORIGIN")?.split(separator: " ").map(String.init) ?? []

    @OptionGroup(title: "In a cluster") var membership: ClusterOptions

    @OptionGroup(title: "Upgrades") var upgrades: UpgradeOptions

    @OptionGroup(title: "Threads") var threads: ThreadOptions

    @Option(name: .customLong("idle-seconds"), help: "Idle time until an actor leaves memory, for all kinds.")
    var idleSeconds: Double?

    @Option(
        help: ArgumentHelp(
            """
            Let the runs of a kind stand still at this node, each until `apus runs resume`; several times \
            for several kinds, * for all. Environment: APUS_PAUSE, with spaces between several.
            """, valueName: "kind"))
    var pause: [String] = Self.environment("APUS_PAUSE")?.split(separator: " ").map(String.init) ?? []

    @Option(
        name: .customLong("log"),
        help: "trace, debug, info, notice, warning, error or critical. Environment: APUS_LOG.")
    var logLevel: Logger.Level = Self.environment("APUS_LOG").flatMap(Logger.Level.init(rawValue:)) ?? .notice

    @Option(
        name: .customLong("log-format"),
        help: ArgumentHelp(
            "text, or json for an object a line. Environment: APUS_LOG_FORMAT.", valueName: "form"))
    var logFormat: LogFormat =
        Self.environment("APUS_LOG_FORMAT").flatMap(LogFormat.init(rawValue:)) ?? .text

    @Flag(help: "Do not serve the inspector at /.")
    var noInspector = false

    @Option(
        help: ArgumentHelp(
            """
            Serve nothing: say which of the runs that `apus runs save` has put into the file would not go on \
            with this program, and exit with 1 if any.
            """, valueName: "file"))
    var verify: String?

    func validate() throws {
        if let text = Self.environment("APUS_LISTEN"), ListenAddress(argument: text) == nil {
            throw ValidationError("APUS_LISTEN is \"\(text)\", needed is HOST:PORT")
        }
        if let text = Self.environment("APUS_LOG"), Logger.Level(rawValue: text) == nil {
            throw ValidationError("APUS_LOG is \"\(text)\", which is no log level")
        }
        if let text = Self.environment("APUS_LOG_FORMAT"), LogFormat(rawValue: text) == nil {
            throw ValidationError("APUS_LOG_FORMAT is \"\(text)\", needed is text or json")
        }
        _ = try origins
        if let idleSeconds, !(idleSeconds >= 0) {
            throw ValidationError("--idle-seconds must not be negative")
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

    /// What a flag says, or else the environment.
    static func number(_ flag: Int?, _ name: String) throws -> Int? {
        if let flag { return flag }
        guard let text = environment(name) else { return nil }
        guard let number = Int(text) else {
            throw ValidationError("\(name) is \"\(text)\", needed is a number")
        }
        return number
    }
}

extension Logger.Level: @retroactive ExpressibleByArgument {}

enum LogFormat: String, ExpressibleByArgument { case text, json }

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
