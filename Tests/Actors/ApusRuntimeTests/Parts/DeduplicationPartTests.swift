import Apus
import ApusActorCore
import ApusBase
import ApusProtocol
import ApusStorage
import ApusWorkflowCore
import Testing

@testable import ApusRuntime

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
        host.settings.queueWindowBytesMax = 8 * 64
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
        settle()
        #expect(host.fakeStorage.items(in: .deduplication).count == 1)
    }

    @Test("Keys are found while the stored ones are being swept")
    func keysAreFoundWhileTheStoredOnesAreSwept() throws {
        for number in 100..<400 { host.call("add", "1", key: "k\(number)") }
        host.commit()
        let next = try host.reactivated()
        #expect(next.parts.isBusy(at: next.now))
        #expect(next.result(of: "add", "1", key: "k399") == "300")
        for _ in 1...3 { next.runRound() }
        #expect(!next.parts.isBusy(at: next.now))
        #expect(next.result(of: "add", "1", key: "k299") == "200")
        #expect(next.records.isEmpty)
    }
}
