import Apus
import ApusActorCore
import ApusBase
import ApusProtocol
import ApusStorage
import ApusWorkflowCore
import Testing

@testable import ApusActorData
@testable import ApusRuntime
@testable import WorkflowTrials

@Suite("Deduplication without a shard")
struct DeduplicationPartTests {
    private let host: FakeHost

    init() throws { host = try FakeHost(Workshops()) }

    @Test("A retry gets the stored response only after the commit")
    func aRepetitionGetsTheStoredResponseOnlyAfterTheCommit() {
        host.call("add", "1", key: "k")
        let repetition = host.call("add", "1", key: "k")
        #expect(repetition.outcome == nil)
        host.commit()
        #expect(repetition.outcome == "1")
        #expect(host.records.count == 1)
    }

    @Test("A key is bound to its request until it expires")
    func aKeyIsBoundToItsRequestUntilItExpires() {
        host.result(of: "add", "1", key: "k")
        #expect(host.result(of: "add", "2", key: "k") == "request.idempotency_key_reused")
        host.now = host.now + .seconds(25 * 3_600)
        #expect(host.result(of: "add", "2", key: "k") == "3")
    }

    @Test("A200: few keys stay in memory, and all are found while the store lags", arguments: 1...UInt64(4))
    func keysLeaveMemory(seed: UInt64) throws {
        var random = SplitMix64(seed: seed)
        var known: Set<String> = []
        let part = host.parts.deduplication
        host.settings.loadedKeysMax = 8
        for _ in 0..<400 {
            let key = "k\(Int.random(in: 0..<200, using: &random))"
            #expect(try part.isKnown(messageKey: key, in: "q", host) == known.contains(key))
            switch Int.random(in: 0..<6, using: &random) {
            case 0: host.commit()
            case 1: host.runRound()
            default:
                known.insert(key)
                let identity = RequestIdentityID.message(queue: "q", key: key, isAwaited: false)
                host.record(part.storeOutcome(identity, .message(1), host)) {}
            }
        }
        func settle() {
            for _ in 0..<4 {
                host.record([]) {}
                host.commit()
                host.runRound()
            }
        }
        settle()
        #expect(part.loadedKeyCount <= 8)
        #expect(try host.reactivated().parts.deduplication.loadedKeyCount < known.count)

        host.now = host.now + .hours(25)
        host.call("add", "1", key: "new")
        #expect(try known.allSatisfy { try !part.isKnown(messageKey: $0, in: "q", host) })
        var nextID: [UInt8]? = DeduplicationCore.firstKeyID
        while let first = nextID {
            let page = try part.sweepUnloadedKeys(from: first, host)
            host.record(page.deletions.joined().map(TurnOperation.init)) {}
            nextID = page.nextID
        }
        settle()
        #expect(host.fakeStorage.items(in: .deduplication).count == 1)
    }

    @Test("A wake reads one page of keys, and the others are still found")
    func wakeReadsOnePage() throws {
        for number in 100..<400 { host.call("add", "1", key: "k\(number)") }
        host.commit()
        let next = try host.reactivated()
        for _ in 1...3 { next.runRound() }
        #expect(next.parts.deduplication.loadedKeyCount == 128)
        #expect(next.result(of: "add", "1", key: "k399") == "300")
        #expect(next.result(of: "add", "1", key: "k299") == "200")
        #expect(next.records.isEmpty)
    }

    @Test("A200: large replies of keys and sessions leave memory, and a duplicate still receives them")
    func largeRepliesLeaveMemory() throws {
        let session = SessionID(high: 1, low: 2)
        let requests: [RequestIdentityID] = [
            .key("k"), .session(session, sequence: 1), .session(session, sequence: 2),
        ]
        let outcome: DeduplicationCore.Outcome = .reply([UInt8](repeating: 7, count: 1 << 20))
        let part: DeduplicationPart = host.parts.deduplication
        for request in requests { host.record(part.storeOutcome(request, outcome, host)) {} }
        host.commit()
        host.runRound()
        #expect(part.loadedKeyCount == 0)
        for host in [host, try host.reactivated()] {
            for request in requests {
                #expect(try host.parts.deduplication.lookUp(request, host) == .known(outcome))
            }
            #expect(try host.parts.deduplication.lookUp(.session(session, sequence: 3), host) == .new)
        }
    }

    /// Makes a stored key unreadable.
    private func damage(key: String) {
        host.record([.put(.deduplication, id: RequestIdentityID.key(key).encoded, [0xFF])]) {}
        host.commit()
    }

    @Test("A200: an unreadable key does not count as unbound, and its action does not start")
    func unreadableKeyIsNotUnbound() {
        host.settings.loadedKeysMax = 0
        host.result(of: "add", "1", key: "k")
        host.runRound()
        damage(key: "k")
        let call = host.request(.action("slow", input: Payload("1")), key: "k")
        host.parts.actions.perform("slow", Payload("1"), call.shardRequest, host)
        host.commit()
        #expect(call.outcome != nil)
        #expect(host.tasks.isEmpty)
    }

    @Test("A13: a tombstone answers a retry without reading its other keys")
    func tombstoneReadsOneKey() throws {
        let request = host.call("add", "1", key: "k").shardRequest.request
        damage(key: "other")
        let tombstone = Tombstone(id: host.id, address: host.address, storage: host.storage, now: host.now)
        #expect(try tombstone.storedResponse(to: request)?.get() == .output(Payload("1")))
        #expect(throws: WireError.self) { try tombstone.allEntries() }
    }
}
