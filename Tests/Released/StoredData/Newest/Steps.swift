import Apus
import ApusClient

/// Has one step, which release 0.11 recorded with the rollback options of `step`. Its scenario has the form
/// `FORM_STATE`.
struct Step: DurableActor {
    typealias State = Diary
    typealias Queues = Inbox

    enum Form: String, CaseIterable {
        /// `rollback:`
        case plain
        /// `rollbackOnFailure:` and `rollback:`
        case onFailure
        /// `input:`, `commit:`, `rollback:` and `rollbackCommit:`
        case commit
        /// `input:`, `rollbackOnFailure:`, `commit:`, `rollback:` and `rollbackCommit:`
        case all
        /// `commit:` and `rollback:`
        case keptCommit
        /// `on:`, `commit:`, `rollback:` and `rollbackCommit:`
        case remote
    }

    /// Only `fill` has a worker for this task.
    let ship = RemoteTask<String, Int>("ship")
    /// Only `check` has a worker for this task.
    let pack = RemoteTask<String, Int>("pack")

    func run(_ workflow: inout Workflow<Self>) async throws {
        let parts = workflow.key.scenario.split(separator: "_").map(String.init)
        guard let form = Form(rawValue: parts[0]) else { throw Unretryable("unknown form") }
        do {
            try await charge(in: &workflow, form: form, state: parts[1])
        } catch is StepFailure {
            try await workflow.note("caught")
        }
        try await workflow.pause("charged")
        try await workflow.fail()
    }

    private func charge(in workflow: inout Workflow<Self>, form: Form, state: String) async throws {
        let account = workflow.key.account
        let charges: [String: Behavior] = ["running": .hangs, "interrupted": .neverEnds, "failed": .fails]
        let refunds: [String: Behavior] = [
            "refunding": .hangs, "retrying": .isPostponed, "owed": .isRejected,
        ]
        @Sendable func effect<Input>(_: Input, _ attempt: StepAttempt) async throws -> Int {
            try await account.charge("item", key: attempt.idempotencyKey, charges[state] ?? .succeeds)
            return 7
        }
        @Sendable func refund<Input>(_: Input, _ step: ReversedStep<Int>) async throws {
            try await account.refund("item", chargeKey: step.idempotencyKey, refunds[state] ?? .succeeds)
        }
        let commit: @Sendable (inout Turn<Self>, Int) throws -> Void = { turn, result in
            if state == "commitFailed" { throw Unretryable("the commit fails") }
            turn.state.lines.append("+\(result)")
        }
        let uncommit: @Sendable (inout Turn<Self>, Int) throws -> Void = { turn, result in
            if state == "commitOwed", !isLastDeploy { throw Unretryable("the rollback's commit fails") }
            turn.state.lines.append("-\(result)")
        }
        switch form {
        case .plain, .onFailure:
            try await workflow.reversible("charge", input: 900, timeout: nil, effect, rollback: refund)
        case .commit, .all:
            try await workflow.reversible(
                "charge", input: 900, timeout: nil, effect, commit: commit, rollback: refund,
                rollbackCommit: uncommit)
        case .keptCommit:
            try await workflow.reversible(
                "charge", input: NoInput(), timeout: nil, effect, commit: commit, rollback: refund,
                rollbackCommit: { _, _ in })
        case .remote:
            try await workflow.reversible(
                "charge", on: state == "waiting" ? pack : ship, input: account.name, commit: commit,
                rollback: refund, rollbackCommit: uncommit)
        }
    }

    static func startWorker(for task: RemoteTask<String, Int>, at url: String) throws {
        var worker = try RemoteWorker(nodes: [url], configuration: Bank.configuration)
        worker.handle(task, slots: 2) { job, account in
            try await Account(name: account).charge("item", key: job.idempotencyKey)
            return 7
        }
        Task { [worker] in try await worker.run(handlesSignals: false) }
    }

    static var scenarios: [Scenario] { Form.allCases.flatMap(scenarios(of:)) }

