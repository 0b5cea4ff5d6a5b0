import Apus
import ApusBase
import ApusExecutor
import ApusProtocol
import ApusRuntime
import ApusTesting
import Foundation
import Logging
import Synchronization

/// An in-memory node that `ProgramRun` steps, crashes and restarts on the calling thread.
struct RandomNode {
    struct Outcome {
        var status = ""
        var reason = ""
        var result = 0
        var turns = 0
        var calls = 0
        var peerMessageCount = 0
        var queuedMessageCount = 0
        var history: [Entry] = []
        /// The cancellations and rewinds that took effect, in order.
        var appliedCommands: [AppliedCommand] = []
    }

    struct Entry: Decodable {
        var sequence: Int
        var path: String
        var kind: String
        var status: String

        /// The entry's path as `Expectation` writes it: with a leading `/` and without `#` characters.
        var operationPath: String { "/" + path.filter { $0 != "#" } }
    }

    struct AppliedCommand {
        var command: ProgramRun.Command
        /// The target of a rewind. Empty for a cancellation.
        var targetPath = ""
        /// The number of successful effects for each operation path when the command was sent. `effectsAfter`
        /// has the counts when its response arrived.
        var effectsBefore: [String: Int]
        var effectsAfter: [String: Int] = [:]
        var compensationCountAfter = 0
    }

    private let run: ProgramRun
    private let mockService: EffectRecorder
    private let kinds: [any ActorKindDefinition]
    private let clock = ManualClock()
    private var store: MemoryStore
    private var host: ActorHost
    private var crashesLeft: ArraySlice<Int>
    private var incarnation: UInt64 = 0
    /// Pending requests, which are resubmitted after a restart.
    private var pendingRequests: [UInt64: ActorRequest] = [:]
    private var lastRequestNumber: UInt64 = 0
    private var appliedCommands: [UInt64: AppliedCommand] = [:]

    private final class ReplyBox: Sendable {
        let results = Mutex<[UInt64: Result<ActorReply, ActorError>]>([:])
    }
    private var replies = ReplyBox()

    init(_ run: ProgramRun, _ world: EffectRecorder) throws {
        self.run = run
        self.mockService = world
        kinds = try RegistryReader.kinds(of: RandomPrograms(run.program, world))
        crashesLeft = run.crashPoints[...]
        store = MemoryStore(crashAfter: crashesLeft.popFirst())
        host = Self.host(kinds, store, clock, run, incarnation)
    }

    private static func host(
        _ kinds: [any ActorKindDefinition], _ store: MemoryStore, _ clock: ManualClock, _ run: ProgramRun,
        _ incarnation: UInt64
    ) -> ActorHost {
        var settings = HostSettings(shards: 1, idleOverride: run.hibernates ? .zero : nil)
        settings.steppedSeed = run.seed &* 31 &+ incarnation
        settings.rules.subtract(run.disabledHostRules)
        var logger = Logger(label: "random")
        logger.logLevel = .critical
        return ActorHost(kinds: kinds, store: store, clock: clock, settings: settings, logger: logger) { _ in
        }
    }

    mutating func sendRequest(_ kind: String, _ key: String, _ operation: ActorRequest.Operation) {
        guard let kind = try? ActorKind(kind), let key = try? ActorKey([key]) else { return }
        lastRequestNumber += 1
        pendingRequests[lastRequestNumber] = ActorRequest(
            target: ActorAddress(kind: kind, key: key), operation: operation,
            identity: .key("\(lastRequestNumber)"))
        submit(lastRequestNumber)
    }

    private func submit(_ number: UInt64) {
        guard let request = pendingRequests[number] else { return }
        let answers = replies
        host.submit(request) { result in answers.results.withLock { $0[number] = result } }
    }

    /// Steps the host until it is idle, and collects the responses.
    mutating func runUntilIdle() {
        while host.step() {}
        host.assertInvariants()
        for number in pendingRequests.keys {
            guard let answer = replies.results.withLock({ $0[number] }) else { continue }
            pendingRequests[number] = nil
            if case .success(.output(let output)) = answer, SteeringOutcome(output)?.changed == true {
                appliedCommands[number]?.effectsAfter = mockService.successes
                appliedCommands[number]?.compensationCountAfter = mockService.compensations.count
            } else {
                appliedCommands[number] = nil
            }
        }
    }

    /// Advances the clock to the next deadline. Returns false if there is none.
    func advanceToNextDeadline() -> Bool {
        guard let next = host.nextDeadline() else { return false }
        clock.advance(to: next)
        return true
    }

    var hasCrashed: Bool { store.isCrashed }

