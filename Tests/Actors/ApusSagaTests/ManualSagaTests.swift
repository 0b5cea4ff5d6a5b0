import Apus
import ApusBase
import ApusExecutor
import ApusProtocol
import ApusRuntime
import ApusTesting
import Synchronization
import TestTiers
import Testing

@testable import WorkflowTrials

/// An external service that applies requests idempotently, and rejects the reference "bad".
final class FakeVendor: ManualPrograms.Payments, ManualPrograms.Bookings, PaymentProvider {
    enum Fault: CaseIterable { case rejection, lostResponse, hang }

    private let state = Mutex<(keys: [String: Set<String>], requestCount: Int)>(([:], 0))
    private let fault: (kind: Fault, request: Int)?

    init(_ fault: (kind: Fault, request: Int)? = nil) { self.fault = fault }

    /// The references in effect, each as often as it was applied.
    var booked: [String] {
        state.withLock { $0.keys.flatMap { reference, keys in keys.map { _ in reference } } }.sorted()
    }

    func book(_ reference: String, key: String) async throws {
        let number = state.withLock { state in
            state.requestCount += 1
            return state.requestCount - 1
        }
        let kind = fault?.request == number ? fault?.kind : nil
        if kind == .rejection || reference == "bad" { throw Unretryable("rejected") }
        state.withLock { _ = $0.keys[reference, default: []].insert(key) }
        if kind == .lostResponse { throw Oops("no response") }
        if kind == .hang { try await Task.sleep(for: .days(1)) }
    }

    func cancel(key: String) async throws {
        state.withLock { $0.keys = $0.keys.mapValues { $0.subtracting([key]) } }
    }

    func create(cents: Int, key: String) async throws -> String { key }
    func cancel(_ id: String) async throws {}
    func refund(_ id: String) async throws { try await cancel(key: id) }

    func confirm(_ id: String, key: String) async throws -> Int {
        try await book("a", key: id)
        return 900
    }

    func status(of id: String) async throws -> PaymentStatus {
        state.withLock { $0.keys["a"]?.contains(id) == true ? .paid : .unpaid }
    }

    func create(_ cents: Int, order: String, key: String) async throws -> String { key }
    func cancelOrRefund(_ payment: String) async throws { try await cancel(key: payment) }

    func charge(_ payment: String, key: String) async throws -> String {
        try await book("a", key: payment)
        return "receipt"
    }
}

#if SYSTEM_TIER
@Suite("The manual's sagas and consumer under faults", .systemTier)
struct ManualSagaTests {
    private enum Disturbance: CaseIterable { case none, cancellation, deadline, restart }

    private struct Schedule {
        var fault: (kind: FakeVendor.Fault, request: Int)?
        var disturbance = Disturbance.none
        var round = 0
        var crashRecord: Int?
    }

    /// Runs a program without a disturbance, with a crash after each record, and with each disturbance before
    /// each round, alone and with a seeded crash. It repeats all that for each fault of the vendor.
    private func explore(
        _ actor: String, disturbances: [Disturbance], requestCount: Int = 1,
        prepare: (SteppedNode) throws -> Void = { _ in },
        drive: (SteppedNode) throws -> Void, check: (SteppedNode, FakeVendor, Comment) throws -> Void
    ) throws {
        @discardableResult
        func run(_ schedule: Schedule) throws -> (rounds: Int, records: Int) {
            let vendor = FakeVendor(schedule.fault)
            let node = try SteppedNode(ManualPrograms.Shop(vendor))
            try prepare(node)
            node.restart(crashingAfter: schedule.crashRecord)
            let start = node.roundCount
            node.beforeRound = { node in
                if node.roundCount == start + schedule.round {
                    try Self.disturb(actor, on: node, by: schedule.disturbance)
                }
            }
            try drive(node)
            let size = (node.roundCount - start, node.store.recordCount)
            node.beforeRound = { _ in }
            try node.run(for: .minutes(30))
            try check(node, vendor, "\(schedule)")
            return size
        }
        var random = SplitMix64(seed: 7)
        let sampleOneIn = TestTier.choose(quick: 60, system: 1)
        let faults = FakeVendor.Fault.allCases.map { Schedule(fault: ($0, requestCount - 1)) }
        for base in [Schedule()] + faults {
            let size = try run(base)
            try run(Schedule(fault: base.fault, disturbance: .cancellation, round: size.rounds / 2))
            var schedules = (1...size.records).map { Schedule(fault: base.fault, crashRecord: $0) }
            for round in 0..<size.rounds {
                for disturbance in disturbances {
                    for crash in [nil, Int.random(in: 1...size.records + 5, using: &random)] {
                        schedules.append(
                            Schedule(
                                fault: base.fault, disturbance: disturbance, round: round, crashRecord: crash)
                        )
                    }
                }
            }
            for schedule in schedules where Int.random(in: 0..<sampleOneIn, using: &random) == 0 {
                try run(schedule)
            }
        }
    }

