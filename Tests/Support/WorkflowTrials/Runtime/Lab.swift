import Apus
import ApusProtocol
import Logging
import Testing

/// A registry with one kind whose run executes a script that the test supplies.
struct Lab: Registry {
    let lab: LabActor
    init() { lab = LabActor(log: EffectLog()) { _, _ in } }
    init(_ log: EffectLog, options: ActorOptions = ActorOptions(), _ script: @escaping LabActor.Script) {
        lab = LabActor(log: log, options: options, script)
    }
}

/// A general-purpose test actor with a scripted run, and many kinds of queues, events and actions.
struct LabActor: DurableActor {
    typealias Script = @Sendable (inout Workflow<LabActor>, EffectLog) async throws -> Void

    struct State: DurableState {
        var count = 0
        var notes: [String] = []
    }
    struct Input: Codable, Sendable {
        var start: Int
    }
    struct Queues: Declarations {
        let jobs = Queue<String>(capacity: 5, messageBytesMax: 64)
        let asks = CompletableQueue<String, String>()
        let numbers = Queue<Int>()
        let many = Queue<Int>(capacity: 10_000)
        let tasks = CompletableQueue<String, String>(
            attempts: 3, visibility: .seconds(10), deadLetter: "failures")
        let orders = Queue<String>(deadLetter: "rejects")
        let parcels = Queue<String>(attempts: 2, deadLetter: "rejects")
        let rejects = Queue<String>()
        let chores = Queue<String>(attempts: 2)
        let failures = Queue<String>(capacity: 2)
        let brief = CompletableQueue<String, String>(retention: .seconds(60))
    }
    struct Posting: Codable, Sendable {
        var body: String
        var delay = 0
        var priority: UInt8 = 0
        var key: String?
    }
    struct Events: Declarations {
        let changed = Event<Int>()
        let other = Event<String>()
        let kept = Event<Int>(retained: 3)
    }
    struct Actions: Declarations {
        let add = Action<Int, Int> { turn, amount in
            turn.state.count += amount
            turn.broadcast(\.changed, turn.state.count)
            turn.broadcast(\.kept, turn.state.count)
            return turn.state.count
        }
        let count = Query<Int> { $0.state.count }
        let notes = Query<[String]> { $0.state.notes }
        let note = Action<Int, NoOutput> { (turn, length) -> Void in
            turn.state.notes.append(String(repeating: "x", count: length))
        }
        let refuse = Action<Int, NoOutput> { (turn, amount) -> NoOutput in
            turn.state.count += amount
            turn.broadcast(\.changed, -1)
            turn.send("never", to: \.jobs)
            throw ActorError("too_late", "the door is closed", metadata: ["hour": "23"])
        }
        let spend = Action<Int, Int> { turn, amount in
            guard amount <= turn.state.count else { throw ActorError("overdrawn", "there is too little") }
            turn.state.count -= amount
            return turn.state.count
        }
        let breakDown = Action<Int, NoOutput> { (turn, amount) -> NoOutput in
            turn.state.count += amount
            throw Oops("secret")
        }
        let post = Action<String, NoOutput> { (turn, body) -> Void in turn.send(body, to: \.jobs) }
        let postWith = Action<Posting, NoOutput> { (turn, posting) -> Void in
            turn.send(
                posting.body, to: \.jobs, delay: .seconds(posting.delay), priority: posting.priority,
                deduplicationKey: posting.key)
        }
        let flood = Action<Int, NoOutput> { (turn, amount) -> Void in
            turn.state.count += amount
            for number in 0..<amount { turn.send("\(number)", to: \.jobs) }
        }
        let pour = Action<Int, NoOutput> { (turn, amount) -> Void in
            turn.state.count += amount
            for number in 0..<amount { turn.send(number, to: \.many) }
        }
        let spread = Action<Int, NoOutput> { (turn, amount) -> Void in
            turn.state.count += amount
            for number in 0..<amount { turn.send(number, to: \.many, of: \Lab.lab, "e") }
        }
        let tell = Action<Int, NoOutput> { (turn, number) -> Void in
            turn.send(number, to: \.numbers, of: \Lab.lab, "e")
            if number == 13 { throw ActorError("unlucky", "not 13") }
        }
        let farewell = Action<Int, NoOutput> { (turn, number) -> Void in
            turn.send(number, to: \.numbers, of: \Lab.lab, "e")
            turn.destroy()
        }
        /// Runs two turns, with a call to another actor between them.
        let slow = AsyncAction<Int, Int> { context, amount in
            let first = try await context.turn("first") { turn in
                turn.state.count += amount
                return turn.state.count
            }
            let other = try await context.call(\Lab.lab, "d") { $0.count() }
            return try await context.turn("second") { turn in
                if amount == 13 { throw ActorError("unlucky", "not 13") }
                turn.state.count += 100
                return first + other
            }
        }
        /// Sums the counts of other actors.
        let gather = AsyncAction<[String], Int>(idempotent: true) { context, keys in
            var sum = 0
            for key in keys {
                if key == "bad" {
                    try await context.call(\Lab.lab, key) { $0.tell(13) }
                } else {
                    sum += try await context.call(\Lab.lab, key) { $0.count() }
                }
            }
            return sum
        }
        let end = Action<NoInput, NoOutput> { (turn, _) -> Void in turn.destroy() }
    }

