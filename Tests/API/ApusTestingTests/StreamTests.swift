import Apus
import ApusClient
import ApusTesting
import Foundation
import Synchronization
import Testing

private let story = DurableStream<String>("story")
private let log = DurableStream<String>("log", bytesMax: 2_000, retention: .minutes(5))
private let bulk = DurableStream<String>("bulk")

/// Blocks a step attempt until the test calls `open()`.
private final class Gate: Sendable {
    private let isOpen = Atomic<Bool>(false)

    func open() { isOpen.store(true, ordering: .relaxed) }

    func waitUntilOpen() async throws {
        while !isOpen.load(ordering: .relaxed) { try await Task.sleep(for: .milliseconds(2)) }
    }
}

private struct Author: DurableActor {
    enum Input: String, Codable { case plain, flaky, gated, racing, failing, silent, large, forked }
    struct State: DurableState { var text = "" }
    struct Queues: Declarations { let skip = Queue<Bool>() }

    struct Actions: Declarations {
        let text = Query<String> { $0.state.text }
        let stop = Action<NoInput, String> { turn in
            let shown = try turn.read(story).values.joined()
            turn.finish(story, .cancelled)
            return shown
        }
        let follow = AsyncAction<NoInput, [String]> { context in
            try await context.events(of: story).contents().values
        }
    }

    let gate: Gate

    func run(_ workflow: inout Workflow<Self>) async throws {
        let input = try workflow.input ?? .plain
        let gate = gate
        switch input {
        case .silent:
            _ = try await workflow.next("wait", from: \.skip)
            throw Unretryable("the secret is wrong")
        case .racing:
            let write = Branch<Self, Bool>("write") { branch in
                try await Self.write(.gated, gate, &branch)
                return true
            }
            let skip = Branch<Self, Bool>("skip") { try await $0.next("skip", from: \.skip).body }
            _ = try await workflow.race("race", write, skip)
        case .forked:
            try await workflow.forEach("parts", over: ["a", "b"]) { branch, part in
                try await branch.step("write", retry: .upTo(1)) { attempt in
                    try await attempt.emit(part, to: story)
                    if part == "b", attempt.number == 1 { throw Unretryable("not yet") }
                }
            }
        case .large:
            try await workflow.step("write") { attempt in
                for number in 0..<200 {
                    try await attempt.emit(String(repeating: "x", count: 1_000) + "\(number)", to: bulk)
                }
            }
        default:
            try await Self.write(input, gate, &workflow)
            if input == .failing { throw Unretryable("no ending") }
        }
    }

    private static func write(_ input: Input, _ gate: Gate, _ workflow: inout Workflow<Self>) async throws {
        try await workflow.step("write") { (attempt: StepAttempt) async throws -> Void in
            try await attempt.emit("a", to: story)
            if input == .flaky, attempt.number == 1 { throw RetryAfter(.zero) }
            if input == .gated { try await gate.waitUntilOpen() }
            for word in ["b", "c"] {
                try await Task.sleep(for: .milliseconds(1))
                try await attempt.emit(word, to: story)
            }
        } commit: { turn in
            turn.state.text = try turn.read(story).values.joined()
        }
    }
}

/// An actor without a workflow, which writes to a stream from its turns.
private struct Diary: DurableActor {
    struct Actions: Declarations {
        let add = Action<[String], NoOutput> { turn, lines in for line in lines { turn.append(line, to: log) }
        }
        let addAndThrow = Action<NoInput, NoOutput> { (turn: inout Turn<Diary>) throws -> Void in
            turn.append("lost", to: log)
            throw ActorError("expected", "the action fails on purpose")
        }
        let close = Action<NoInput, NoOutput> { turn in turn.finish(log) }
        let leave = Action<NoInput, NoOutput> { turn in
            turn.append("bye", to: log)
            turn.destroy()
        }
    }

    func onCreate(_ turn: inout Turn<Self>, input: NoInput?) throws { turn.append("hello", to: log) }
}

private struct Press: Registry {
    let author: Author
    let diary = Diary()
    init() { self.init(Gate()) }
    init(_ gate: Gate) { author = Author(gate: gate) }
}

/// Collects the events of one reader.
private struct Reader {
    private var iterator: StreamEvents<String>.AsyncIterator
    private(set) var contents = StreamContents<String>()

    init(_ events: StreamEvents<String>) { iterator = events.makeAsyncIterator() }

    /// Reads events up to and including the next `value`. If `value` is nil, reads to the end of the stream.
    mutating func read(through value: String? = nil) async throws {
        while let event = try await iterator.next() {
            contents.events.append(event)
            if value != nil, event.value == value { return }
        }
    }

