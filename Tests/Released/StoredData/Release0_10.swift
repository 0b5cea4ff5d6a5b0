// swift-format-ignore-file
// The program that wrote the archive of release 0.10.0, with the upgrade steps of later releases applied.
// The archive has these parts:
//   base-data, stopped-data   the directory of a killed node, and of the same node after a normal stop
//   restored-data             a restore of the on-demand backup, from which no node has started
//   base-backups/on-demand, base-backups/continuous   backups of the single node
//   adopted-member            the single node's directory after `apus cluster init`; serve it with `--mesh HOST:PORT`. Its keys belong
//                             to no other cluster. Its `backup-lineage` proves that it wrote base-backups/on-demand.
//   restore-plan, share-1, share-2   the plan of a restore of the on-demand backup in two shares, and both staged shares. Serve each
//                             with `--mesh HOST:PORT`, and run `deploy/cluster-init --nodes 2 --replication-factor 2 --voters 1 URL1 URL2`.
//   upgraded-node, upgraded-backups  the `stopped-data` and the on-demand backup of c232a75f, after this release has made one more
//                             backup there. Serve it with the program of c232a75f. Its `backup-lineage` proves that it wrote both.
import Apus
import ApusAgents
import ApusClient
import ApusHTTP
import ApusNode
import Foundation

enum Release0_10 {
    static let deploy = 3
    static let centuries = Duration.days(73_000)

    /// Every change is kept, so that a repeated or a missing one shows.
    struct Diary: DurableState { var lines: [String] = [] }
    struct GoQueue: Declarations { let go = Queue<Bool>() }

    // MARK: The edition of a run, and unused branches

    /// The branch `slow` books and then loses. A run whose key ends with `later` begins its race only in `check`.
    struct Booking: DurableActor {
        typealias State = Diary
        typealias Queues = GoQueue
        func run(_ workflow: inout Workflow<Self>) async throws {
            let name = workflow.key.parts[0], start = try await workflow.read("start") { $0.lines.count }
            if name.hasSuffix("later") { _ = try await workflow.next("begin", from: \.go) }
            let slow = Branch<Self, Int>("slow") { branch in
                try await branch.book("slow", isStuck: name == "compensating")
                try await branch.sleep("linger", for: centuries)
                return 1
            }
            let fast = Branch<Self, Int>("fast") { branch in
                try await branch.wait("booked") { $0.lines.count > start }
                try await branch.book("fast")
                return 2
            }
            try await workflow.note("won by \(try await workflow.race("offers", slow, fast)) in")
            _ = try await workflow.next("go", from: \.go)
        }
    }

    // MARK: Deferred rollbacks

    /// Its charge fails, and its refund succeeds only in the third deploy. Only the refund of `timed` is due within the next century.
    struct Payment: DurableActor {
        typealias State = Diary
        typealias Queues = GoQueue
        func run(_ workflow: inout Workflow<Self>) async throws -> Int {
            let name = workflow.key.parts[0]
            do {
                try await workflow.reversible("charge", input: 900, retry: .never) { (_: Int, attempt: StepAttempt) in
                    attempt.logger.info("\(attempt.idempotencyKey)")
                    throw Unretryable("the card is declined")
                } rollback: { (cents: Int, charge: ReversedStep<Void>) in
                    if deploy < 3 { throw RetryAfter(name == "timed" ? .seconds(11) : centuries, "the bank is busy") }
                    StepAttempt.current?.logger.info("refunded \(cents) \(charge.idempotencyKey)")
                }
            } catch is StepFailure { try await workflow.note("fallback") }
            if ["running", "cancelled"].contains(name) { _ = try await workflow.next("go", from: \.go) }
            return deploy
        }
    }

    // MARK: Closed children and closed runs

    /// Its key selects how it starts its child. The child of `restarted` has another key after each restart.
    struct Trip: DurableActor {
        typealias State = Diary
        typealias Queues = GoQueue
        func run(_ workflow: inout Workflow<Self>) async throws {
            let name = workflow.key.parts[0]
            let child = try await workflow.turn("name") { turn -> String in
                turn.state.lines.append("began \(deploy)")
                return name == "restarted" ? "restarted-\(turn.state.lines.count)" : name
            }
            let endsWithParent = ["restarted", "ended"].contains(name)
            try await workflow.start("leg", \Kinds.leg, child, endOfParent: endsWithParent ? .cancels : .isIgnored, rollback: !endsWithParent)
            if !endsWithParent {
                do { try await workflow.awaitRun("booking", \Kinds.leg, child) } catch is ActorError { try await workflow.note("fallback") }
            }
            _ = try await workflow.next("go", from: \.go)
        }
    }

