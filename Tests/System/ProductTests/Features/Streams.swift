import Apus
import ApusActorCore
import ApusBase
import ApusProtocol
import ApusRuntime
import ApusTransport
import NIOHTTP1

/// A durable stream that turns and steps write to, and a reader that resumes by offset after every script
/// line.
struct Streams: Feature {
    enum Operation: Codable {
        case append(Int)
        case appendAndThrow(Int)
        /// Enqueues a job whose step emits the given ID, calls a mock service, and then emits the negated ID.
        case narrate(Int)
        /// Writes and finishes a separate stream, and reads that stream as server-sent events.
        case publish(Int)
    }

    private static let notes = DurableStream<Int>("notes", retention: .days(10_000))

    private var isUsed = false
    /// The events that the reader has received.
    private var receivedEntries: [StreamEntry] = []
    /// The values that were acknowledged since the last check.
    private var appendedValues: [Int] = []

    static var targets: [String] { ActorKeys.workers }

    static func randomOperation(_ dice: inout Dice) -> Operation {
        let id = dice.nextID()
        return dice.pick([
            .append(id), .appendAndThrow(id), .narrate(id), .narrate(id), .narrate(id), .publish(id),
        ])
    }

    mutating func perform(_ operation: Operation, on actor: TestActor) async throws {
        guard !actor.hasEnded else { return }
        isUsed = true
        switch operation {
        case .append(let id): if try await actor.call(Self.self, operation) { appendedValues.append(id) }
        case .appendAndThrow: _ = try await actor.call(Self.self, operation, expecting: 422)
        case .narrate: try await actor.enqueue("jobs", Call(Self.self, operation).json)
        case .publish(let id):
            guard try await actor.call(Self.self, operation) else { return }
            let caller = HTTPCaller(
                host: "127.0.0.1", port: actor.deployment.ports[id % actor.deployment.ports.count],
                token: Deployment.operatorToken)
            let reply = try await caller.send(
                .GET, "/v2\(actor.path)/streams/p\(id)", timeout: Deployment.timeout)
            let text = String(decoding: reply.body, as: UTF8.self)
            try verify(
                text.contains(#""value":\#(id)}"#) && text.contains(#""status":"finished""#),
                "every node serves a finished stream", "\(reply.status) \(text)")
        }
    }

    mutating func check(_ actor: TestActor) async throws {
        guard isUsed, actor.exists else { return }
        let all = try await read(actor, from: .beginning)
        if let last = receivedEntries.last, !last.isEnd {
            let resumed = receivedEntries + (try await read(actor, from: .after(last.offset)))
            // Allow a difference if the resumed reader reached the end, because the stream may have been
            // reopened since.
            try verify(
                resumed == all || resumed.last?.isEnd == true, "a resumed reader receives each event once",
                "\(Self.text(resumed)), but a new reader has \(Self.text(all))")
        }
        let contents = StreamContents(events: all)
        let values = contents.values.compactMap { Int(String(decoding: $0, as: UTF8.self)) }
        try verify(
            Set(values).count == values.count && !values.contains(0)
                && appendedValues.allSatisfy(values.contains),
            "a stream has each surviving value once", "\(Self.text(all)), expected \(appendedValues)")
        let inFlight = actor.effects.count { $0.element.outcome == .inFlight }
        try verify(
            contents.attempts.count { $0.outcome == .running } <= inFlight,
            "readers learn that an attempt has ended",
            "\(Self.text(all)); \(actor.runSummary)")
        try verify(
            all.isEmpty || !actor.hasEnded || contents.end != nil, "the end of a run ends its streams",
            "\(Self.text(all)); \(actor.runSummary)")
        receivedEntries = all
        appendedValues = []
    }

    mutating func restore(from backup: Self, _ scope: RestoreScope, _ actor: TestActor) {
        isUsed = isUsed || backup.isUsed
        if scope == .deployment { receivedEntries = backup.receivedEntries }
    }

    /// Reads the stored events of the `notes` stream from `position`, without waiting for new events.
    private func read(_ actor: TestActor, from position: StreamPosition) async throws -> [StreamEntry] {
        guard let address = ActorAddress(path: "subject/\(actor.key)") else { return [] }
        let wanted = StreamRequest(name: Self.notes.name, position: position, waits: false)
        for host in actor.deployment.hosts {
            let (parts, continuation) = AsyncThrowingStream.makeStream(of: ReplyPart.self)
            let channel = ReplyChannel(StreamStart(credit: 1 << 30)) { continuation.yield($0) }
            defer { channel.close() }
            var request = ActorRequest(target: address, operation: .readStream(wanted.document))
            request.stream = channel
            host.submit(request) { result in
                if case .failure(let error) = result { continuation.finish(throwing: error) }
                continuation.finish()
            }
            var events: [StreamEntry] = []
            do {
                for try await part in parts {
                    if case .value(let json, _) = part, let event = try StreamEntry.parse(json.bytes) {
                        events.append(event)
                    } else if part == .opened {
                        // Use a `describe` request as a barrier: the shard responds only after it has
                        // delivered the stored events.
                        _ = try await host.perform(ActorRequest(target: address, operation: .describe))
                        continuation.finish()
                    }
                }
            } catch ActorError.Code.notOwner { continue } catch ActorError.Code.streamNotFound {}
            return events
        }
        throw Violation("an actor has an owner", actor.key)
    }

    private static func text(_ events: [StreamEntry]) -> String { events.map(\.json.text).joined() }

    static func runTurn(_ operation: Operation, _ turn: inout Turn<Subject>) throws {
        switch operation {
        case .append(let id): turn.append(id, to: notes)
        case .appendAndThrow:
            turn.append(0, to: notes)
            throw ActorError("expected", "the action fails on purpose")
        case .publish(let id):
            let stream = DurableStream<Int>("p\(id)", retention: .seconds(100))
            turn.append(id, to: stream)
            turn.finish(stream)
        case .narrate: break
        }
    }

    static func run(
        _ operation: Operation, _ workflow: inout Workflow<Subject>, _ services: ServiceClient
    ) async throws -> Int {
        guard case .narrate(let id) = operation else { return 0 }
        try await workflow.step("deliver", timeout: nil) { (attempt: StepAttempt) async throws -> Void in
            try await attempt.emit(id, to: notes)
            try await services.call("deliver", id)
            try await attempt.emit(-id, to: notes)
        }
        return id
    }
}
