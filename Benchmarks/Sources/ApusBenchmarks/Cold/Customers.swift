import Apus
import ApusBase
import ApusProtocol
import Foundation

/// An actor with a state of any size, which expires after a year without use.
struct Customer: DurableActor {
    struct State: DurableState {
        var notes: String = ""
        var visits: Int = 0
    }
    struct Actions: Declarations {
        let fill: Action<Int, NoOutput> = .init { turn, bytes in
            turn.state.notes = String(repeating: "x", count: bytes)
        }
        let size: Query<Int> = .init { $0.state.notes.utf8.count }
        let visit: Action<NoInput, Int> = .init { turn in
            turn.state.visits += 1
            return turn.state.notes.utf8.count
        }
    }

    let retention: RetentionPolicy = RetentionPolicy(idle: .days(365))
}

/// A kind without actors. The shortest retention period of a program determines when its first scan begins.
struct ScanTrigger: DurableActor { let retention: RetentionPolicy }

struct ColdRegistry: Registry {
    let customer: Customer = Customer()
    let scanTrigger: ScanTrigger

    init() { self.init(scanDelay: .seconds(60)) }
    init(scanDelay: Duration) { scanTrigger = ScanTrigger(retention: RetentionPolicy(idle: scanDelay)) }
}

/// A population of customers, and the requests that the section `cold` sends to them.
struct Customers: Codable {
    enum Request: String, Codable {
        case fill
        case read = "size"
        case write = "visit"
    }

    static let concurrency: Int = 32
    static let idleTimeout: Duration = .seconds(1)

    let count: Int
    let stateBytes: Int

    /// The number of actors that one measurement wakes. Most of the data must stay uncached, but the
    /// measurement must last long enough to include hibernation and several rounds of the applier.
    var sampleCount: Int { min(15_000, max(Self.concurrency, count / 10)) }

    /// Returns a customer's address. The order of the keys is unrelated to the order of creation.
    static func address(_ number: Int) throws -> ActorAddress {
        var random = SplitMix64(seed: UInt64(number))
        return try BenchNode.address("customer", String(random.next() as UInt64, radix: 16))
    }

    /// Returns distinct random customers, other than the first.
    func sample(_ size: Int) -> [Int] {
        var numbers: Set<Int> = []
        while numbers.count < min(size, count - 1) { numbers.insert(.random(in: 1..<count)) }
        return numbers.shuffled()
    }

    /// Sends one request, and checks that the customer had its state. With an idempotency key, the request
    /// survives a failover.
    func send(
        _ request: Request, to number: Int, isKeyed: Bool = false, at service: any ActorService
    ) async throws {
        let size = Payload(String(stateBytes))
        let message = ActorRequest(
            target: try Self.address(number),
            operation: .action(request.rawValue, input: request == .fill ? size : .null),
            identity: isKeyed ? .key(UUID().uuidString) : nil)
        try await waitUntil("an overloaded node") {
            let result = await withCheckedContinuation { continuation in
                service.submit(message) { continuation.resume(returning: $0) }
            }
            if case .failure(let error) = result, error.is(.nodeOverloaded) { return false }
            let reply: ActorReply = try result.get()
            guard request == .fill || reply == .output(size) else {
                throw BenchError("\(message.target) has lost its state")
            }
            return true
        }
    }

    /// Sends a request to each customer, and returns the number of requests per second.
    func sendAll(
        _ request: Request, to numbers: [Int], concurrency: Int = concurrency, isKeyed: Bool = false,
        at service: any ActorService
    ) async throws -> Double {
        let began = ContinuousClock.now
        try await withThrowingDiscardingTaskGroup { group in
            for first in 0..<concurrency {
                group.addTask {
                    for index in stride(from: first, to: numbers.count, by: concurrency) {
                        try await send(request, to: numbers[index], isKeyed: isKeyed, at: service)
                    }
                }
            }
        }
        return Double(numbers.count) / (ContinuousClock.now - began).inSeconds
    }
}