    /// Starts a new host on the records that survived the crash.
    mutating func restart() throws {
        // Discard late responses from the old host.
        replies = ReplyBox()
        host.crashAndTearDown()
        incarnation += 1
        store = store.reopened(crashAfter: crashesLeft.popFirst())
        host = Self.host(kinds, store, clock, run, incarnation)
        for number in pendingRequests.keys.sorted() { submit(number) }
    }

    mutating func perform(_ command: ProgramRun.Command) throws {
        func steer(_ command: Steering.Command) {
            sendRequest("scripted", "a", .steer(Steering(command, by: "ada")))
        }
        switch command {
        case .pause:
            steer(.pause(reason: ""))
            runUntilIdle()
            steer(.resume)
        case .cancel(let rollback):
            steer(.cancel(rollback: rollback))
            appliedCommands[lastRequestNumber] = AppliedCommand(
                command: command, effectsBefore: mockService.successes)
        case .rewind(let pick, let toScope):
            let entries = Expectation(run.program).entries
            guard !entries.isEmpty else { return }
            var names = entries[pick % entries.count].path.split(separator: "/").map(String.init)
            if toScope { names = [names[0]] }
            let path = names.indices.map {
                $0 > 0 && names[$0 - 1].hasPrefix("loop") ? "#" + names[$0] : names[$0]
            }
            let rewind: Steering = Steering(.rewind(to: path.joined(separator: "/")), by: "ada")
            sendRequest("scripted", "a", .steer(rewind.with(options: .redeliverMessages, repeating: ["*"])))
            appliedCommands[lastRequestNumber] = AppliedCommand(
                command: command, targetPath: "/" + names.joined(separator: "/"),
                effectsBefore: mockService.successes)
        case .stop:
            host.beginStop()
            runUntilIdle()
            guard !store.isCrashed else { return }
            store.crash()
        }
    }

    /// Returns the run as a saved run, or nil if the run has ended or cannot be read.
    mutating func storedRun() -> String? {
        sendRequest("scripted", "a", .read(ReadSavedRun()))
        runUntilIdle()
        guard case .success(.document(let run))? = replies.results.withLock({ $0[lastRequestNumber] }),
            let hasEnded = try? ActorCopy(savedRun: run.text).hasEnded, !hasEnded
        else { return nil }
        return run.text
    }

    /// Returns the time, actor description and history that the inspector would receive, or nil after a
    /// crash.
    mutating func inspect() -> String? {
        var documents: [String] = []
        for operation in [ActorRequest.Operation.describe, .history] {
            sendRequest("scripted", "a", operation)
            runUntilIdle()
            guard
                case .success(.document(let document))? = replies.results.withLock({ $0[lastRequestNumber] })
            else {
                return nil
            }
            documents.append(document.text)
        }
        let now = clock.reading().wall.rawValue / 1_000
        return #"{"now":\#(now),"actor":\#(documents[0]),"history":\#(documents[1])}"#
    }

    mutating func outcome() throws -> Outcome {
        var outcome = Outcome()
        var isClosed: Bool = false
        for (kind, key) in [("scripted", "a"), ("peer", "p")] {
            sendRequest(kind, key, .describe)
            runUntilIdle()
            guard
                case .success(.document(let document))? = replies.results.withLock({ $0[lastRequestNumber] })
            else {
                continue
            }
            let json = try JSONSerialization.jsonObject(with: Data(document.bytes)) as? [String: Any] ?? [:]
            let state = json["state"] as? [String: Any] ?? [:]
            let run = json["run"] as? [String: Any] ?? [:]
            if kind == "peer" {
                outcome.calls = state["calls"] as? Int ?? 0
                outcome.peerMessageCount = (json["queues"] as? [String: Any])?["gifts"] as? Int ?? 0
            } else {
                outcome.status = run["status"] as? String ?? "not there"
                outcome.reason = run["explanation"] as? String ?? ""
                isClosed = run["closedBy"] is String
                outcome.result = state["result"] as? Int ?? 0
                outcome.turns = state["turns"] as? Int ?? 0
                outcome.queuedMessageCount = (json["queues"] as? [String: Any])?["numbers"] as? Int ?? 0
            }
        }
        sendRequest("scripted", "a", .history)
        runUntilIdle()
        if case .success(.document(let document))? = replies.results.withLock({ $0[lastRequestNumber] }) {
            struct History: Decodable { var entries: [Entry] }
            outcome.history = try JSONDecoder().decode(History.self, from: Data(document.bytes)).entries
        }
        outcome.appliedCommands = appliedCommands.sorted { $0.key < $1.key }.map(\.value)
        // Cancelling a failed run only closes its problem, so that run must end like any other failed run.
        if isClosed, case .cancel? = outcome.appliedCommands.last?.command {
            outcome.appliedCommands.removeLast()
        }
        return outcome
    }

    func shutDown() { host.crashAndTearDown() }
}