    private static func disturb(_ actor: String, on node: SteppedNode, by disturbance: Disturbance) throws {
        switch disturbance {
        case .none: break
        case .cancellation: try node.submit(.steer(Steering(.cancel(rollback: true), by: "ada")), to: actor)
        case .restart: try node.submit(.steer(Steering(.restart(input: nil), by: "ada")), to: actor)
        case .deadline: node.clock.advance(by: .days(3))
        }
    }

    private static func message(_ json: String, to queue: String) -> ActorRequest.Operation {
        .send(queue: queue, body: Payload(json), options: MessageOptions())
    }

    @Test("W152: the tutorial's order keeps its article and its charge exactly if it ships")
    func orderConservesStockAndMoney() throws {
        var endings: Set<String?> = []
        try explore("order/a", disturbances: [.cancellation, .deadline]) { node in
            try node.perform(.action("deliver", input: Payload("5")), on: "article/lamp")
        } drive: { node in
            try node.submit(.create(input: Payload(#"{"article":"lamp","cents":900}"#)), to: "order/a")
            try node.run(for: .minutes(1))
            try node.submit(Self.message(#""box""#, to: "packed"), to: "order/a")
            try node.run()
        } check: { node, vendor, schedule in
            let status = try node.status(of: "order/a")
            endings.insert(status)
            let isShipped = try node.json("state", "status", of: "order/a") == #""shipped in box""#
            #expect(isShipped == (status == "completed"), schedule)
            #expect(try node.json("state", "pieces", of: "article/lamp") == (isShipped ? "4" : "5"), schedule)
            #expect(vendor.booked == (isShipped ? ["a"] : []), schedule)
        }
        #expect(endings == ["completed", "failed", "cancelled"])
    }

    @Test("W152: the saga takes effect completely or not at all")
    func sagaIsAtomic() throws {
        var endings: Set<String?> = []
        try explore("trip/a", disturbances: [.cancellation, .deadline]) { node in
            try node.perform(.action("addPassengers", input: Payload("7")), on: "flight/LH400")
        } drive: { node in
            try node.submit(.create(input: nil), to: "trip/a")
            try node.run(for: .minutes(1))
            try node.submit(Self.message("true", to: "confirmations"), to: "trip/a")
            try node.run()
        } check: { node, vendor, schedule in
            let status = try node.status(of: "trip/a")
            endings.insert(status)
            let isBooked = status == "completed"
            #expect(
                try node.json("state", "passengers", of: "flight/LH400") == (isBooked ? "8" : "7"), schedule)
            #expect(vendor.booked == (isBooked ? ["a"] : []), schedule)
        }
        #expect(endings == ["completed", "failed", "cancelled"])
    }

    @Test("W153: each order is sold and shipped once, or is still in a queue")
    func consumerConservesMessages() throws {
        let orders = ["a", "bad", "c"]
        try explore("checkout/a", disturbances: [.cancellation, .deadline, .restart], requestCount: 3) {
            node in
            try node.perform(.create(input: nil), on: "checkout/a")
            try node.command(.pause(reason: ""), on: "checkout/a")
            for order in orders { try node.send("\"\(order)\"", to: "orders", of: "checkout/a") }
        } drive: { node in
            try node.submit(.steer(Steering(.resume, by: "ada")), to: "checkout/a")
            try node.run(for: .seconds(61))
        } check: { node, vendor, schedule in
            func queued(in queue: String) throws -> [String] { try node.bodies(in: queue, of: "checkout/a") }
            let state = try #require(try node.describe("checkout/a")["state"])
            let sold = try PayloadCoding.decode(ManualPrograms.Checkout.State.self, from: state.bytes).sold
            #expect(sold.sorted() == vendor.booked, schedule)
            #expect(
                try (sold + queued(in: "orders") + queued(in: "orders:failed")).sorted() == orders, schedule)
            if try node.status(of: "checkout/a") != "cancelled" {
                #expect(try queued(in: "orders:failed") == ["bad"], schedule)
                #expect(sold.sorted() == ["a", "c"], schedule)
            }
        }
    }
}
#endif

extension SteppedNode {
    /// Returns the messages in a queue of strings.
    func bodies(in queue: String, of path: String) throws -> [String] {
        struct Page: Decodable {
            struct Item: Decodable { let body: String }
            let messages: [Item]
        }
        let read = try ActorRequest.Operation(
            calling: ListMessages.definition.action, input: Payload(#"{"queue":"\#(queue)"}"#))
        guard case .document(let page) = try perform(read, on: path) else { return [] }
        return try PayloadCoding.decode(Page.self, from: page.bytes).messages.map(\.body)
    }
}