    struct Leg: DurableActor {
        typealias State = Diary
        typealias Queues = GoQueue
        func run(_ workflow: inout Workflow<Self>) async throws {
            let name = workflow.key.parts[0]
            try await workflow.book("seat", isStuck: name == "restarted-1")
            if name == "failed" { try await workflow.step("confirm", retry: .never) { () -> Void in throw Unretryable("sold out") } }
            if name.hasPrefix("restarted") || name == "ended" { _ = try await workflow.next("go", from: \.go) }
        }
    }

    /// It fails before the third deploy, unless its key is `python`, which always fails.
    struct Bid: DurableActor {
        func run(_ workflow: inout Workflow<Self>) async throws -> Int {
            let name = workflow.key.parts[0]
            return try await workflow.step("offer", retry: .never) { () -> Int in
                if deploy < 3 || name == "python" { throw Unretryable("sold out") }
                return deploy
            }
        }
    }

    // MARK: Pruned rollbacks

    /// It retains two iterations. Its state has the idempotency key of each step, and `-NUMBER` for each rollback.
    struct Batch: DurableActor {
        typealias State = Diary
        typealias Queues = GoQueue
        let options = ActorOptions(retainedIterations: 2)
        static func pay(_ number: Int, in workflow: inout Workflow<Self>) async throws {
            try await workflow.reversible("pay", input: NoInput()) { (_, attempt: StepAttempt) -> String in attempt.idempotencyKey } commit: { turn, key in
                turn.state.lines.append(key)
            } rollback: { _, _ in } rollbackCommit: { turn, _ in turn.state.lines.append("-\(number)") }
        }
        func run(_ workflow: inout Workflow<Self>) async throws {
            if workflow.key.parts[0].hasSuffix("paged") {
                try await workflow.forEach("payees", startingAt: 0) { page, cursor in
                    ItemPage([try await page.step("list") { cursor }], next: cursor < 2 ? cursor + 1 : nil)
                } each: { branch, number in try await Self.pay(number, in: &branch) }
            } else {
                try await workflow.loop("payees", state: 0, rollback: true) { (iteration: inout Workflow<Self>, number: inout Int) -> LoopStep<NoOutput> in
                    try await Self.pay(number, in: &iteration)
                    number += 1
                    return number < 6 ? .again : .done
                }
            }
            _ = try await workflow.next("go", from: \.go)
        }
    }

    // MARK: Generated values

    /// Like an encrypted value, it has another encoding each time.
    struct Sealed: Codable, Equatable, Sendable {
        var cents: Int
        init(cents: Int) { self.cents = cents }
        init(from decoder: any Decoder) throws { cents = Int(try String(from: decoder).prefix { $0 != " " }) ?? 0 }
        func encode(to encoder: any Encoder) throws { try "\(cents) \(UUID())".encode(to: encoder) }
    }

    /// Its state has the values of the second deploy, and its result those of the last replay. The third deploy omits a call for the key
    /// `omitted`, which only the recorded count can repair, and adds one for `moved`, which only the recorded count can reveal.
    struct Draw: DurableActor {
        typealias State = Diary
        typealias Queues = GoQueue
        func run(_ workflow: inout Workflow<Self>) async throws -> [String] {
            let name = workflow.key.parts[0]
            if deploy < 3 || name != "omitted" { _ = workflow.uuid() }
            try await workflow.step("first") { () -> Void in }
            if deploy == 3, name == "moved" { _ = workflow.uuid() }
            var values = [workflow.uuid(), "\(workflow.random(in: 1...1_000_000))", "\(workflow.random())"]
            try await workflow.step("second") { () -> Void in }
            _ = try await workflow.next("message", from: \.go)
            values.append(try await workflow.attempt("inner") { scope -> String in
                try await scope.step("third") { () -> Void in }
                return scope.uuid()
            }.get())
            values.append(workflow.uuid())
            try await workflow.turn("keep") { [values] turn in turn.state.lines = values }
            // A replay that gives a branch another item or value stalls at the step's input.
            try await workflow.forEach("payees", over: [Sealed(cents: 1), Sealed(cents: 2)]) { (branch: inout Workflow<Self>, price: Sealed) -> Void in
                let reference = "\(price.cents) \(branch.uuid())"
                try await branch.step("pay", input: reference) { (_: String) -> Void in }
                _ = try await branch.next("go", from: \.go)
            }
            return values
        }
    }

