#if SYSTEM_TIER
import Apus
import ApusBase
import ApusProtocol
import ApusRuntime
import TestTiers
import Testing

@testable import WorkflowTrials

@Suite("Commands that meet a failed or unfinished rollback", .systemTier)
struct UnfinishedRollbackTests {
    enum Refund: CaseIterable { case succeeds, fails, isDelayed }
    enum Shape: CaseIterable { case saga, consumer, consumerWithDeadline }

    private struct Buyer: DurableActor {
        struct State: DurableState {
            var taken = 0
            var cancellations = 0
        }
        struct Queues: Declarations { let orders = Queue<String>(attempts: 3) }
        let shape: Shape
        let refund: Refund
        let log: EffectLog

        func run(_ workflow: inout Workflow<Self>) async throws {
            switch shape {
            case .saga: try await buy(&workflow)
            case .consumer: try await consume(&workflow)
            case .consumerWithDeadline:
                try await workflow.withDeadline("shift", in: .days(9)) { try await consume(&$0) }
            }
        }

        func consume(_ workflow: inout Workflow<Self>) async throws {
            try await workflow.consume("orders", from: \.orders) { scope, _ in try await buy(&scope) }
        }

        func buy(_ workflow: inout Workflow<Self>) async throws {
            try await workflow.turn("take") {
                $0.state.taken += 1
            } rollback: {
                $0.state.taken -= 1
            }
            if refund == .fails {
                // A step's rollback would be retried, whereas a turn's becomes owed.
                try await workflow.step("pay") { log.record("charge") }
                try await workflow.turn("charge") { _ in
                } rollback: { _ in
                    try sendRefund()
                }
            } else {
                try await workflow.reversible("charge", input: NoInput()) { _, _ in
                    log.record("charge")
                } rollback: { _, _ in
                    try sendRefund()
                }
            }
            try await workflow.sleep("delivery", for: .days(1))
            if log.names.contains("lose") { throw Unretryable("the parcel is lost") }
        }

        func sendRefund() throws {
            let unrepaired: Refund = log.names.contains("break") ? .fails : refund
            switch log.names.contains("repair") ? .succeeds : unrepaired {
            case .succeeds: log.record("refund")
            case .fails: throw Unretryable("rejected")
            case .isDelayed: throw RetryAfter(.hours(1), "busy")
            }
        }

        func onCancel(_ turn: inout Turn<Self>, _ cancellation: RunCancellation) {
            turn.state.cancellations += 1
        }
    }

    private struct Shop: Registry { var buyer = Buyer(shape: .saga, refund: .fails, log: EffectLog()) }

    private static let buyer = "buyer/a"
    private let log = EffectLog()

