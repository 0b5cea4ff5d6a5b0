import ApusGateway
import ApusRuntime
import ApusServer
import ArgumentParser
import Logging

/// The settings for a node's data directory, client port and log.
struct GeneralOptions: SettingGroup {
    static let settings: [Setting] = [
        Setting(
            "--data", .text("directory"), variables: [.value("APUS_DATA")],
            help: "The data directory (default: ./apus-data). It is created if it does not exist."
        ) { $0.node.dataDirectory = $1 },
        Setting(
            "--listen", .plainListener, variables: [.value("APUS_LISTEN")],
            help: """
                The address to listen on for plain-text clients, or `none` to serve only --listen-tls \
                (default: 127.0.0.1:7420). Port 0 selects a free port.
                """
        ) { $0.general.listener = $1 },
        Setting(
            "--allow-origin", .origin.repeated, variables: [.list("APUS_ALLOW_ORIGIN")],
            help: """
                Allow web pages from this origin, such as https://shop.example, to call the node. Repeat for \
                several origins, or pass * for all.
                """
        ) { $0.general.origins.append($1) },
        Setting(
            "--idle-seconds", .seconds, variables: [.value("APUS_IDLE_SECONDS")],
            help: "The idle time before an actor hibernates, for all kinds."
        ) { $0.node.settings.idleOverride = $1 },
        Setting(
            "--pause", .text("kind").repeated, variables: [.list("APUS_PAUSE")],
            help: """
                Pause every run of this kind on this node until you resume it with `apus runs resume`. \
                Repeat for several kinds, or pass * for all.
                """
        ) { $0.node.settings.pausedKinds.insert($1) },
        Setting(
            "--mcp", .text("kind").repeated, variables: [.list("APUS_MCP")],
            help: """
                Serve the actions, queues and runs of this kind as MCP tools at /mcp, or one of them with \
                KIND.OPERATION. Repeat for several, or pass * for all kinds. An agent's approval is served \
                only by name.
                """
        ) { $0.node.mcpKinds.append($1) },
        Setting(
            "--mcp-scope", .text("scope").repeated, variables: [.list("APUS_MCP_SCOPE")],
            help: "An OAuth scope that MCP clients request when they sign in. Repeat for several scopes."
        ) { $0.node.mcpScopes.append($1) },
        Setting(
            "--log", .choice("level", of: Logger.Level.self), variables: [.value("APUS_LOG")],
            help: "The log level: trace, debug, info, notice, warning, error or critical (default: notice)."
        ) { $0.general.logLevel = $1 },
        Setting(
            "--log-format", .choice("format", of: LogFormat.self), variables: [.value("APUS_LOG_FORMAT")],
            help: "The log format: text, or json for one object per line (default: text)."
        ) { $0.general.logFormat = $1 },
        Setting(
            "--dev", .toggle, variables: [],
            rules: [.excludes("--mesh", advice: "in a cluster, use --log debug and `apus verify`")],
            help: "Log each request and step briefly, and first check the stored actors against the program."
        ) { options, _ in options.general.isDevelopment = true },
        Setting(
            "--no-inspector", .toggle, variables: [.value("APUS_NO_INSPECTOR")],
            help: "Do not serve the inspector at /."
        ) { options, _ in options.node.gateway.servesInspector = false },
    ]

    private(set) var listener: PlainListener = PlainListener(address: .standard)
    private(set) var isDevelopment: Bool = false
    private var origins: [String] = []
    private var logLevel: Logger.Level = .notice
    private var logFormat: LogFormat = .text

    /// - Parameter tlsAddress: The TLS port, which is the main port if there is no plain-text port.
    func apply(to node: inout NodeConfiguration, tlsAddress: ListenAddress?) throws {
        guard let address = listener.address ?? tlsAddress else {
            throw ValidationError("--listen none requires --listen-tls HOST:PORT")
        }
        node.host = address.host
        node.port = address.port
        node.gateway.origins = try BrowserOrigins(allowing: origins)
        node.checksStoredActors = isDevelopment
        if isDevelopment { node.settings.adoptsClockSteps = true }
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
}

enum LogFormat: String, CaseIterable { case text, json }

extension SettingFormat where Value == String {
    fileprivate static var origin: Self {
        parsed("origin", expected: "https://HOST, http://HOST:PORT or *") { text in
            var origins = BrowserOrigins()
            let isValid = origins.allow(text)
            return isValid ? text : nil
        }
    }
}