    // MARK: Recorded waits, and interrupted calls

    /// When `pass` is interrupted, the condition of `empty` is no longer true, and that of `taken` has become true.
    struct Gate: DurableActor {
        typealias State = Diary
        struct Actions: Declarations {
            let write = Action<String, NoOutput> { turn, line in turn.state.lines.append(line) }
            let plan = Action<NoInput, NoOutput> { turn in turn.schedule(after: .zero, named: "pass") { $0.pass() } }
            let pass = AsyncAction<NoInput, String> { context in
                guard try await context.wait(within: .milliseconds(50), until: { _ in true }) else { return "refused" }
                let wasEmpty = try await context.wait("empty", within: .milliseconds(50)) { $0.lines.isEmpty }
                let wasTaken = try await context.wait("taken", within: .milliseconds(50)) { $0.lines.count > 1 }
                try await context.turn { turn in turn.state.lines.append("arrived \(deploy) \(turn.scheduledAt != nil)") }
                let hasSeat = try await context.wait(within: .milliseconds(50)) { $0.lines.count == 1 } commit: { $0.state.lines.append("seated \(deploy)") }
                _ = try await context.wait(within: centuries) { $0.lines.contains("open") }
                return try await context.turn { turn -> String in
                    turn.state.lines.append("passed \(deploy) \(wasEmpty) \(wasTaken) \(hasSeat)")
                    return "passed \(deploy)"
                }
            }
        }
        let options = ActorOptions(actionTimeout: centuries)
    }

    struct Visitor: DurableActor {
        func run(_ workflow: inout Workflow<Self>) async throws -> String { try await workflow.call("pass", \Kinds.gate, "called") { $0.pass() } }
    }

    /// `fill` stores the number of partitions here.
    struct Marks: DurableActor {
        typealias State = Diary
        struct Actions: Declarations {
            let write = Action<String, NoOutput> { turn, line in turn.state.lines.append(line) }
            let deployed = Query<Int> { _ in deploy }
        }
    }

    struct Kinds: Registry {
        let booking = Booking(), payment = Payment(), batch = Batch(), marks = Marks()
        let trip = Trip(), leg = Leg(), bid = Bid(), draw = Draw(), gate = Gate(), visitor = Visitor()
    }

    /// These names only have to compile.
    static func otherNames(_ context: ActionContext<Gate>) async throws -> Bool {
        let isMet = try await context.wait("named", within: .zero, until: { $0.lines.isEmpty }, commit: { turn in turn.state.lines = [] })
        return isMet
    }

    // MARK: Helpers

    struct Program: ReleasedProgram {
        static let environment: [String: String] = ["APUS_OPERATOR_TOKEN": operatorToken]
        static func serve() async throws { try await ApusNode.run(Kinds()) }
        static func check() async throws { try await check(Client(Kinds.self, node: node, configuration: Bank.configuration)) }

