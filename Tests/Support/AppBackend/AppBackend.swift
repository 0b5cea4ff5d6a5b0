import Apus
import ApusNode
import Foundation

/// The server of `GeneratedApp`.
@main
struct AppBackend: Registry {
    let order: Order = Order()
    let shelf: Shelf = Shelf()
    let `default`: Plain = Plain()

    static func main() async throws { try await ApusNode.run(AppBackend()) }
}

struct Order: DurableActor {
    enum Status: String, Codable { case new, packed, shipped }
    struct State: DurableState { var status: Status = .new }
    struct Receipt: Codable { var carrier: String }
    struct Queues: Declarations { let pickup: Queue<String> = Queue() }
    struct Events: Declarations {
        let delayed: Event<Date> = Event()
        let typing: Signal<Bool> = Signal()
    }
    typealias ConnectionPresence = String

    let progress: DurableStream<String> = DurableStream("progress")
    let label: RemoteTask<Receipt, Blob> = RemoteTask("print-label")

    func onConnect(_ turn: inout Turn<Self>, _ connection: inout ActorConnection<Self>, parameters: String) {
        connection.presence = parameters
    }

    func run(_ workflow: inout Workflow<Self>) async throws -> Receipt {
        try await workflow.turn("pack") { advance(&$0, to: .packed) }
        let carrier = try await workflow.next("pickup", from: \.pickup).body
        try await workflow.turn("ship") { advance(&$0, to: .shipped) }
        return Receipt(carrier: carrier)
    }

    private func advance(_ turn: inout Turn<Self>, to status: Status) {
        turn.state.status = status
        turn.append(status.rawValue, to: progress)
    }
}

struct Plain: DurableActor {}

/// Returns a `Sample`, and checks that the app sends it back unchanged.
struct Shelf: DurableActor {
    let formerNames: [FormerName] = [.kind("shelf", formerly: "sample-shelf")]

    struct Actions: Declarations {
        let sample: Query<Sample> = Query { _ in Sample() }
        let isSample: Action<Sample, Bool> = Action(name: "is-sample") { _, sample in sample == Sample() }
        let `repeat`: StreamAction<Int, Int> = StreamAction { _, number, stream in
            try await stream.yield(number)
        }
    }
}

/// A value with every form of JSON, and with names that are not Swift identifiers.
struct Sample: Codable, Equatable {
    enum Word: String, Codable, CaseIterable {
        case `default`, none, rawValue, inProgress
        case dashed = "in-progress"
        case upper = "IN_PROGRESS"
        case initializer = "init"
        case empty = ""
        case quoted = "\"\\(é)\n"
    }
    enum Level: Int, Codable { case low = -1, high = 10 }
    enum Payment: Codable, Equatable {
        case cash
        case card(String, in: Int?)
        case voucher(code: String)
        enum VoucherCodingKeys: String, CodingKey { case code = "voucher-code" }
    }
    struct Names: Codable, Equatable {
        enum CodingKeys: String, CodingKey {
            case first = "self", second = "Type", third = "2fa", fourth = "class", fifth = "stringValue"
        }
        var first: Int = 1
        var second: Int = 2
        var third: Int = 3
        var fourth: Int = 4
        var fifth: Int = 5
    }
    struct Code: RawRepresentable, Codable, Hashable { var rawValue: String }
    struct Part: Codable, Equatable {
        var price: Decimal? = Decimal(string: "12345678901234567890.123456789")
        var weights: [Double] = [1e300, 1e-300, 0.1, 0.1 + 0.2]
        var date: Date = Date(timeIntervalSince1970: 1_800_000_000.25)
        var parts: [Part] = []
    }

    struct Zone: Codable, Equatable {
        var id: Int = 1
        var zone: TimeZone = .gmt
        var action: Action = .less
    }
    enum Action: String, Codable, CaseIterable { case less = "<", greater = ">" }

    var zone: Zone = Zone()
    var words: [Word] = Word.allCases
    var levels: [Level?] = [.low, nil, .high]
    var payments: [Payment] = [.cash, .card("visa", in: 3), .card("amex", in: nil), .voucher(code: "x")]
    var names: Names = Names()
    var byCode: [Code: Int] = [Code(rawValue: "a"): 1]
    var byLevel: [Level: Set<Int>] = [.low: [1, 2]]
    var byNumber: [Int: Float] = [1: 0.1]
    var part: Part = Part(parts: [Part()])
    var large: UInt64 = .max
    var bytes: Data = Data([0, 255])
    var id: UUID? = UUID(uuidString: "7B0C4B0E-5E0B-4B55-9C4E-0D5A7E1F2A3B")
    var times: [Timestamp] = [Timestamp(rawValue: 1_800_000_000_123_456), .distantFuture]
    var wait: Duration = .milliseconds(1_500)
    var range: Range<Int> = 1..<5
    var state: State = State()
}

/// Has the name of an associated type of `DurableActor`.
struct State: Codable, Equatable {}
