import Apus
import ApusCLI
import NIOHTTP1

/// An actor that ships numbered crates to the depot "sink", whose run calls the sender back for each one.
struct Depot: DurableActor {
    struct State: DurableState { var received: [Int] = [] }
    struct Queues: Declarations { let crates: Queue<Int> = Queue(capacity: 1) }
    struct Actions: Declarations {
        let ship: Action<[Int], NoOutput> = .init { turn, numbers in
            for number in numbers { turn.send(number, to: \.crates, of: \Program.depot, "sink") }
        }
        let confirm: Query<Bool> = .init { _ in true }
    }

    func run(_ workflow: inout Workflow<Self>) async throws {
        try await workflow.loop("crates") { loop in
            let number = try await loop.next("take", from: \.crates).body
            try await loop.call("confirm", \Program.depot, "source") { $0.confirm() }
            try await loop.turn("store") { $0.state.received.append(number) }
        }
    }
}

/// The model of a backlog between two depots, which `Cooperation` drives.
struct Backlog {
    enum Operation: Codable {
        /// Pauses the consumer, and sends it more crates than it keeps in memory.
        case fill
        case drain
        case purge
    }

    private static let sink: String = "/actors/depot/sink"
    private static let burstCount: Int = 12

    private var received: [Int] = []
    private var queued: [Int] = []
    private var nextNumber: Int = 0

    mutating func perform(_ operation: Operation, in world: World) async throws {
        try await send(.PUT, Self.sink, "", in: world)
        try await world.deployment.settle()
        switch operation {
        case .fill:
            try await send(.POST, Self.sink + "/pause", "{}", in: world)
            let numbers = Array(nextNumber..<nextNumber + Self.burstCount)
            try await send(.POST, "/actors/depot/source/actions/ship", "\(numbers)", in: world)
            nextNumber += numbers.count
            queued += numbers
        case .drain:
            try await send(.POST, Self.sink + "/resume", "{}", in: world)
            received += exchange(&queued, with: [])
        case .purge:
            try await send(.POST, Self.sink + "/purge-queue", #"{"queue":"crates"}"#, in: world)
            queued = []
        }
    }

    private func send(_ method: HTTPMethod, _ path: String, _ body: String, in world: World) async throws {
        let response = try await world.send(method, path, body)
        try verify(response.isSuccess, "a backlog rejects no request", "\(path): \(response)")
    }

    func check(in world: World) async throws {
        guard nextNumber > 0 else { return }
        let sink = try await world.get(Self.sink)
        let numbers = sink.body["state"]?["received"]?.array?.compactMap(\.integer)
        try verify(numbers == received, "a backlog drains once and in order", "\(sink)")
        let count = sink.body["queues"]?["crates"]?.integer ?? 0
        try verify(count == queued.count, "a backlog is stored at its consumer", "\(sink)")
    }
}