        static func same<Value: Equatable>(_ found: Value, _ wanted: Value, _ what: String) { expect(found == wanted, "\(what): \(found), not \(wanted)") }
        static func until<Value: Equatable>(_ what: String, is wanted: Value, _ read: () async throws -> Value) async throws {
            let end = ContinuousClock.now + .seconds(75)
            while ContinuousClock.now < end {
                do { if try await read() == wanted { return } } catch {}
                try await Task.sleep(for: .milliseconds(100))
            }
            print("WRONG \(what): \(try await read()), not \(wanted)"); exit(1)
        }
        static func wait<Kind>(_ actor: ActorReference<Kind>, _ status: RunStatus) async throws {
            try await until("\(actor.address)", is: status) { try await actor.snapshot().run?.runStatus }
        }
        static func wait<Kind>(_ actor: ActorReference<Kind>, lines: String) async throws where Kind.State == Diary {
            try await until("\(actor.address)", is: lines) { try await actor.snapshot().state.lines.joined(separator: ", ") }
        }
        static func waitForMessage<Kind>(_ actor: ActorReference<Kind>) async throws {
            try await until("the wait of \(actor.address)", is: ["go"]) { try await actor.snapshot().run?.activity?.queues }
        }
        static func send(_ method: String, _ path: String, _ body: String = "") async throws -> HTTPAnswer {
            let headers = ["Authorization": "Bearer \(operatorToken)", "Idempotency-Key": UUID().uuidString]
            let call = HTTPCall(method, node + path, headers: headers, body: Array(body.utf8))
            var answer = try await HTTP.send(call)
            // A cluster may be moving the partition.
            for _ in 0..<60 where answer.status == 503 { try await Task.sleep(for: .seconds(1)); answer = try await HTTP.send(call) }
            return answer
        }
        @discardableResult static func ask(_ method: String, _ path: String, _ body: String = "") async throws -> RawJSON {
            let answer = try await send(method, path, body)
            guard answer.status < 300 else { throw Unretryable("\(method) \(path): \(answer.text)") }
            return RawJSON(bytes: answer.body) ?? .null
        }
        static func get(_ path: String) async throws -> RawJSON { try await ask("GET", "/v2/actors/\(path)") }
        static func owed(_ actor: String) async throws -> [RawJSON] { try await get("\(actor)/owed-rollbacks")["rollbacks"]?.elements ?? [] }
        static func owes(_ actor: String, count: Int = 1) async throws { try await until("the rollbacks of \(actor)", is: count) { try await owed(actor).count } }
        static func closer(_ actor: String) async throws -> String? { try await get(actor)["run"]?["closedBy"]?.string }
        static func entry(_ actor: String, _ path: String) async throws -> RawJSON? {
            try await get("\(actor)/history")["entries"]?.elements?.first { $0["path"]?.string == path }
        }
        static func log(_ actor: String, _ path: String) async throws -> [String] {
            try await entry(actor, path)?["log"]?.elements?.compactMap { $0["message"]?.string } ?? []
        }
        static func attempted(_ actor: String, _ path: String) async throws {
            try await until("an attempt of \(actor) at \(path)", is: false) { try await entry(actor, path)?["failures"]?.elements?.isEmpty }
        }
        static func actors(_ query: String) async throws -> String {
            let actors = try await ask("GET", "/actors?\(query)")["actors"]?.elements ?? []
            return actors.map { ([$0["kind"] ?? .null] + ($0["key"]?.elements ?? [])).compactMap(\.string).joined(separator: "/") }.sorted().joined(separator: " ")
        }
        static func partitions() async throws -> String { "\(try await ask("GET", "/status")["partitions"]?.integer ?? 0) partitions" }

        static func check(_ client: Client<Kinds>) async throws {
            _ = try await client.payment("late").snapshot()
            same(try await client.marks("m").snapshot().state.lines, [try await partitions()], "the number of partitions")
            try await checkClosedRuns(client); try await checkBookings(client); try await checkPayments(client)
            try await checkBatches(client); try await checkDraws(client); try await checkGates(client)
            try await until("the owed rollbacks at the end", is: "") { try await actors("attention=owedRollback") }
        }

        static func checkBookings(_ client: Client<Kinds>) async throws {
            try await client.booking("restarted-later").steer(.restart(), options: .redeliverMessages, repeating: ["*"])
            for name in ["old-later", "new-later", "restarted-later"] { try await client.booking(name).send(true, to: \.go) }
            for name in ["old-later", "new-later", "restarted-later"] { try await wait(client.booking(name), lines: "+slow 3, +fast 3, -slow 3, won by 2 in 3") }

            same(try await entry("booking/new", "offers/slow/slow/#0")?["rollbackState"]?.string, "rolledBack", "the state of an unused branch")
            same(try await entry("booking/old", "offers/slow/slow/#0")?["rollbackState"]?.string, "kept", "the same without an edition")
            for name in ["old", "new"] { try await client.booking(name).steer(.cancel(rollback: true)); try await wait(client.booking(name), .cancelled) }
            try await wait(client.booking("old"), lines: "+slow 1, +fast 1, won by 2 in 1, -fast 3, -slow 3")
            try await wait(client.booking("new"), lines: "+slow 2, +fast 2, -slow 2, won by 2 in 2, -fast 3")
            try await wait(client.booking("compensating"), lines: "+slow 2, +fast 2"); try await client.booking("compensating").steer(.retryNow)
            try await wait(client.booking("compensating"), lines: "+slow 2, +fast 2, -slow 3, won by 2 in 3")
        }

