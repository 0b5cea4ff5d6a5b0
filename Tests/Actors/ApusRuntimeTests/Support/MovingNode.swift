import Apus
import ApusBase
import ApusExecutor
import ApusProtocol
import ApusRuntime
import ApusStorage
import Logging
import Synchronization
import TestSupport
import Testing

@testable import WorkflowTrials

/// A test host that gains and loses partitions on demand, and collects the replies to its clients.
struct MovingNode: Sendable {
    final class Replies: Sendable {
        private let storage = Mutex<[String]>([])
        func note(_ text: String) { storage.withLock { $0.append(text) } }
        var all: [String] { storage.withLock { $0 } }
    }

    let store = MovingStore()
    let clock = ManualClock()
    let log = EffectLog()
    let host: ActorHost
    let replies = Replies()
    /// The partition that contains the default test actor, which has the key "a" and the first registered
    /// kind.
    let partition: PartitionID

    init(
        settings: HostSettings = HostSettings(shards: 1, idleOverride: .seconds(1_000_000_000)),
        _ script: @escaping LabActor.Script = { _, _ in }
    ) throws {
        try self.init(settings: settings) { Lab($0, script) }
    }

    init(
        settings: HostSettings = HostSettings(shards: 1, idleOverride: .seconds(1_000_000_000)),
        registry: (EffectLog) -> some Registry
    ) throws {
        let kinds = try RegistryReader.kinds(of: registry(log))
        host = ActorHost(
            kinds: kinds, store: store, clock: clock, settings: settings, logger: quietLogger()
        ) { _ in }
        partition = store.identity.ring.partition(
            of: try Self.address("a", kind: kinds.first?.name ?? ""))
        clock.onAdvance { [host] in host.clockDidAdvance() }
    }

    static func address(_ key: String, kind: String = "lab") throws -> ActorAddress {
        ActorAddress(kind: try ActorKind(kind), key: try ActorKey([key]))
    }

    /// Returns an actor key that hashes to a partition other than `partition`.
    func otherKey() throws -> String {
        for number in 0..<1_000 {
            let key = "other\(number)"
            if store.identity.ring.partition(of: try Self.address(key)) != partition { return key }
        }
        throw ConditionNotMet()
    }

    @discardableResult
    func submit(
        _ name: String, _ operation: ActorRequest.Operation, key: String = "a", kind: String = "lab",
        as identity: RequestIdentity? = nil, timeLeftMillis: UInt64? = nil
    ) throws -> RequestToken {
        let request = ActorRequest(
            target: try Self.address(key, kind: kind), operation: operation, identity: identity,
            timeLeftMillis: timeLeftMillis)
        return host.submit(request) { [replies] in replies.note("\(name): \(Self.text($0))") }
    }

    /// Submits a request and returns the reply as text. Also waits for work that the request triggers, such
    /// as starting a run.
    func perform(
        _ operation: ActorRequest.Operation, key: String = "a", kind: String = "lab",
        as identity: RequestIdentity? = nil
    ) async throws -> String {
        let request = ActorRequest(
            target: try Self.address(key, kind: kind), operation: operation, identity: identity)
        let reply = await withUnsafeContinuation { continuation in
            host.submit(request) { continuation.resume(returning: Self.text($0)) }
        }
        await settle()
        return reply
    }

    private static func text(_ result: Result<ActorReply, ActorError>) -> String {
        switch result {
        case .success(.output(let output)): output.text
        case .success(.completed(let output)): "completed \(output.text)"
        case .success(.created(let isNew, _)): isNew ? "created" : "found"
        case .success(.document(let text)): text.text
        case .success(let reply): "\(reply)"
        case .failure(let error): "\(error.group).\(error.code)"
        }
    }

    /// Takes ownership of the partition of "a", and waits until it is served.
    func acquirePartition() async {
        store.becomeOwner(partition)
        await waitUntil { await host.servedPartitions() == [partition] }
    }

    /// Waits until the host has processed its queued work.
    func settle() async { await host.settle() }

    @discardableResult
    func waitUntil(at place: SourceLocation = #_sourceLocation, _ condition: () async -> Bool) async -> Bool {
        let isSatisfied = await eventually(condition)
        #expect(isSatisfied, sourceLocation: place)
        return isSatisfied
    }

    /// Waits for at least `count` replies, and returns all of them.
    func replies(_ count: Int) async -> [String] {
        await waitUntil { replies.all.count >= count }
        await settle()
        return replies.all
    }

    func effectCount(_ name: String) -> Int { log.entries.filter { $0.name == name }.count }
}

struct ConditionNotMet: Error {}

extension ActorRequest.Operation {
    static func add(_ amount: Int = 1) -> Self { .action("add", input: Payload("\(amount)")) }
    static var count: Self { .action("count", input: .null) }
    static func ask(_ body: String) -> Self {
        .request(queue: "asks", body: Payload(#""\#(body)""#), timeoutMillis: nil)
    }
}