    let log: EffectLog
    var options = ActorOptions()
    let script: Script

    init(log: EffectLog, options: ActorOptions = ActorOptions(), _ script: @escaping Script) {
        self.log = log
        self.options = options
        self.script = script
    }

    func onCreate(_ turn: inout Turn<Self>, input: Input?) throws {
        if input?.start == 13 { throw ActorError("unlucky", "not 13") }
        if input?.start == 14 { throw Oops("broken") }
        turn.state.count = input?.start ?? 0
    }

    func run(_ workflow: inout Workflow<Self>) async throws { try await script(&workflow, log) }
}

struct Oops: Error, CustomStringConvertible {
    var description: String
    init(_ description: String) { self.description = description }
}

func labHarness(
    options: ActorOptions = ActorOptions(), _ script: @escaping LabActor.Script
) -> WorkflowHarness<Lab> {
    WorkflowHarness { Lab($0, options: options, script) }
}

/// Runs a script in three modes: normally, with forced hibernation, and with a crash after each record. Each
/// mode must produce the expected result.
/// - Returns: The effects of the normal run.
@discardableResult
func inAllModes<Observation: Equatable & Sendable>(
    expecting expected: Observation, options: ActorOptions = ActorOptions(),
    _ script: @escaping LabActor.Script, _ body: @Sendable (HarnessNode<Lab>) async throws -> Observation,
    sourceLocation: SourceLocation = #_sourceLocation
) async throws -> [EffectLog.Entry] {
    let (observation, effects) = try await labHarness(options: options, script).run(body)
    #expect(observation == expected, sourceLocation: sourceLocation)
    return effects
}

/// Runs a script normally and with forced hibernation. Both modes must produce the expected result.
func withoutCrashes<Observation: Equatable & Sendable>(
    expecting expected: Observation, options: ActorOptions = ActorOptions(),
    _ script: @escaping LabActor.Script, _ body: @Sendable (HarnessNode<Lab>) async throws -> Observation,
    sourceLocation: SourceLocation = #_sourceLocation
) async throws {
    let observation = try await labHarness(options: options, script).runWithoutCrashes(body)
    #expect(observation == expected, sourceLocation: sourceLocation)
}

/// Runs a script once, without forced hibernation or crashes.
@discardableResult
func runLive<Observation: Equatable & Sendable>(
    options: ActorOptions = ActorOptions(), _ script: @escaping LabActor.Script,
    _ body: @Sendable (HarnessNode<Lab>) async throws -> Observation
) async throws -> Observation {
    try await WorkflowHarness { Lab($0, options: options, script) }.run(.live, body).observation
}

extension HarnessNode where R == Lab {
    /// Returns the notes in the actor's state.
    func notes(_ key: String = "a") async throws -> String { try await call("lab", key, "notes") }
    /// Waits until the run ends or waits indefinitely, and returns its status.
    func settledStatus(_ key: String = "a") async throws -> String { try await settle("lab", key).status }
    func create(_ key: String = "a") async throws { try await create("lab", key) }

    func document(_ operation: ActorRequest.Operation = .describe) async throws -> Payload {
        guard case .document(let document) = try await perform("lab", "a", operation) else { return .null }
        return document
    }
}

func quietLogger() -> Logger {
    var logger = Logger(label: "test")
    logger.logLevel = .critical
    return logger
}