        static func checkPayments(_ client: Client<Kinds>) async throws {
            for name in ["running", "cancelled", "ended", "late"] {
                let rollback = try await owed("payment/\(name)").first, key = try await log("payment/\(name)", "charge").first
                expect(key != nil && rollback?["idempotencyKey"]?.string == key, "the deferred rollback of \(name): \(rollback ?? .null)")
            }
            // The release has not deferred this rollback, because the run had no edition.
            try await owes("payment/old", count: 0); try await wait(client.payment("old"), lines: ""); try await client.payment("old").steer(.retryNow)
            for name in ["running", "ended", "late"] { try await client.payment(name).steer(.recover, repeating: ["*"]) }
            try await client.payment("cancelled").steer(.cancel(rollback: true))
            // The rollback of `timed` needs no command.
            for name in ["old", "running", "cancelled", "ended", "late", "timed"] {
                let key = try await log("payment/\(name)", "charge").first ?? ""
                try await until("the refund of \(name)", is: ["refunded 900 \(key)"]) { try await log("payment/\(name)", "charge/#0").filter { $0.hasPrefix("refunded") } }
                try await owes("payment/\(name)", count: 0); try await wait(client.payment(name), lines: name == "old" ? "fallback 3" : "fallback 2")
            }
            try await client.payment("running").send(true, to: \.go); try await wait(client.payment("cancelled"), .cancelled)
            for (name, result) in [("old", 3), ("running", 3), ("ended", 2), ("late", 2), ("timed", 2)] {
                try await wait(client.payment(name), .completed); same(try await client.payment(name).awaitRun(), result, "the result of \(name)")
            }
        }

        static func checkClosedRuns(_ client: Client<Kinds>) async throws {
            let closers = ["bid/open": nil, "bid/closed": "operator", "bid/late": "operator", "leg/reversed": "parent", "leg/failed": "parent", "leg/ended": "parent"]
            for (actor, wanted) in closers { same(try await closer(actor), wanted, "the closer of \(actor)") }
            same(try await client.bid("closed").snapshot().run?.steering?.isEmpty, false, "the command that closed a run")
            try await until("the failed runs", is: "bid/closed bid/late bid/open leg/failed") { try await actors("status=failed") }
            try await until("the failed runs that are not closed", is: "bid/open") { try await actors("status=failed&failing=true") }
            try await ask("POST", "/actors?command=recover&status=failed", "{}"); try await wait(client.bid("open"), .completed)
            try await until("the runs that a bulk command skips", is: "bid/closed bid/late leg/failed") { try await actors("status=failed") }
            try await client.bid("closed").steer(.recover, repeating: ["*"]); try await wait(client.bid("closed"), .completed)

            for name in ["reversed", "ended"] {
                do { try await client.leg(name).steer(.restart(), options: .redeliverMessages, repeating: ["*"]); expect(false, "the closed child \(name) was restarted") } catch {
                    expect("\(error)".contains("trip/\(name)"), "the restart of the closed child \(name): \(error)")
                }
                try await wait(client.leg(name), lines: "+seat 2, -seat 2")
            }
            same(try await entry("trip/reversed", "leg/#0")?["rollbackState"]?.string, "rolledBack", "the report of a child")
            try await client.trip("reversed").steer(.restart(), options: .redeliverMessages, repeating: ["*"]); try await wait(client.leg("reversed"), lines: "+seat 2, -seat 2, +seat 3")
            // The parent has received this failure, but has not rolled the child back.
            try await client.leg("failed").steer(.restart(), options: .redeliverMessages, repeating: ["*"]); try await wait(client.leg("failed"), lines: "+seat 2, -seat 2, +seat 3, -seat 3")

            // The restarted parent starts its next child only after the rollback of the first.
            try await client.trip("restarted").send(true, to: \.go); try await Task.sleep(for: .seconds(1))
            same(try await send("GET", "/v2/actors/leg/restarted-2").status, 404, "a child that must wait for its predecessor")
            try await client.leg("restarted-1").steer(.retryNow); try await wait(client.leg("restarted-1"), lines: "+seat 2, -seat 3")
            try await wait(client.trip("restarted"), .completed); try await wait(client.leg("restarted-2"), .cancelled)
            same(try await closer("leg/restarted-1"), "parent", "the closer of a child that was still rolling back")
        }