    var outcomes: [StreamContents<String>.Attempt.Outcome] { contents.attempts.map(\.outcome) }
}

private func errorCode(_ events: StreamEvents<String>) async -> String? {
    do { _ = try await events.contents() } catch { return (error as? ActorError)?.typedCode.description }
    return nil
}

@Suite(.timeLimit(.minutes(2))) struct StreamTests {
    private let gate = Gate()

    /// Starts an author whose step has emitted its first value, and a reader that has received that value.
    private func start(_ input: Author.Input, on client: Client<Press>) async throws -> Reader {
        try await client.author("a").create(input)
        var reader = Reader(client.author("a").events(of: story))
        try await reader.read(through: "a")
        return reader
    }

    @Test("A reader assembles the stored text", .crashingAfterEachRecord)
    func aReaderAssemblesTheStoredText() async throws {
        let node = try await TestNode(Press())
        let author = node.client.author("a")
        try await author.create(.flaky)
        let reading = Task { try await author.events(of: story).contents() }
        try await node.advance(by: .minutes(1))
        let contents = try await reading.value
        #expect(contents.values == ["a", "b", "c"])
        #expect(contents.end == .finished)
        #expect(contents.attempts.count { $0.outcome == .completed } == 1)
        #expect(!contents.attempts.contains { $0.outcome == .running })
        #expect(try await author.text() == "abc")
        #expect(try await author.events(of: story).contents().events == contents.events)
    }

    @Test("A reader resumes after a failover", arguments: UInt64(1)...4)
    func aReaderResumesAfterAFailover(seed: UInt64) async throws {
        let cluster = try await TestCluster(Press(gate), seed: seed)
        var reader = try await start(.gated, on: cluster.client)
        cluster.kill(cluster.owner(of: cluster.client.author("a")))
        gate.open()
        try await cluster.advance(by: .minutes(1))
        try await reader.read()
        #expect(reader.outcomes == [.abandoned(.interrupted), .completed])
        #expect(reader.contents.values == ["a", "b", "c"])
        #expect(
            try await cluster.client.author("a").events(of: story).contents().events == reader.contents.events
        )
    }

    @Test("A stop stores everything that was shown and nothing follows")
    func aStopStoresEverythingThatWasShownAndNothingFollows() async throws {
        let node = try await TestNode(Press(gate))
        var reader = try await start(.gated, on: node.client)
        #expect(try await node.client.author("a").stop() == "a")
        gate.open()
        try await reader.read()
        #expect(reader.contents.attempts.map(\.values) == [["a"]])
        #expect(reader.contents.end == .cancelled)
        try await node.settle()
        let run = try await node.client.author("a").snapshot().run
        #expect(run?.failure?.message.contains("stream \"story\" has ended") == true)
    }

    @Test("The loser of a race is abandoned")
    func theLoserOfARaceIsAbandoned() async throws {
        let node = try await TestNode(Press(gate))
        var reader = try await start(.racing, on: node.client)
        try await node.client.author("a").send(true, to: \.skip)
        try await reader.read()
        #expect(reader.outcomes == [.abandoned(.cancelled)])
        #expect(reader.contents.end == .finished)
    }

    @Test("Cancelling or destroying ends the stream")
    func cancellingOrDestroyingEndsTheStream() async throws {
        let node = try await TestNode(Press(gate))
        var reader = try await start(.gated, on: node.client)
        try await node.client.author("a").steer(.cancel(rollback: false))
        try await reader.read()
        #expect(reader.outcomes == [.abandoned(.cancelled)])
        #expect(reader.contents.end == .cancelled)
        try await node.client.author("a").destroy()
        reader = try await start(.gated, on: node.client)
        try await node.client.author("a").destroy()
        try await reader.read()
        #expect(reader.outcomes == [.abandoned(.cancelled)])
        #expect(reader.contents.end == .destroyed)
        #expect(await errorCode(node.client.author("a").events(of: story)) == "actor.not_found")
    }

    @Test("A pause interrupts the attempt and a restart replaces the stream")
    func aPauseInterruptsTheAttemptAndARestartReplacesTheStream() async throws {
        let node = try await TestNode(Press(gate))
        let author = node.client.author("a")
        var reader = try await start(.gated, on: node.client)
        try await author.steer(.pause(reason: ""))
        try await author.steer(.resume)
        try await reader.read(through: "a")
        try await author.steer(.restart(input: nil), options: .redeliverMessages, repeating: ["*"])
        try await reader.read()
        #expect(reader.outcomes == [.abandoned(.interrupted), .abandoned(.cancelled)])
        #expect(reader.contents.end == .cancelled)
        gate.open()
        try await node.settle()
        #expect(try await author.events(of: story).contents().attempts.map(\.values) == [["a", "b", "c"]])
    }

    @Test("A recovery keeps the values of branches that do not run again")
    func aRecoveryKeepsTheValuesOfBranchesThatDoNotRunAgain() async throws {
        let node = try await TestNode(Press())
        let author = node.client.author("a")
        _ = try await start(.forked, on: node.client)
        try await node.settle()
        try await author.steer(.recover)
        try await node.settle()
        #expect(try await author.events(of: story).contents().values.sorted() == ["a", "b"])
    }

    @Test("A rewind abandons a completed attempt")
    func aRewindAbandonsACompletedAttempt() async throws {
        let node = try await TestNode(Press())
        let author = node.client.author("a")
        var reader = try await start(.failing, on: node.client)
        try await reader.read()
        #expect(reader.contents.end == .failed("the run failed"))
        try await node.advance(by: .minutes(1))
        try await author.steer(.rewind(to: "write"), options: .redeliverMessages, repeating: ["*"])
        let end = try #require(reader.contents.events.last)
        let later = try await author.events(of: story, from: .after(end.offset)).contents()
        #expect(later.events.first?.kind == .abandoned(attempt: 1, reason: .rewound))
        #expect(later.values == ["a", "b", "c"])
        #expect(try await author.text() == "abc")
    }

    @Test("A reader of a stream that never starts gets the end of the run")
    func aReaderOfAStreamThatNeverStartsGetsTheEndOfTheRun() async throws {
        let node = try await TestNode(Press())
        let author = node.client.author("a")
        try await author.create(.silent)
        #expect(await errorCode(author.events(of: story, waits: false)) == "stream.not_found")
        let reading = Task { try await author.events(of: story).contents() }
        try await author.send(true, to: \.skip)
        #expect(try await reading.value.end == .failed("the run failed"))
        try await node.advance(by: .minutes(1))
        #expect(try await author.events(of: story).contents().end == .failed("the run failed"))
    }

    @Test("Turns append atomically and readers do not wake the actor")
    func turnsAppendAtomicallyAndReadersDoNotWakeTheActor() async throws {
        let node = try await TestNode(Press())
        let diary = node.client.diary("d")
        try await diary.add(["one"])
        await #expect(throws: ActorError.self) { try await diary.addAndThrow() }
        try await node.advance(by: .minutes(1))
        var reader = Reader(diary.events(of: log))
        try await reader.read(through: "one")
        #expect(try await diary.snapshot().awake == false)
        try await diary.leave()
        try await reader.read()
        #expect(reader.contents.values == ["hello", "one", "bye"])
        #expect(reader.contents.end == .destroyed)
    }

    @Test("Retention limits size and age")
    func retentionLimitsSizeAndAge() async throws {
        let node = try await TestNode(Press())
        let diary = node.client.diary("d")
        try await diary.add((0..<200).map { "line \($0)" })
        try await diary.close()
        await #expect(throws: ActorError.self) { try await diary.add(["late"]) }
        try await node.advance(by: .minutes(1))
        node.crash()
        try await node.advance(by: .minutes(3))
        #expect(await errorCode(diary.events(of: log)) == "stream.expired")
        #expect(try await diary.events(of: log, from: .oldest).contents().values.last == "line 199")
        try await node.advance(by: .minutes(2))
        #expect(await errorCode(diary.events(of: log, from: .oldest)) == "stream.expired")
    }

    @Test("A stalled reader delays neither the step nor other readers")
    func aStalledReaderDelaysNeitherTheStepNorOtherReaders() async throws {
        let node = try await TestNode(Press())
        let author = node.client.author("a")
        try await author.create(.large)
        var slow = Reader(author.events(of: bulk))
        try await slow.read(through: String(repeating: "x", count: 1_000) + "0")
        let fast = try await author.events(of: bulk).contents()
        #expect(fast.values.count == 200)
        try await node.advance(by: .minutes(1))
        try await slow.read()
        #expect(slow.contents.events.map(\.offset) == fast.events.map(\.offset))
    }

    @Test("An asynchronous action follows a stream")
    func anAsynchronousActionFollowsAStream() async throws {
        let node = try await TestNode(Press(gate))
        _ = try await start(.gated, on: node.client)
        let following = Task { try await node.client.author("a").follow() }
        gate.open()
        #expect(try await following.value == ["a", "b", "c"])
    }
}