    private func start(_ shape: Shape, _ refund: Refund, _ log: EffectLog) throws -> SteppedNode {
        let node = try SteppedNode(Shop(buyer: Buyer(shape: shape, refund: refund, log: log)))
        try node.send(#""lamp""#, to: "orders", of: Self.buyer)
        return node
    }

    private func response(to command: Steering.Command, of node: SteppedNode) throws -> String {
        let reply = try node.perform(.steer(Steering(command)), on: Self.buyer)
        guard case .output(let outcome) = reply else { return "" }
        return outcome["detail"]?.string ?? ""
    }

    @Test(
        "W153: a restart delivers a message again only after a complete rollback, despite a crash",
        arguments: [Shape.consumer, .consumerWithDeadline], Refund.allCases)
    func restartNeverRepeatsUnreversedWork(shape: Shape, refund: Refund) throws {
        for crashRecord in 1...8 {
            let log = EffectLog()
            let node = try start(shape, refund, log)
            node.restart(crashingAfter: crashRecord)
            try node.command(.restart(input: nil), on: Self.buyer)
            try node.run(for: .minutes(30))
            try node.command(.restart(input: nil), on: Self.buyer)
            log.record("repair")
            try node.run(for: .hours(2))
            let isKept = refund == .fails
            #expect(try node.json("state", "taken", of: Self.buyer) == (isKept ? "0" : "1"))
            #expect(try node.bodies(in: "orders:failed", of: Self.buyer) == (isKept ? ["lamp"] : []))
            #expect(try node.bodies(in: "orders", of: Self.buyer) == [])
            if isKept { #expect(log.names == ["charge", "repair"]) }
        }
    }

    @Test("W154: restarts wait for the rollback in progress", arguments: [false, true], 1...2)
    func restartFinishesRollback(isPaused: Bool, restartCount: Int) throws {
        let node = try start(.saga, .isDelayed, log)
        try node.command(.cancel(rollback: true), on: Self.buyer)
        if isPaused {
            try node.command(.pause(reason: ""), on: Self.buyer)
            #expect(try response(to: .cancel(rollback: true), of: node).contains("`resume`"))
        }
        for _ in 0..<restartCount {
            try node.command(.restart(input: nil), on: Self.buyer)
            node.restart()
        }
        #expect(try node.status(of: Self.buyer) == (isPaused ? "paused" : "rollingBack"))
        if isPaused { try node.command(.resume, on: Self.buyer) }
        log.record("repair")
        try node.run(for: .hours(2))
        #expect(log.names == ["charge", "repair", "refund", "charge"])
        #expect(try node.json("state", "taken", of: Self.buyer) == "1")
        #expect(try node.json("state", "cancellations", of: Self.buyer) == "1")
    }

    @Test("W154: a restart stalls if the rollback that it awaits fails", arguments: [false, true])
    func restartStallsAfterFailedRollback(isRepaired: Bool) throws {
        let node = try start(.saga, .isDelayed, log)
        try node.command(.cancel(rollback: true), on: Self.buyer)
        try node.command(.restart(input: nil), on: Self.buyer)
        log.record("break")
        try node.run(for: .hours(2))
        let failure = Steering(performing: .failStep("charge/#0"))
        try node.perform(.steer(failure), on: Self.buyer)
        node.restart()
        try node.command(.recover, on: Self.buyer)
        try node.perform(.steer(failure), on: Self.buyer)
        #expect(try node.status(of: Self.buyer) == "stalled")
        #expect(throws: ActorError.self) { try response(to: .restart(input: nil), of: node) }
        #expect(log.names == ["charge", "break"])
        if isRepaired {
            log.record("repair")
            #expect(try response(to: .recover, of: node).contains("will be retried"))
            #expect(log.names == ["charge", "break", "repair", "refund", "charge"])
        } else {
            let detail = try response(to: .cancel(rollback: false), of: node)
            #expect(detail.contains(#"stay owed: "charge""#))
            #expect(try response(to: .recover, of: node).contains("will be retried"))
        }
        #expect(try node.json("state", "taken", of: Self.buyer) == (isRepaired ? "1" : "0"))
        #expect(try node.json("state", "cancellations", of: Self.buyer) == "1")
    }

    @Test("W154: a cancellation withdraws a restart, and its rollback continues", arguments: [false, true])
    func cancellationWithdrawsRestart(rollback: Bool) throws {
        let node = try start(.saga, .isDelayed, log)
        try node.command(.cancel(rollback: true), on: Self.buyer)
        try node.command(.restart(input: nil), on: Self.buyer)
        try node.command(.cancel(rollback: rollback), on: Self.buyer)
        node.restart()
        log.record("repair")
        try node.run(for: .hours(2))
        #expect(log.names == ["charge", "repair", "refund"])
        #expect(try node.status(of: Self.buyer) == "cancelled")
        #expect(try node.json("state", "cancellations", of: Self.buyer) == "1")
    }

    @Test("W154: a cancellation withdraws the restart of a failed run, and its rollback continues")
    func cancellationWithdrawsRestartOfFailedRun() throws {
        let node = try start(.saga, .isDelayed, log)
        log.record("lose")
        try node.run(for: .hours(25))
        try node.command(.restart(input: nil), on: Self.buyer)
        try node.command(.cancel(rollback: false), on: Self.buyer)
        node.restart()
        log.record("repair")
        try node.run(for: .hours(2))
        #expect(log.names == ["charge", "lose", "repair", "refund"])
        #expect(try node.status(of: Self.buyer) == "cancelled")
    }

    @Test("A cancelled run reports its failed rollback until a retry succeeds", arguments: Shape.allCases)
    func cancelledRunReportsFailedRollback(shape: Shape) throws {
        let node = try start(shape, .fails, log)
        try node.command(.cancel(rollback: true), on: Self.buyer)
        node.restart()
        let reason = #""a rollback has failed""#
        #expect(try node.json("run", "reason", of: Self.buyer) == reason)
        log.record("repair")
        try node.command(.recover, on: Self.buyer)
        #expect(try node.json("run", "reason", of: Self.buyer) != reason)
    }

    @Test("W153: a restart keeps its message even if the dead-letter queue is full")
    func restartExceedsDeadLetterLimit() throws {
        let shop = Shop(buyer: Buyer(shape: .consumer, refund: .fails, log: log))
        let node = try SteppedNode(shop) { $0.queueBacklogBytesMax = 1 }
        for order in [#""lamp""#, #""desk""#] {
            try node.send(order, to: "orders", of: Self.buyer)
            try node.command(.restart(input: nil), on: Self.buyer)
        }
        #expect(try node.status(of: Self.buyer) == "waiting")
        #expect(log.names == ["charge", "charge"])
        #expect(try node.bodies(in: "orders:failed", of: Self.buyer) == ["lamp", "desk"])
    }

    @Test(
        "W153: a cancellation keeps its message even if the dead-letter queue is full",
        arguments: [Shape.consumer, .consumerWithDeadline], [false, true])
    func cancellationExceedsDeadLetterLimit(shape: Shape, rollback: Bool) throws {
        let shop = Shop(buyer: Buyer(shape: shape, refund: .succeeds, log: log))
        let node = try SteppedNode(shop) { $0.queueBacklogBytesMax = 1 }
        for order in [#""lamp""#, #""desk""#] {
            try node.send(order, to: "orders", of: Self.buyer)
            try node.command(.cancel(rollback: rollback), on: Self.buyer)
            node.restart()
            try node.command(.restart(input: nil), on: Self.buyer)
        }
        #expect(try node.bodies(in: "orders:failed", of: Self.buyer) == ["lamp", "desk"])
    }

    @Test("W154: a command names the operations that it does not roll back", arguments: Shape.allCases)
    func abandonedRollbacksAreNamed(shape: Shape) throws {
        let node = try start(shape, .succeeds, log)
        try node.run(for: .hours(1))
        for command in [Steering.Command.cancel(rollback: false), .restart(input: nil)] {
            let detail = try response(to: command, of: node)
            let kept = /not rolled back: "take", "charge"$/
            let owed = /owed: "[^"]*take" \(ID \d+\), "[^"]*charge" \(ID \d+\)$/
            #expect(detail.contains(shape == .saga ? kept : owed), "\(detail)")
        }
    }

    @Test("A cancelled run retries its failed rollback without another onCancel", arguments: Shape.allCases)
    func cancelledRunRetriesRollback(shape: Shape) throws {
        let node = try start(shape, .fails, log)
        try node.command(.cancel(rollback: true), on: Self.buyer)
        try node.command(.recover, on: Self.buyer)
        log.record("repair")
        node.restart()
        #expect(try response(to: .recover, of: node).contains("will be retried"))
        #expect(try response(to: .recover, of: node).contains("does not need recovery"))
        #expect(log.names == ["charge", "repair", "refund"])
        #expect(try node.status(of: Self.buyer) == "cancelled")
        #expect(try node.json("state", "taken", of: Self.buyer) == "0")
        #expect(try node.json("state", "cancellations", of: Self.buyer) == "1")
        #expect(try node.bodies(in: "orders:failed", of: Self.buyer) == (shape == .saga ? [] : ["lamp"]))
        try node.command(.restart(input: nil), on: Self.buyer)
        try node.command(.cancel(rollback: true), on: Self.buyer)
        #expect(try node.json("state", "cancellations", of: Self.buyer) == "2")
    }
}
#endif