        static func checkBatches(_ client: Client<Kinds>) async throws {
            for name in ["running", "paged", "old", "old-paged"] { try await client.batch(name).steer(.cancel(rollback: true)) }
            for name in ["running", "owed", "paged", "old", "old-paged"] {
                try await wait(client.batch(name), .cancelled)
                // The release has not listed the finished slices of a run without an edition.
                if name == "old-paged" { try await owes("batch/\(name)", count: 0); continue }
                try await owes("batch/\(name)")
                let lines = try await client.batch(name).snapshot().state.lines, keys = lines.filter { !$0.hasPrefix("-") }
                let rollback = try await owed("batch/\(name)")[0], listed = rollback["input"]?.description ?? ""
                same(keys.count, name == "paged" ? 3 : 6, "the payments of \(name)")
                same(rollback["operation"]?.string, "payees/(pruned)", "the owed rollback of \(name)")
                for (number, key) in keys.enumerated() {
                    expect(listed.contains(key) != lines.contains("-\(number)"), "payment \(number) of \(name) is either reversed or owed: \(lines), \(listed)")
                }
                try await client.batch(name).steer(.resolveRollback(nil), reason: "refunded by hand")
            }
        }

        static func checkDraws(_ client: Client<Kinds>) async throws {
            for name in ["same", "omitted", "moved"] {
                let draw = client.draw(name), values = try await draw.snapshot().state.lines
                same(Set(values).count, 5, "the stored values of \(name)")
                for _ in 0..<2 { try await draw.send(true, to: \.go) }
                // This release stalls `moved`. A later one may instead keep its values.
                let ends: [RunStatus?] = name == "moved" ? [.completed, .stalled] : [.completed]
                try await until("the end of draw \(name)", is: true) { ends.contains(try await draw.snapshot().run?.runStatus) }
                if try await draw.snapshot().run?.runStatus == .completed { same(try await draw.awaitRun(), values, "the values of \(name)") }
            }
        }

        static func checkGates(_ client: Client<Kinds>) async throws {
            for name in ["called", "planned"] {
                try await client.gate(name).write("open")
                try await wait(client.gate(name), lines: "arrived 2 \(name == "planned"), seated 2, open")
            }
            // An action that has committed a turn does not start again.
            try await until("the interrupted call is in doubt", is: "InDoubt") { try await client.visitor("v").snapshot().run?.error?.type ?? "" }
            try await ask("POST", "/actors/visitor/v/complete-step", #"{"step":"pass","result":"by hand"}"#)
            try await wait(client.visitor("v"), .completed); same(try await client.visitor("v").awaitRun(), "by hand", "the result of an interrupted call")
            try await ask("POST", "/actors/gate/planned/unschedule", #"{"schedule":"pass"}"#)
        }
    }
}

extension Workflow where Definition.State == Release0_10.Diary {
    /// Writes `+NAME DEPLOY`, and its rollback `-NAME DEPLOY`. If `isStuck`, the rollback succeeds only in the third deploy.
    mutating func book(_ name: String, isStuck: Bool = false) async throws {
        try await reversible(name, input: NoInput()) { _, _ -> Void in } commit: { turn in turn.state.lines.append("+\(name) \(Release0_10.deploy)") } rollback: { _, _ in
            if isStuck, Release0_10.deploy < 3 { throw RetryAfter(centuries, "the service is away") }
        } rollbackCommit: { turn in turn.state.lines.append("-\(name) \(Release0_10.deploy)") }
    }
    mutating func note(_ line: String) async throws { try await turn("note \(line)") { $0.state.lines.append("\(line) \(Release0_10.deploy)") } }
}
