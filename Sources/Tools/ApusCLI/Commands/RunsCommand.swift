import ApusBase
import ApusProtocol
import ArgumentParser
import Foundation

struct RunsCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "runs", abstract: "Inspect, watch and manage runs.",
        subcommands: [
            ActorsCommand.List.self,
            Show.self, Watch.self, Await.self, Recover.self, Retry.self, Pause.self, Resume.self, Cancel.self,
            Rewind.self, Restart.self, Fail.self, Complete.self, Owed.self, Resolve.self, Stuck.self,
            Save.self,
        ])

    struct Show: NodeCommand {
        static let configuration = CommandConfiguration(
            abstract: "Show a run's status and history.",
            discussion: "TOOK is the time from the first attempt to the result, retries included.")

        @OptionGroup var common: CommonOptions
        @OptionGroup var target: AddressArguments

        @Option(
            help: ArgumentHelp(
                "Show only the operations with this text in their path, values, errors or log.",
                valueName: "text"))
        var search: String?

        @Option(
            help: ArgumentHelp(
                "Show only this status: \(HistoryFilter.statusNames.joined(separator: ", ")).",
                valueName: "status"))
        var status: [String] = []

        func validate() throws { _ = try HistoryFilter(text: search, statuses: status) }

        func run(on node: NodeConnection) async throws {
            let address = try target.address
            var snapshot = try await RunSnapshot(node, address)
            snapshot.apply(try HistoryFilter(text: search, statuses: status))
            if common.json { return Console.print(json: snapshot.json) }
            snapshot.text.actor.problems = await node.problems(
                of: snapshot.text.actor, at: address, connectionArguments: common.connectionArguments)
            Console.print(snapshot.text.lines(now: .now, .automatic))
        }
    }

    struct Recover: AsyncParsableCommand {
        static let configuration = CommandConfiguration(
            abstract: "Retry failed, stalled or quarantined runs, and owed rollbacks.",
            discussion: """
                The run continues where it stopped. Steps that ran out of attempts get new attempts, \
                and completed steps are not repeated. Fix the cause of the failure first. The command also \
                retries the owed rollbacks of a run in any status; select those with --attention owedRollback.
                """)

        @OptionGroup var target: ManagementArguments
        @OptionGroup var confirmation: Confirmation
        @OptionGroup var repeated: RepeatedOperations

        @Flag(
            help: "End a stall for a changed input or uuid() call, or retry rollbacks with recorded inputs.")
        var acceptInputs: Bool = false

        func run() async throws {
            var steering = Steering(.recover, options: acceptInputs ? .acceptInputs : [])
            steering.repeats = repeated.names
            try await confirmation.send(request: steering, to: target)
        }
    }

    struct Retry: AsyncParsableCommand {
        static let configuration = CommandConfiguration(
            abstract: "Start the next attempt of retrying steps now.",
            discussion: "The attempt counts against the step's retries, as it would after the delay.")

        @OptionGroup var target: ManagementArguments
        @OptionGroup var unconfirmed: UnconfirmedCommand

        func run() async throws { try await unconfirmed.send(.retryNow, to: target) }
    }

    struct Pause: AsyncParsableCommand {
        static let configuration = CommandConfiguration(
            abstract: "Pause runs until you resume them.",
            discussion: """
                A step attempt in progress is interrupted, which does not count against its retries. \
                The actors continue to handle actions and accept messages.
                """)

        @OptionGroup var target: ManagementArguments
        @OptionGroup var unconfirmed: UnconfirmedCommand

        func run() async throws {
            try await unconfirmed.send(.pause(reason: target.attribution.reason), to: target)
        }
    }

    struct Resume: AsyncParsableCommand {
        static let configuration = CommandConfiguration(
            abstract: "Resume paused runs. Timers that expired during the pause fire immediately.")

        @OptionGroup var target: ManagementArguments
        @OptionGroup var unconfirmed: UnconfirmedCommand

        func run() async throws { try await unconfirmed.send(.resume, to: target) }
    }

    struct Cancel: AsyncParsableCommand {
        static let configuration = CommandConfiguration(
            abstract: "Cancel runs. Their actors and data are kept.",
            discussion: "For a failed run that you name, or select with --status failed, close its problem.")

        @OptionGroup var target: ManagementArguments
        @OptionGroup var confirmation: Confirmation

        @Flag(
            inversion: .prefixedNo, exclusivity: .exclusive,
            help: "Run the rollbacks first, or discard them. A run that has rollbacks needs this choice.")
        var rollback: Bool?

        func run() async throws {
            try await confirmation.send(
                request: Steering(performing: .cancel(rollback: rollback)), to: target)
        }
    }
}

