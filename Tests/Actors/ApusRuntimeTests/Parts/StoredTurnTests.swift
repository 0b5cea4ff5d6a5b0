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

@Suite("The action turns that release 0.11 stored")
struct StoredTurnTests {
    /// Release 0.11 wrote these items for an `onRequest` handler with two turns, and for a streaming action,
    /// each under the key `k`.
    private static let itemsByHandler: [String: [(id: String, value: String)]] = [
        "onRequest": [
            ("02026b01626f6f6b", "01ad92ff96b4929903046e756c6c"),
            ("02026b016465626974", "01ad92ff96b4929903046e756c6c"),
        ],
        "stream": [("02026b01666565", "01b8ce9097b4929903046e756c6c")],
    ]

    private static func bytes(_ hex: String) -> [UInt8] {
        let digits: [UInt8] = hex.utf8.compactMap(\.hexValue)
        return stride(from: 0, to: digits.count, by: 2).map { digits[$0] << 4 | digits[$0 + 1] }
    }

    private func host(withTurnsOf handler: String, age: Duration) throws -> FakeHost {
        let items: [(id: String, value: String)] = try #require(Self.itemsByHandler[handler])
        var storage = FakeStorage()
        for item in items {
            storage.apply(.put(.actionTurn, id: Self.bytes(item.id), Self.bytes(item.value)))
        }
        let host = try FakeHost(RegistryReader.kinds(of: Workshops())[0], stored: storage)
        host.now = Timestamp(rawValue: try ActionTurn.decode(Self.bytes(items[0].value)).committedAt) + age
        return host
    }

    /// Converts the turns for a request under the key `k`, and returns the response that is stored for it.
    private func storedResponse(in host: FakeHost) throws -> String? {
        let call: FakeRequest = host.request(.http(RawRequest(method: "POST", target: "/")), key: "k")
        try host.parts.actions.outcomes.convertStoredTurns(for: call.shardRequest.request, host)
        _ = host.lookUp(call)
        host.commit()
        #expect(host.fakeStorage.items(in: .actionTurn).isEmpty)
        return call.outcome
    }

    @Test(
        "A11: they become an interruption, which later activations keep", arguments: ["onRequest", "stream"])
    func turnsBecomeInterruption(handler: String) throws {
        let first: FakeHost = try host(withTurnsOf: handler, age: .hours(23))
        #expect(try storedResponse(in: first) == "actor.action_interrupted")
        let next: FakeHost = try first.reactivated()
        next.now = first.now
        #expect(try storedResponse(in: next) == "actor.action_interrupted")
    }

    @Test("The turns of an expired key are only deleted")
    func expiredTurnsAreDeleted() throws {
        #expect(try storedResponse(in: host(withTurnsOf: "onRequest", age: .hours(25))) == nil)
    }
}
