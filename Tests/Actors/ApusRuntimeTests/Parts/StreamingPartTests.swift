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
        if host.lookUp(call) == .new {
            host.parts.streaming.start("onRequest", .null, call.shardRequest, host)
        }
        host.runRound()
        host.commit()
        return (call, channel)
    }

    @Test("Parts wait for credit and for the commit")
    func partsWaitForCreditAndForTheCommit() throws {
        let (call, channel) = start()
        let action = try #require(host.tasks.last).action
        host.parts.streaming.didRespond(with: nil, action, host)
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

    private func commitTurn() throws -> RunningAction {
        let action: RunningAction = try #require(host.tasks.last).action
        let body = { (_: Timestamp) -> (any Sendable, TurnEffects) in (1, TurnEffects()) }
        host.parts.actions.runTurn(nil, of: action, body, host) { _ in }
        host.commit()
        return action
    }

    @Test("A11: a handler outlasts a disconnect, and its duplicates receive its response")
    func duplicateJoinsHandler() throws {
        let (_, channel) = start(key: "k")
        let action: RunningAction = try commitTurn()
        channel.close()
        let (second, _) = start(key: "k")
        #expect(host.tasks.map(\.events) == [[]] && second.outcome == nil)
        let headers: [RawHeader] = [RawHeader("x-receipt", "7")]
        let response = RecordedResponse(status: 201, headers: headers, body: [0, 255])
        host.parts.streaming.didRespond(with: response, action, host)
        host.commit()
        let (third, _) = start(key: "k")
        #expect([second.outcome, third.outcome] == ["null", "null"] && host.tasks.count == 1)
        let parts: [ReplyPart] = [.head(status: 201, headers: headers), .bytes([0, 255])]
        #expect(reader.parts.withLock { $0 } == parts + parts)
    }

    @Test(
        "A11: a retry receives an interruption if the response after a change was not stored",
        arguments: ["streamed", "large", "old format"])
    func unstoredResponseIsNotRepeated(reason: String) throws {
        if reason == "old format" { host.admission = RecordAdmission(version: .v10) }
        _ = start(key: "k")
        let body = [UInt8](repeating: 0, count: reason == "large" ? RecordedValue.bytesMax + 1 : 1)
        let response = RecordedResponse(status: 200, headers: [], body: body)
        let action: RunningAction = try commitTurn()
        host.parts.streaming.didRespond(with: reason == "streamed" ? nil : response, action, host)
        host.parts.streaming.finish(action, .success(Payload.null.bytes), host)
        #expect(start(key: "k").0.outcome == "actor.action_interrupted")
        #expect(host.tasks.count == 1)
    }

    @Test("A11: of a streamed body and its duplicate, only one makes changes")
    func streamedBodyChangesOnce() throws {
        var turnCount: Int = 0
        for _ in 0..<2 {
            _ = start(key: "k")
            host.parts.streaming.didRespond(with: nil, try #require(host.tasks.last).action, host)
        }
        try #require(host.tasks.count == 2)
        let body = { (_: Timestamp) -> (any Sendable, TurnEffects) in
            turnCount += 1
            return (1, TurnEffects())
        }
        for task in host.tasks { host.parts.actions.runTurn(nil, of: task.action, body, host) { _ in } }
        #expect(turnCount == 1)
    }

    @Test("Another request under an expired key runs its turns")
    func anotherRequestUnderAnExpiredKeyRunsItsTurns() throws {
        for target in ["/one", "/two"] {
            _ = start(key: "k", target: target)
            let action: RunningAction = try commitTurn()
            #expect(action.changeCount == 1)
            host.parts.streaming.finish(action, .success(Payload.null.bytes), host)
            host.now = host.now + .hours(25)
        }
        #expect(host.tasks.count == 2)
    }
}
