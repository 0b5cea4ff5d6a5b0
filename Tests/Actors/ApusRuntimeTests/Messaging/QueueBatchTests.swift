#if SYSTEM_TIER
import Apus
import ApusBase
import ApusProtocol
import ApusStorage
import Synchronization
import TestTiers
import Testing

@testable import ApusRuntime
@testable import WorkflowTrials

private final class EvaluationCounter: Sendable { let count: Mutex<Int> = Mutex(0) }

/// Waits for a command, and then reads its queue of parcels in the way that the command names.
private struct ParcelRoom: DurableActor {
    struct Parcel: Codable, Sendable {
        var number: Int
        var padding: String
    }
    struct State: DurableState { var numbers: [Int] = [] }
    struct Queues: Declarations {
        let commands: Queue<String> = Queue()
        let parcels: Queue<Parcel> = Queue(capacity: 10_000, retention: .hours(1))
    }
    struct Actions: Declarations {
        /// Takes the first number, the last number and the size of the parcels.
        let fill: Action<[Int], NoOutput> = .init { turn, input in
            let padding = String(repeating: "x", count: input[2])
            for number in input[0]...input[1] {
                turn.send(Parcel(number: number, padding: padding), to: \.parcels)
            }
        }
        let deliver: Action<Int, NoOutput> = .init { turn, number in
            turn.send(Parcel(number: number, padding: ""), to: \.parcels, of: \ParcelRooms.room, "a")
        }
    }

    let evaluations: EvaluationCounter = EvaluationCounter()

    func run(_ workflow: inout Workflow<Self>) async throws {
        var numbers: [Int] = []
        switch try await workflow.next("command", from: \.commands).body {
        case "search":
            let found = try await workflow.next("search", from: \.parcels, within: .zero) { [evaluations] in
                evaluations.count.withLock { $0 += 1 }
                return $0.number == 40
            }
            if let found { numbers = [found.body.number] }
        case "end": try await workflow.endIfQueuesAreEmpty("end")
        default:
            numbers = try await workflow.batch("all", from: \.parcels, upTo: 100, within: .zero).map(
                \.body.number)
        }
        try await workflow.turn("note") { [numbers] in $0.state.numbers = numbers }
        _ = try await workflow.next("never", from: \.commands)
    }
}

private struct ParcelRooms: Registry { let room: ParcelRoom = ParcelRoom() }

@Suite("Work that covers a whole long queue", .systemTier)
struct QueueBatchTests {
    private static let path: String = "room/a"
    /// The size of a parcel of which 18 fill one job.
    private static let largeBytes: Int = 60_000

    private func fill(_ numbers: ClosedRange<Int>, bytes: Int = largeBytes, on node: SteppedNode) throws {
        let step = bytes > 0 ? 10 : 1_000
        for first in stride(from: numbers.lowerBound, through: numbers.upperBound, by: step) {
            let last = min(numbers.upperBound, first + step - 1)
            try node.perform(.action("fill", input: Payload("[\(first),\(last),\(bytes)]")), on: Self.path)
        }
    }

    private func receivedNumbers(after command: String, on node: SteppedNode) throws -> String? {
        try node.send("\"\(command)\"", to: "commands", of: Self.path)
        return try node.json("state", "numbers", of: Self.path)
    }

    private func storedCount(of space: ItemSpace, on node: SteppedNode) throws -> Int {
        let address = try #require(ActorAddress(path: Self.path))
        let partition = node.store.identity.ring.partition(of: address)
        let actor = try #require(node.store.actor(at: address, in: partition))
        return node.store.items(of: actor.id, in: partition, space: space).count
    }

