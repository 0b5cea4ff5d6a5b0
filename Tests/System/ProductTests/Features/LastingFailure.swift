import Apus
import ApusCLI
import ApusProtocol
import ApusRuntime
import Foundation
import NIOHTTP1

/// Failures that leave an actor parked, a rollback owed or a step in doubt. `Causes` performs them.
enum LastingFailure: Codable {
    /// Runs a job whose fallback continues while the first attempt of a rollback asks for a long delay.
    case deferRollback
    /// Starts a run that fails after its loop has pruned a rollback. It has an actor of its own, because a
    /// worker must not fail.
    case pruneRollback
    /// Checks the last path component of each owed rollback.
    case expectOwed([String], of: String)
    /// Makes `onWake` throw for one second, and restarts the nodes during and after that second.
    case failWakeHook
    case repairWakeHook
    /// Starts a run of its own whose irreversible step is in doubt, and cancels it with a rollback.
    case doubtTransfer
    /// Completes that step, which lets the cancellation take effect.
    case settleTransfer

    private static let payingActor: String = "payout"
    static let pruningActor: String = "subscription"
    private static let brokenUntil: String = "brokenUntil"

    func perform(on actor: TestActor) async throws {
        switch self {
        case .deferRollback: try await actor.enqueue("jobs", Call(Causes.self, .lasting(self)).json)
        case .pruneRollback:
            try await actor.world.actor(Self.pruningActor).create(Causes.self, .lasting(self))
        case .doubtTransfer:
            try await actor.world.actor(Self.payingActor).create(Causes.self, .lasting(self))
            try await actor.deployment.settle()
            let response = try await actor.world.send(
                .POST, "/v2/actors/subject/\(Self.payingActor)/cancel", #"{"rollback":true}"#)
            try verify(response.didChange, "a cancellation waits for an irreversible step", "\(response)")
        case .settleTransfer: try await Self.settleTransfer(beside: actor)
        case .expectOwed(let names, let key):
            let page = try await actor.world.get("/v2/actors/subject/\(key)/owed-rollbacks")
            let paths: [String] = (page.body["rollbacks"]?.array ?? []).compactMap { $0["operation"]?.string }
            let owed: [String] = paths.compactMap { $0.split(separator: "/").last.map(String.init) }
            try verify(page.isSuccess && owed == names, "a rollback is done or owed", "\(names): \(page)")
        case .failWakeHook:
            _ = try await actor.call(Causes.self, .lasting(self))
            try await actor.deployment.crashAndRestart()
            // No node counts the actor while its partition returns to the preferred owner.
            try await actor.deployment.settle()
            try await actor.deployment.awaitReplicas()
            let response = try await actor.post("actions/countAbove", "0")
            try verify(response.errorCode == "parked", "an error of onWake parks its actor", "\(response)")
            var totals: [String: Double] = [:]
            for host in actor.deployment.hosts {
                for metric in await host.metrics() { totals[metric.name, default: 0] += metric.value }
            }
            let counts: [Double?] = [totals["apus_actors_failing_wake"], totals["apus_actors_unreadable"]]
            try verify(counts == [1, 0], "a metric names the cause of a parking", "\(counts)")
            try await actor.deployment.advance(by: .seconds(2))
            try await actor.deployment.crashAndRestart()
            try await Self.repairWakeHook.perform(on: actor)
        case .repairWakeHook: _ = try await actor.call(Causes.self, .lasting(self))
        }
    }

    private static func settleTransfer(beside actor: TestActor) async throws {
        let path: String = "/v2/actors/subject/\(payingActor)"
        let response = try await actor.world.send(.POST, "\(path)/complete-step", "{}")
        try verify(response.didChange, "a step in doubt can be completed", "\(response)")
        try await actor.deployment.settle()
        let payout = try await actor.world.get(path)
        let isCancelled: Bool = payout.body["run"]?["status"]?.string == "cancelled"
        let isDebited: Bool = payout.body["state"]?["lists"]?[payingActor]?.array?.count == 1
        try verify(isCancelled && isDebited, "an irreversible step makes earlier work final", "\(payout)")
    }

    func runTurn(_ turn: inout Turn<Subject>) {
        switch self {
        case .failWakeHook: turn.append(Int(Date(turn.now).timeIntervalSince1970) + 1, to: Self.brokenUntil)
        case .repairWakeHook: turn.state.lists[Self.brokenUntil] = nil
        case .deferRollback, .pruneRollback, .expectOwed, .doubtTransfer, .settleTransfer: break
        }
    }

    static func onWake(_ turn: inout Turn<Subject>) throws {
        guard let end = turn.state.lists[brokenUntil]?.last else { return }
        if Int(Date(turn.now).timeIntervalSince1970) <= end { throw Unretryable("a row is unreadable") }
    }

    func run(_ workflow: inout Workflow<Subject>) async throws {
        switch self {
        case .deferRollback: try await Self.payWithFallback(&workflow)
        case .pruneRollback: try await Self.failAfterLongLoop(&workflow)
        case .doubtTransfer: try await Self.payOut(&workflow)
        case .expectOwed, .failWakeHook, .repairWakeHook, .settleTransfer: break
        }
    }

    private static func payOut(_ workflow: inout Workflow<Subject>) async throws {
        try await workflow.turn("debit") {
            $0.append(1, to: payingActor)
        } rollback: {
            $0.state.lists[payingActor] = nil
        }
        try await workflow.irreversible("transfer", input: 1, retry: .never) { (_, _) -> Void in
            throw POSIXError(.ECONNRESET)
        } lookUp: { _, _ in
            false
        }
        try await workflow.sleep("dispute period", for: .days(14))
    }

    private static func payWithFallback(_ workflow: inout Workflow<Subject>) async throws {
        do {
            try await workflow.reversible("card", input: 1) { (_: Int, _: StepAttempt) -> Void in
                throw Unretryable("declined")
            } rollback: { _, _ in
                if StepAttempt.current?.number == 1 { throw RetryAfter(.seconds(60), "the bank is busy") }
            }
        } catch is StepFailure {
            try await workflow.turn("wallet") { $0.append(1, to: Causes.name) }
        }
    }

    private static func failAfterLongLoop(_ workflow: inout Workflow<Subject>) async throws {
        try await workflow.loop("months", state: 0, rollback: true) { (month, count) -> LoopStep<NoOutput> in
            if count == 0 {
                try await month.turn("charge") { _ in
                } rollback: { _ in
                }
            }
            count += 1
            return count > Subject.retainedIterations + 1 ? .done : .again
        }
        throw Unretryable("sold out")
    }
}
