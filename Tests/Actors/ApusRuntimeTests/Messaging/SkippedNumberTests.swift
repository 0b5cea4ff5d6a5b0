import Apus
import ApusActorCore
import ApusBase
import ApusProtocol
import ApusStorage
import ApusTesting
import Testing

@testable import ApusRuntime
@testable import WorkflowTrials

private struct Beacon: DurableActor {
    struct Queues: Declarations { let signals: Queue<Int> = Queue() }
    struct Actions: Declarations {
        let signal: Action<String, NoOutput> = .init { turn, key in
            turn.send(1, to: \.signals, of: \Beacons.beacon, key)
        }
    }

    func run(_ workflow: inout Workflow<Self>) async throws {
        _ = try await workflow.next("never", from: \.signals) { $0 == 0 }
    }
}

private struct Beacons: Registry { let beacon: Beacon = Beacon() }

@Suite("An outbox whose log has lost messages")
struct SkippedNumberTests {
    @Test(
        "W250: skipped numbers are stored at once, unlike other acknowledgements", arguments: [false, true])
    func skippedNumbersAreStoredAtOnce(hasLostMessages: Bool) throws {
        let node = try ShakyNode(Beacons(), settings: HostSettings(shards: 1), seed: 1)
        let ring = node.store.identity.ring
        let sender = try #require(ActorAddress(path: "beacon/sender"))
        let source = ring.partition(of: sender)
        let candidates = (0..<16).compactMap { ActorAddress(path: "beacon/k\($0)") }
        let target = try #require(candidates.first { ring.partition(of: $0) != source })
        let destination = ring.partition(of: target)
        let message = ActorMessage(
            sender: sender, target: target, actorID: ActorID(rawValue: 1),
            content: .send(queue: "signals", body: Array("1".utf8), MessageDelivery()))
        if hasLostMessages {
            // The target receives three messages that are not in the sender's log.
            let batch = MessageBatch(
                source: source, destination: destination, flow: .request, acknowledged: 0, first: 1,
                messages: [message, message, message])
            node.host.deliver(batch) { _ in }
        }
        _ = try node.perform(.getOrCreate(input: nil), on: "beacon/sender")
        _ = try node.perform(
            .action("signal", input: Payload("\"\(target.key.parts[0])\"")), on: "beacon/sender")

        // Load the outbox as the next owner would. No time has passed, so no timer has trimmed it.
        var outbox = OutboxCore()
        let store: any HostStore = node.store
        for item in try store.items(of: .partition, in: source, space: .outbox) {
            try outbox.restore(id: item.id, value: item.body)
        }
        #expect(outbox.isEmpty == hasLostMessages)
        #expect(node.host.shards[0].counters.provenLosses == (hasLostMessages ? 1 : 0))
        let next = outbox.post(message, to: destination, at: .zero)
        #expect(next.number == (hasLostMessages ? 4 : 2))
    }

    /// The sender has no stored first era, like a restored partition that a forced promotion has emptied.
    @Test(
        "W250: an emptied partition numbers its messages from the cluster's first era",
        arguments: [(2, 1), (3, 1), (3, 2)] as [(UInt64, UInt64)], [0, 8] as [UInt64])
    func emptiedPartitionUsesFirstEra(epochs: (sender: UInt64, lost: UInt64), earlierEras: UInt64) throws {
        let node = try ShakyNode(Beacons(), settings: HostSettings(shards: 1), seed: 1)
        node.store.firstEra = MessageEra(of: Epoch(rawValue: earlierEras + 1), first: .zero)
        let ring = node.store.identity.ring
        let sender = try #require(ActorAddress(path: "beacon/sender"))
        let source = ring.partition(of: sender)
        let candidates = (0..<16).compactMap { ActorAddress(path: "beacon/k\($0)") }
        let target = try #require(candidates.first { ring.partition(of: $0) != source })
        let message = ActorMessage(
            sender: sender, target: target, actorID: ActorID(rawValue: 1),
            content: .send(queue: "signals", body: Array("1".utf8), MessageDelivery()))
        let lostEra = MessageEra(of: Epoch(rawValue: epochs.lost), first: node.store.firstEra)
        let batch = MessageBatch(
            source: source, destination: ring.partition(of: target), flow: .request, acknowledged: 0,
            first: lostEra.number(after: 0), messages: [message, message, message])
        node.host.deliver(batch) { _ in }
        for _ in 1..<epochs.sender {
            node.unavailablePartitions = [source]
            node.unavailablePartitions = []
            node.settle()
        }

        _ = try node.perform(.getOrCreate(input: nil), on: "beacon/sender")
        let signal: ActorRequest.Operation = .action("signal", input: Payload("\"\(target.key.parts[0])\""))
        _ = try node.perform(signal, on: "beacon/sender")
        _ = try node.perform(signal, on: "beacon/sender")

        #expect(node.host.shards[0].counters.messagesReceived == 5)
    }
}