    /// Expects that `value` changes by at most one job's parcels in each further round.
    private func expectBatches(on node: SteppedNode, of value: @escaping (SteppedNode) throws -> Int) throws {
        var previous = try value(node)
        var store = node.store
        node.beforeRound = { node in
            let current = try value(node)
            // A crashed host runs further rounds while it is torn down.
            if store === node.store { #expect(abs(current - previous) <= 20) }
            store = node.store
            previous = current
        }
    }

    @Test(
        "W200: a condition examines a long queue in batches, and its timeout waits for the result",
        arguments: TestTier.choose(quick: [2, 99], system: [0, 1, 2, 3, 99]))
    func searchYields(recordsBeforeCrash: Int) throws {
        let registry = ParcelRooms()
        let node = try SteppedNode(registry)
        try fill(1...40, on: node)
        node.restart(crashingAfter: recordsBeforeCrash)
        try expectBatches(on: node) { _ in registry.room.evaluations.count.withLock { $0 } }
        #expect(try receivedNumbers(after: "search", on: node) == "[40]")
    }

    @Test(
        "W200: expired messages are deleted in batches, and a wait receives the message behind them",
        arguments: TestTier.choose(quick: [99], system: [0, 1, 2, 3, 4, 99]))
    func expiryYields(recordsBeforeCrash: Int) throws {
        let node = try SteppedNode(ParcelRooms())
        try fill(1...60, on: node)
        try node.run(for: .hours(2))
        try fill(61...61, on: node)
        node.restart(crashingAfter: recordsBeforeCrash)
        try expectBatches(on: node) { try storedCount(of: .message, on: $0) }
        #expect(try receivedNumbers(after: "take", on: node) == "[61]")
    }

    @Test("W200: the end of a run and a purge delete expired messages in batches", arguments: [false, true])
    func endAndPurgeYield(purges: Bool) throws {
        let node = try SteppedNode(ParcelRooms())
        try fill(1...40, on: node)
        try node.run(for: .hours(2))
        try expectBatches(on: node) { try storedCount(of: .message, on: $0) }
        if purges {
            try node.command(.purge(queue: "parcels"), on: Self.path)
        } else {
            _ = try receivedNumbers(after: "end", on: node)
            #expect(try node.status(of: Self.path) == "completed")
        }
        #expect(try storedCount(of: .message, on: node) == 0)
    }

    private func readPiece(_ number: Int, on node: SteppedNode) throws -> ActorImage {
        let reply = try node.perform(.steer(Steering(.readImage(piece: UInt64(number)))), on: Self.path)
        let text = try #require(SteeringOutcome(reply.blobOutput)).detail
        return try ActorImage.decode(#require(Base64.decode(text)))
    }

    private func readImage(on node: SteppedNode) throws -> [ActorImage] {
        try node.command(.park(reason: ""), on: Self.path)
        var pieces = [try readPiece(0, on: node)]
        while pieces.last?.isLast == false { pieces.append(try readPiece(pieces.count, on: node)) }
        return pieces
    }

    private func restore(_ chunk: ActorImage, on node: SteppedNode) throws {
        var steering = Steering(.restore(piece: chunk.piece(for: .whole), source: "test"))
        steering.repeats = ["*"]
        try node.perform(.steer(steering), on: Self.path)
    }

    @Test(
        "W170: a restore keeps a long queue indexed after each chunk, also if the chunk is repeated",
        arguments: TestTier.choose(quick: [20], system: [20, 4_200]))
    func restoreKeepsTheIndex(count: Int) throws {
        let node = try SteppedNode(ParcelRooms()) { $0.queueWindowBytesMax = 0 }
        try fill(1...count, bytes: count < 100 ? Self.largeBytes : 0, on: node)
        let pieces = try readImage(on: node)
        // A new activation has no cursor.
        node.restart()
        #expect(try readPiece(pieces.count - 1, on: node) == pieces.last)
        try node.perform(.destroy, on: Self.path)
        // The first attempt ends before its last chunk, and another actor sends a new message.
        for piece in pieces.dropLast() { try restore(piece, on: node) }
        try node.perform(.action("deliver", input: Payload("0")), on: "room/sender")
        try node.run(for: .seconds(1))
        for piece in pieces {
            for _ in 0..<(piece.isLast ? 1 : 2) {
                try restore(piece, on: node)
                #expect(
                    try storedCount(of: .queueIndex, on: node) == 2 * storedCount(of: .message, on: node) + 1)
            }
        }
        #expect(try storedCount(of: .message, on: node) == count + 1)
        try node.command(.release, on: Self.path)
        let expected = (Array(1...count) + [0]).prefix(100).map(String.init).joined(separator: ",")
        #expect(try receivedNumbers(after: "take", on: node) == "[\(expected)]")
    }
}
#endif
