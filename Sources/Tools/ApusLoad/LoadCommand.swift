import ApusBase
import ApusCLI
import ApusProtocol
import ArgumentParser
import Foundation

/// The `apus-load` command.
@main
package struct LoadCommand: AsyncParsableCommand {
    package static func main() async { await runProgram() }

    package static let configuration = CommandConfiguration(
        commandName: "apus-load",
        abstract: "Generate load and verify that every acknowledged operation took effect exactly once.",
        discussion: """
            Run it against a node that serves the example actors:
              example-node serve --data /tmp/load &
              apus-load --seconds 60
            or against several nodes of a cluster:
              apus-load --node http://a:7420 --node http://b:7420

            You can kill and restart nodes during the test. A call that gets no response is retried \
            with the same request ID for --patience seconds, after which its outcome counts as \
            unknown. Finally, every actor is read back and compared with a model: counters with the \
            sum of their changes, ledgers with the paid transfers, timers with their due times and, \
            with --outside, recorded effects with their idempotency keys. Each counter's responses \
            must be linearizable. Every test uses new actors, whose keys start with the name printed \
            above the results. Press Ctrl-C once to end the load early and verify it, or twice to exit.

            To test many actors, or 10,000 workflows that sleep while you kill a node:
              apus-load --actors 100000 --operations 300000 --in-flight 500
              apus-load --timers 10000 --timers-from 40 --timers-until 60 --operations 0

            A duration is a number of seconds, or has a unit, as in 30s or 5m.

            Exit codes:
              0   every acknowledged operation took effect exactly once
              1   an operation was lost, duplicated, early or inconsistent; the output
                  lists the violations and the command that repeats the test
              64  invalid arguments
              69  no suitable node is reachable, or it stopped responding permanently
              75  inconclusive: nothing was acknowledged, or some runs did not finish
            """,
        version: Release.version)

    @Option(
        name: .customLong("node"),
        help: ArgumentHelp(
            "A node's URL. Repeat for several. Default: APUS_NODE (comma-separated), or the local node.",
            valueName: "url"))
    private var urls: [NodeLocation] = []

    @Option(help: "The random seed. The same seed generates the same operations.")
    var seed: UInt64 = 1

    @Option(help: "The number of counters. Each is changed once before any is changed again.")
    var actors = 100

    @Option(
        help: ArgumentHelp(
            "The length of the test (default: 10, unless you pass --operations).", valueName: "duration"),
        transform: Quantity.secondsOrDuration)
    var seconds: Double?

    @Option(help: "The maximum number of calls, excluding timers. Pass 0 to test only timers.")
    var operations: Int?

    @Option(help: "The number of concurrent calls.")
    var inFlight = 64

    @Option(help: "The maximum number of calls per second (default: no limit).")
    var rate: Int?

    @Option(
        help: """
            The percentage of calls that change a counter by sending a message and waiting for its \
            completion.
            """)
    var requests = 20

    @Option(help: "The percentage of calls that change a counter over plain HTTP with an idempotency key.")
    var keyed = 5

    @Option(
        help: "The percentage of calls that transfer money between two accounts, by message or by workflow.")
    var transfers = 5

    @Option(help: "The number of accounts per bank. A bank closes after 50 transfers per account.")
    var accounts = 50

    @Option(help: "The percentage of calls that approve or reject a new order. Requires mock-services.")
    var orders = 0

    @Option(help: "The number of workflows that sleep and record when they wake.")
    var timers = 0

    @Option(
        help: ArgumentHelp("The time at which the first timer is due.", valueName: "duration"),
        transform: Quantity.secondsOrDuration)
    var timersFrom: Double = 0

    @Option(
        help: ArgumentHelp(
            "The time at which the last timer is due (default: the test duration).", valueName: "duration"),
        transform: Quantity.secondsOrDuration)
    var timersUntil: Double?

    @Option(
        help: ArgumentHelp(
            """
            The URL of the nodes' mock services (mock-services). Each timer calls them when it fires, and \
            apus-load verifies the recorded calls.
            """,
            valueName: "url"))
    var outside: NodeLocation?

    @Option(
        help: ArgumentHelp("How long to retry a call or wait for an order.", valueName: "duration"),
        transform: Quantity.secondsOrDuration)
    var patience: Double = 60

    @Flag(help: "Print one JSON object instead of the table.")
    var json = false

    package init() {}

    package func validate() throws {
        func check(_ isRight: Bool, _ sentence: String) throws {
            if !isRight { throw ValidationError(sentence) }
        }
        try check(
            !nodes.isEmpty, "APUS_NODE is \"\(Self.nodeVariable.redactedAsURL)\"; expected http://HOST:PORT")
        try check(1...1_000_000 ~= actors, "--actors must be between 1 and 1000000")
        try check(1...5_000 ~= inFlight, "--in-flight must be between 1 and 5000")
        try check(
            rate.map { inFlight...1_000_000 ~= $0 } ?? true, "--rate must be between --in-flight and 1000000")
        try check(seconds.map { 0.1...86_400 ~= $0 } ?? true, "--seconds must be between 0.1 and 86400")
        try check(
            operations.map { 0...100_000_000 ~= $0 } ?? true, "--operations must be between 0 and 100000000")
        try check(0...100 ~= requests, "--requests must be between 0 and 100")
        try check(0...100 ~= orders, "--orders must be between 0 and 100")
        try check(0...100 ~= keyed, "--keyed must be between 0 and 100")
        try check(0...100 ~= transfers, "--transfers must be between 0 and 100")
        try check(
            requests + keyed + transfers + orders <= 100,
            "--requests, --keyed, --transfers and --orders must not add up to more than 100")
        try check(2...10_000 ~= accounts, "--accounts must be between 2 and 10000")
        try check(0...100_000 ~= timers, "--timers must be between 0 and 100000")
        try check(0...86_400 ~= timersFrom, "--timers-from must be between 0 and 86400 seconds")
        try check(
            timersFrom...max(timersFrom, 86_400) ~= lastTimerSeconds,
            "--timers-until must be between --timers-from and 86400 seconds")
        try check(1...3_600 ~= patience, "--patience must be between 1 and 3600 seconds")
    }

    private var lastTimerSeconds: Double { timersUntil ?? max(timersFrom, seconds ?? 10) }

    package var settings: LoadSettings {
        var settings = LoadSettings()
        settings.seed = seed
        settings.counterCount = actors
        settings.concurrency = inFlight
        settings.rate = rate
        settings.requestsPercent = requests
        settings.keyedPercent = keyed
        settings.transfersPercent = transfers
        settings.accountsPerBank = accounts
        settings.ordersPercent = orders
        settings.timerCount = timers
        settings.timersDue = .seconds(timersFrom) ... .seconds(lastTimerSeconds)
        settings.operationsMax = operations
        settings.duration = (seconds ?? (operations == nil ? 10 : nil)).map { .seconds($0) }
        settings.timeout = .seconds(patience)
        return settings
    }

    package func run() async throws {
        var report: LoadReport
        do {
            try await checkKinds()
            let load = try LoadRun(settings, nodes: nodes, outside: outside)
            signal(SIGINT, SIG_IGN)
            let interrupts: any DispatchSourceSignal = DispatchSource.makeSignalSource(signal: SIGINT)
            interrupts.setEventHandler { if !load.finish() { _exit(130) } }
            interrupts.activate()
            defer { interrupts.cancel() }
            let isWatched = isatty(STDERR_FILENO) == 1
            report = try await load.run { if isWatched { Self.show($0) } }
            if isWatched { Console.writeError("\r\u{1B}[K") }
        } catch let failure as OperatorFailure {
            Console.printError("apus-load: \(failure)")
            throw ExitCode(failure.exitCode)
        } catch let failure as LoadFailure {
            Console.printError("apus-load: \(failure)")
            throw ExitCode(69)
        }
        report.command = commandLine
        let lines = json ? [String(decoding: report.json, as: UTF8.self)] : report.lines(.automatic)
        Console.print(lines)
        if report.exitCode != 0 { throw ExitCode(report.exitCode) }
    }

    /// Fails early if the node does not serve the required example actors.
    private func checkKinds() async throws {
        let (node, status) = try await status()
        var kinds = ["counter"]
        if orders > 0 { kinds.append("order") }
        if transfers > 0 { kinds += ["verifyAccount", "verifyTeller"] }
        if timers > 0 { kinds.append("verifyAlarm") }
        for kind in kinds where !status.kinds.contains(kind) {
            throw LoadFailure(
                description:
                    """
                    the node at \(node) has no kind "\(kind)"; start a node that serves the example \
                    actors (`example-node`)
                    """)
        }
    }

    /// Returns the status of the first reachable node.
    private func status() async throws -> (NodeLocation, StatusDocument) {
        for (index, node) in nodes.enumerated() {
            let connection = NodeConnection(node)
            do {
                let answer = try await connection.send(NodeAPI.status.request())
                return (node, try connection.decode(StatusDocument.self, from: answer))
            } catch { if index == nodes.count - 1 { throw error } }
        }
        throw ValidationError("--node is required")
    }

    /// The nodes of `--node`, or else of `APUS_NODE`. Empty if the variable contains an invalid address.
    var nodes: [NodeLocation] {
        guard urls.isEmpty else { return urls }
        guard !Self.nodeVariable.isEmpty else { return [.localDefault] }
        let parts = Self.nodeVariable.split(separator: ",")
        let all = parts.compactMap { NodeLocation(argument: String($0)) }
        return all.count < parts.count ? [] : all
    }

    private static var nodeVariable: String { getenv("APUS_NODE").map { String(cString: $0) } ?? "" }

    /// The command that repeats the same operations in the same order. Timing is not reproducible.
    package var commandLine: String {
        var words = ["apus-load"] + nodes.flatMap { ["--node", "\($0)"] }
        words += ["--seed", "\(seed)", "--actors", "\(actors)", "--in-flight", "\(inFlight)"]
        words += ["--requests", "\(requests)", "--keyed", "\(keyed)", "--transfers", "\(transfers)"]
        words += ["--accounts", "\(accounts)", "--orders", "\(orders)", "--patience", "\(patience)"]
        if let rate { words += ["--rate", "\(rate)"] }
        if let seconds { words += ["--seconds", "\(seconds)"] }
        if let operations { words += ["--operations", "\(operations)"] }
        if timers > 0 {
            words += ["--timers", "\(timers)", "--timers-from", "\(timersFrom)"]
            words += ["--timers-until", "\(lastTimerSeconds)"]
        }
        if let outside { words += ["--outside", "\(outside)"] }
        return words.joined(separator: " ")
    }

    /// Updates the progress line in place.
    private static func show(_ progress: LoadRun.Progress) {
        if let stage = progress.stage {
            return Console.writeError("\r\u{1B}[K\(progress.elapsed.components.seconds) s: \(stage)")
        }
        Console.writeError(
            """
            \r\u{1B}[K\(progress.elapsed.components.seconds) s: \(progress.callCount) calls, \
            \(progress.acknowledgedCount) acknowledged, \(progress.pendingCount) in flight
            """)
    }
}
