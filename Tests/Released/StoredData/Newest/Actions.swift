import Apus

/// Has an asynchronous action that only the last deploy can finish.
struct Teller: DurableActor {
    typealias State = Diary
    let options = ActorOptions(actionTimeout: centuries)

    struct Actions: Declarations {
        let write = Action<String, NoOutput> { turn, line in
            if !turn.state.lines.contains(line) { turn.state.lines.append(line) }
        }
        let fire = Action<String, NoOutput> { turn, work in
            turn.schedule(after: .zero, named: "transfer") { $0.transfer(work) }
        }
        let post = Action<String, NoOutput> { turn, work in
            turn.call(\Kinds.teller, turn.key) { $0.transfer(work) }
        }
        /// Its input selects the work before the payment.
        let transfer = AsyncAction<String, NoOutput> { context, work in
            switch work {
            case "unchanged":
                break
            case "calling":
                try await context.call(\Kinds.teller, context.key) { $0.write("called") }
            case "waiting":
                _ = try await context.wait(within: centuries) { $0.lines.contains("signed") }
                try await context.turn { turn in turn.state.lines.append("debited") }
            default:
                try await context.turn("debit") { turn in turn.state.lines.append("debited") }
            }
            let behavior: Behavior = work == "failing" ? .isRejected : .hangs
            try await context.key.account.charge("payout", key: context.idempotencyKey, behavior)
            try await context.turn("book") { turn in turn.state.lines.append("booked") }
        }
    }

    static var scenarios: [Scenario] {
        let diaries = ["changed": ["debited"], "unchanged": [], "calling": ["called"]]
        let interrupted = diaries.flatMap { work, diary -> [Scenario] in
            let stored = Move.expect("completed | +payout | \(diary.joined())", kind: "teller")
            let lines = (diary + ["booked"]).joined(separator: " ")
            guard work != "changed" else { return interruptedScenarios(stored: stored) }
            let mayBeInterrupted = isRolling && work == "calling"
            let booked = Move.expect("completed | +payout =+payout | \(lines)", kind: "teller")
            let finished = mayBeInterrupted ? unrepeated(diary) : booked
            return [
                Scenario(
                    "caller", work, fill: [.create, stored],
                    check: mayBeInterrupted
                        ? [finished] : [.expect("completed | +payout =+payout | "), finished]),
                Scenario(
                    "teller", "fired-\(work)", fill: [.action("fire", work), stored], check: [finished]),
                Scenario(
                    "teller", "posted-\(work)", fill: [.action("post", work), stored], check: [finished]),
            ]
        }
        let requested = Move.expect("completed | +payout | debited")
        let repeated = Move.expect("completed | +payout | debited debited booked", kind: "teller")
        return interrupted + [
            Scenario(
                "caller", "waiting",
                fill: [
                    .create, .action("write", "signed", kind: "teller"),
                    .expect("completed | +payout | signed debited", kind: "teller"),
                ],
                check: settlement + [.expect("completed | +payout | signed debited", kind: "teller")]),
            // The check does not retry this request, because its key expires.
            Scenario(
                "teller", "requested", fill: [.custom(requestWithoutWaiting), requested], check: [requested]),
            Scenario(
                "caller", "failing", fill: [.create, .expect("failed |  | ")],
                check: [
                    .command("recover", #"{"repeat":["transfer"]}"#), .expect("completed | +payout | "),
                    repeated,
                ]),
            Scenario(
                "teller", "fired-failing",
                fill: [.action("fire", "failing"), .expect("completed |  | debited | failed schedule")],
                check: [
                    .command("run-schedule", #"{"schedule":"transfer","repeatChanges":true}"#), repeated,
                ]),
            Scenario(
                "teller", "posted-failing",
                fill: [.action("post", "failing"), .expect("completed |  | debited | 1 undelivered")],
                check: [.command("resend-undelivered", #"{"repeatChanges":true}"#), repeated]),
        ]
    }

    /// An action that has committed a turn does not start again, and its caller reports that.
    private static func interruptedScenarios(stored: Move) -> [Scenario] {
        [
            Scenario("caller", "changed", fill: [.create, stored], check: settlement + [stored]),
            Scenario(
                "teller", "fired-changed", fill: [.action("fire", "changed"), stored],
                check: [.expect("completed | +payout | debited | failed schedule")]),
            Scenario(
                "teller", "posted-changed", fill: [.action("post", "changed"), stored],
                check: [.expect("completed | +payout | debited | 1 undelivered")]),
        ]
    }

    /// Settles an interrupted call. In a rolling upgrade, a node of 0.11 can have failed the call instead.
    private static var settlement: [Move] {
        guard !isRolling else { return [] }
        return [
            .custom(awaitDoubt), .command("complete-step", #"{"step":"transfer"}"#),
            .expect("completed | +payout | "),
        ]
    }

    /// An action that a newer node has started again and then handed over is interrupted. Others finish.
    private static func unrepeated(_ diary: [String]) -> Move {
        .custom { driver, key in
            let lines = try await driver.lines(of: "teller/\(key)")
            guard [diary, diary + ["booked"]].contains(lines) else {
                throw Mismatch(description: "found \(lines)")
            }
        }
    }

    @Sendable private static func awaitDoubt(_ driver: Driver, _ key: String) async throws {
        try await driver.wait(for: "InDoubt") {
            try await driver.request("GET", "caller/\(key)")["run"]?["error"]?["type"]?.string ?? ""
        }
    }

    @Sendable private static func requestWithoutWaiting(_ driver: Driver, _ key: String) {
        Task { try? await driver.request("POST", "teller/\(key)/actions/transfer", #""changed""#) }
    }
}

/// Calls the action of the teller with its key.
struct Customer: DurableActor {
    func run(_ workflow: inout Workflow<Self>) async throws {
        let work = workflow.key.scenario
        try await workflow.call("transfer", \Kinds.teller, workflow.key) { $0.transfer(work) }
    }
}
