import Apus
import ApusBase
import ApusProtocol
import ApusWorkflowCore
import Synchronization
import Testing

@testable import ApusActorData
@testable import ApusRuntime
@testable import WorkflowTrials

@Suite("Streamed replies without a shard")
struct StreamingPartTests {
    private final class Reader: Sendable {
        let parts = Mutex<[ReplyPart]>([])
        var count: Int { parts.withLock { $0.count } }
    }

    private let host: FakeHost
    private let reader = Reader()

    init() throws { host = try FakeHost(Workshops()) }

    private func start(
        credit: Int = 100, key: String? = nil, target: String = "/"
    ) -> (FakeRequest, ReplyChannel) {
        let channel = ReplyChannel(StreamStart(credit: credit)) { [reader] part in
            reader.parts.withLock { $0.append(part) }
        }
        let operation = ActorRequest.Operation.http(RawRequest(method: "GET", target: target))
        var request = ActorRequest(target: host.address, operation: operation, identity: key.map { .key($0) })
        request.stream = channel
        let call = FakeRequest(request)
        host.parts.streaming.start("onRequest", .null, call.shardRequest, host)
        host.runRound()
        host.commit()
        return (call, channel)
    }

    @Test("Parts wait for credit and for the commit")
    func partsWaitForCreditAndForTheCommit() throws {
        let (call, channel) = start()
        let action = try #require(host.tasks.last).action
        var resumed: [Bool] = []
        for _ in 0..<4 {
            host.parts.streaming.yield(.bytes([1]), of: action, host) {
                resumed.append((try? $0.get()) != nil)
            }
        }
        #expect(resumed == [true, true] && reader.count == 0)
        host.commit()
        #expect(reader.count == 2)
        channel.grant(31)
        host.runRound()
        host.commit()
        #expect(reader.count == 3)
        channel.close()
        host.runRound()
        host.commit()
        #expect(resumed == [true, true, true, false] && host.tasks[0].events == ["cancel"])
        #expect(call.outcome != nil && !host.parts.isBusy(at: host.now))
    }

    @Test("A deposed owner runs no code")
    func aDeposedOwnerRunsNoCode() {
        host.isOwner = false
        #expect(start().0.outcome == "node.moved")
        #expect(host.tasks.isEmpty)
    }

    @Test("A retry replaces the running attempt")
    func aRepetitionReplacesTheRunningAttempt() {
        let (first, _) = start(key: "k")
        let (second, _) = start(key: "k")
        #expect(first.outcome == "stream.interrupted" && second.outcome == nil)
        #expect(host.tasks.map(\.events) == [["cancel"], []])
    }

    @Test("Another request under an expired key runs its turns")
    func anotherRequestUnderAnExpiredKeyRunsItsTurns() throws {
        var turns = 0
        for target in ["/one", "/two"] {
            _ = start(key: "k", target: target)
            let action = try #require(host.tasks.last).action
            let body = { (_: Timestamp) in
                turns += 1
                return (RecordedValue(bytes: [49], value: 1), TurnEffects())
            }
            // Delay the turn by two hours, so that its stored result expires after the idempotency key does.
            host.now = host.now + .hours(2)
            host.parts.actions.runTurn(nil, of: action, body, host) { _ in }
            host.parts.streaming.finish(action, .success(Payload.null.bytes), host)
            host.now = host.now + .hours(23)
        }
        #expect(turns == 2)
    }

    @Test("The results of turns expire without hibernation")
    func theResultsOfTurnsExpireWithoutHibernation() throws {
        _ = start(key: "k")
        let action = try #require(host.tasks.last).action
        let body = { (_: Timestamp) in (RecordedValue(bytes: [49], value: 1), TurnEffects()) }
        host.parts.actions.runTurn(nil, of: action, body, host) { _ in }
        host.parts.streaming.finish(action, .success(Payload.null.bytes), host)
        _ = start()
        #expect(host.fakeStorage.items(in: .actionTurn).count == 1)
        host.now = host.now + .hours(25)
        _ = start()
        host.record([]) {}
        host.commit()
        #expect(host.fakeStorage.items(in: .actionTurn).isEmpty)
    }
}