/// A snapshot of a run's status and history.
struct RunSnapshot: Sendable {
    var text: RunText
    /// The actor's description and history as one JSON object.
    var json: [UInt8]

    init(_ node: NodeConnection, _ address: ActorAddress) async throws(OperatorFailure) {
        // Read the history after the description, so that a finished run is shown with all its entries.
        let document = try await node.fetchActor(address)
        try self.init(node, document: document, history: await node.fetchHistory(address))
    }

    /// Creates a snapshot from an actor description and history entries that were received as change events.
    init(
        _ node: NodeConnection, _ address: ActorAddress, _ document: Payload, _ entries: [Payload]
    ) throws(OperatorFailure) {
        let history = Payload.object(address.members + ["entries": entries.map(\.verbatim)])
        try self.init(node, document: document.bytes, history: history.bytes)
    }

    private init(_ node: NodeConnection, document: [UInt8], history: [UInt8]) throws(OperatorFailure) {
        text = RunText(actor: try node.decode(from: document), history: try node.decode(from: history))
        json = Array("{\"actor\":".utf8) + document + Array(",\"history\":".utf8) + history + Array("}".utf8)
    }

    /// Removes the operations that do not match from both the text and the JSON.
    mutating func apply(_ filter: HistoryFilter) {
        guard !filter.selectsAll else { return }
        text.filter = filter
        let whole = Payload(json)
        guard let history = whole["history"], let entries = history["entries"]?.elements else { return }
        let kept = zip(text.history.entries, entries).filter { filter.matches($0.0) }.map { $0.1.verbatim }
        json = whole.setting("history", to: history.setting("entries", to: Payload(encoding: kept))).bytes
    }
}

/// An output format of `apus runs watch`.
protocol RunDisplay {
    mutating func show(_ snapshot: RunSnapshot)
    mutating func showNotice(_ text: String)
}

/// Prints one line for each change of the run. Used when the output is not a terminal.
struct LineDisplay: RunDisplay {
    private var changes = RunChanges()

    mutating func show(_ snapshot: RunSnapshot) {
        for line in changes.take(snapshot.text, now: .now, .automatic) { Console.print(line) }
    }

    func showNotice(_ text: String) { Console.printError(text) }
}

/// Prints the run as a JSON document whenever it changes.
struct JSONDisplay: RunDisplay {
    private var lastDocument: [UInt8] = []

    mutating func show(_ snapshot: RunSnapshot) {
        guard snapshot.json != lastDocument else { return }
        lastDocument = snapshot.json
        Console.print(json: snapshot.json)
    }

    func showNotice(_ text: String) { Console.printError(text) }
}

/// Redraws the run in place on a terminal.
struct TerminalDisplay: RunDisplay {
    private var displayedLines: [String] = []
    private let style = Style.automatic

    mutating func show(_ snapshot: RunSnapshot) {
        draw(Self.fit(snapshot.text.lines(now: .now, style), rows: Style.terminalSize(\.ws_row) ?? 24))
    }

    mutating func showNotice(_ text: String) { draw(displayedLines + [style(.yellow, text)]) }

    private mutating func draw(_ lines: [String]) {
        // Move up to the previous frame's first line and clear everything below. Disable wrapping (7l), so
        // that each line occupies exactly one row.
        let up = displayedLines.isEmpty ? "" : "\u{1B}[\(displayedLines.count)A\r"
        Console.print(up + "\u{1B}[J\u{1B}[?7l" + lines.joined(separator: "\n") + "\u{1B}[?7h")
        displayedLines = lines
    }

    /// Omits the middle of a frame that is taller than the terminal.
    static func fit(_ lines: [String], rows: Int) -> [String] {
        let head = 7
        guard lines.count >= rows, rows > head + 3 else { return lines }
        let tail = rows - head - 2
        let left = lines.count - head - tail
        return lines.prefix(head) + ["  … \(left) lines omitted"] + lines.suffix(tail)
    }
}
