import Apus
import ApusActorCore
import ApusBase
import ApusProtocol
import Testing

@testable import ApusRuntime
@testable import WorkflowTrials

private let notes = DurableStream<Int>("notes")

private struct Notebook: DurableActor {
    struct State: DurableState { var count = 0 }

    struct Actions: Declarations {
        let add = Action<Int, [Int]> { turn, number in
            turn.state.count += 1
            turn.append(number, to: notes)
            return try turn.read(notes).values
        }
        let addAfterOffset = Action<Int, [Int]> { turn, number in
            turn.append(0, to: notes)
            let offset = try turn.offset(of: notes)
            turn.append(number, to: notes)
            return try turn.read(notes, after: offset).values
        }
        let close = Action<NoInput, [Int]> { turn in
            turn.finish(notes)
            return try turn.read(notes).values
        }
        let count = Query<Int> { $0.state.count }
    }
}

private struct Desk: Registry { let notebook = Notebook() }

@Suite struct StreamPartTests {
    private let host: FakeHost
    private let writer = StreamRegistry.Writer(step: "ask", number: 1)

    init() throws { host = try FakeHost(Desk()) }

    /// The number of events that readers may receive.
    private var visibleCount: UInt64? { host.parts.streams.stream(named: notes.name)?.committedOffset.index }

    private func emit(_ json: String, resume: @escaping () -> Void = {}) throws {
        try host.parts.streams.emit(Array(json.utf8), to: notes.settings, by: writer, host)
        host.parts.streams.throttle(host, resume: resume)
    }

    @Test("A turn reads its own values and stores them in its record")
    func aTurnReadsItsOwnValuesAndStoresThemInItsRecord() {
        #expect(host.result(of: "add", "1") == "[1]")
        #expect(host.result(of: "add", "2") == "[1,2]")
        #expect(host.result(of: "addAfterOffset", "3") == "[3]")
        host.runRound()
        #expect(host.records.count == 3)
    }

    @Test("A rejected value fails the whole turn")
    func aRejectedValueFailsTheWholeTurn() {
        host.result(of: "close")
        #expect(host.result(of: "add", "1") == "stream.ended")
        #expect(host.result(of: "count") == "0")
    }

    @Test("Values share the next record and become visible with its commit")
    func valuesShareTheNextRecordAndBecomeVisibleWithItsCommit() throws {
        try emit("1")
        host.runRound()
        for number in 2...5 {
            try emit("\(number)")
            host.runRound()
        }
        #expect(host.records.count == 1)
        #expect(visibleCount == 0)
        host.commit()
        #expect(visibleCount == 2)
        host.runRound()
        #expect(visibleCount == 2)
        host.commit()
        #expect(host.records.count == 2)
        #expect(visibleCount == 6)
        #expect(!host.parts.isBusy(at: host.now))
    }

    @Test("A writer waits while too much is uncommitted")
    func aWriterWaitsWhileTooMuchIsUncommitted() throws {
        let value = String(repeating: "1", count: StreamPart.uncommittedBytesMax * 2 / 3)
        var resumed = 0
        for _ in 0..<2 { try emit(value) { resumed += 1 } }
        host.runRound()
        #expect(resumed == 1)
        host.commit()
        #expect(resumed == 2)
    }

    @Test("A commit turn sees its attempt as completed")
    func aCommitTurnSeesItsAttemptAsCompleted() throws {
        try emit("1")
        #expect(host.parts.streams.withCommitTurn(writer) { host.result(of: "close") } == "[1]")
    }

    @Test("Any other turn that finishes the stream abandons the attempt")
    func anyOtherTurnThatFinishesTheStreamAbandonsTheAttempt() throws {
        try emit("1")
        #expect(host.result(of: "close") == "[]")
        #expect(throws: ActorError.self) { try emit("2") }
    }

    @Test("The next activation abandons a running attempt")
    func theNextActivationAbandonsARunningAttempt() throws {
        try emit("1")
        #expect(host.result(of: "add", "2") == "[1,2]")
        #expect(try host.reactivated().result(of: "add", "3") == "[2,3]")
    }
}