    private static func scenarios(of form: Form) -> [Scenario] {
        func scenario(_ state: String, fill: [Move], check: [Move]) -> Scenario {
            Scenario("step", "\(form)_\(state)", fill: [.create] + fill, check: check)
        }
        let reversesCommit = [.commit, .all, .remote].contains(form)
        let reversesFailure = [.onFailure, .all].contains(form)
        let kept = reversesCommit || form == .keptCommit ? "+7 charged" : "charged"
        let reversed = reversesCommit ? "\(kept) -7" : kept
        let charged = Move.expect("running | +item | \(kept)")
        let refunded = Move.expect("failed | +item -item | \(reversed)")
        var all = [
            scenario("completed", fill: [charged], check: [.go, refunded]),
            scenario("reversed", fill: [charged, .go, refunded], check: [refunded]),
            scenario(
                "refunding", fill: [charged, .go, .expect("rollingBack | +item -item | \(kept)")],
                check: [.expect("failed | +item -item =-item | \(reversed)")]),
            scenario(
                "retrying", fill: [charged, .go, .expect("rollingBack | +item | \(kept) | retries")],
                check: [.command("retry"), refunded]),
            scenario(
                "owed", fill: [charged, .go, .expect("failed | +item | \(kept) | owes charge")],
                check: [.command("recover"), refunded]),
        ]
        if reversesCommit {
            all += [
                scenario(
                    "commitFailed", fill: [.expect("running | +item | caught charged")],
                    check: [.go, .expect("failed | +item -item | caught charged")]),
                scenario(
                    "commitOwed",
                    fill: [charged, .go, .expect("failed | +item -item | \(kept) | owes charge")],
                    check: [.command("recover"), refunded]),
            ]
        }
        if form == .remote {
            return all + [scenario("waiting", fill: [.expect("running |  | ")], check: [.go, refunded])]
        }
        let unknown = reversesFailure ? "+item -item" : "+item"
        return all + [
            scenario(
                "running", fill: [.expect("running | +item | ")],
                check: [.go, .expect("failed | +item =+item -item | \(reversed)")]),
            scenario(
                "interrupted", fill: [.expect("running | +item | ")],
                check: [.cancelWithRollback, .expect("cancelled | +item -item | ")]),
            scenario(
                "failed", fill: [.expect("running | +item | caught charged")],
                check: [.go, .expect("failed | \(unknown) | caught charged")]),
        ]
    }
}

/// Has a step whose outcome is unknown, or a refund that cannot succeed yet.
struct Payment: DurableActor {
    typealias State = Diary
    typealias Queues = Inbox

    func run(_ workflow: inout Workflow<Self>) async throws {
        let name = workflow.key.scenario
        let account = workflow.key.account
        switch name {
        case "running":
            try await workflow.pay("payout", .hangs)
        case "once":
            // The restart of the node interrupts the only attempt.
            try await workflow.step("payout", retry: .never, timeout: nil) { (attempt: StepAttempt) -> Void in
                try await account.charge("payout", key: attempt.idempotencyKey, .hangs)
            }
        case "failed":
            try await workflow.pay("payout", .isRejected)
        default:
            do {
                try await workflow.charge("card", .fails, refund: .isPostponed)
            } catch is StepFailure {
                try await workflow.note("caught")
            }
            if name == "destroying" { try await workflow.turn("destroy") { turn in turn.destroy() } }
        }
    }

    static func scenarios(_ hasEdition: Bool) -> [Scenario] {
        let inFlight: [Move] = [.create, .expect("running | +payout | ")]
        let all = [
            Scenario(
                "payment", "running", fill: inFlight, check: [.expect("completed | +payout =+payout | ")]),
            Scenario("payment", "once", fill: inFlight, check: [.expect("failed | +payout | ")]),
            Scenario(
                "payment", "failed", fill: [.create, .expect("failed |  | ")],
                check: [.command("recover"), .expect("completed | +payout | ")]),
        ]
        let refunded = Move.expect("completed | +card -card | caught")
        guard hasEdition else {
            let waiting: [Move] = [.create, .expect("running | +card |  | retries")]
            return all + [Scenario("payment", "refund", fill: waiting, check: [.command("retry"), refunded])]
        }
        return all + [
            Scenario(
                "payment", "refund", fill: [.create, .expect("completed | +card | caught | owes card")],
                check: [.command("recover"), refunded]),
            Scenario(
                "payment", "destroying", fill: [.create, .expect("running | +card | caught | owes card")],
                check: [.command("recover"), .expect("absent | +card -card")]),
        ]
    }
}
