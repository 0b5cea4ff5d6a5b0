// swift-format-ignore-file
// The program that wrote the archive of release 0.8.0, with the upgrade steps of later releases applied.
// The archive has a killed node's directory (`base-data`), a stopped node's (`stopped-data`), and backups in `base-backups`.
import Apus
import ApusAgents
import ApusClient
import ApusHTTP
import ApusNode
import Foundation
import Synchronization

enum Release0_8 {
    static let deploy = 2
    static let centuries = Duration.days(73_000)

    /// Every change is kept, so that a repeated or a missing one shows.
    struct Diary: DurableState { var lines: [String] = [] }

    // MARK: Owed rollbacks

    /// In the first deploy, the wallets `rejected` and `recovering` accept no refund.
    struct Wallet: DurableActor {
        struct State: DurableState { var changes: [Int] = [] }
        struct Queues: Declarations { let changes = Queue<Int>() }
        struct Actions: Declarations {
            let change = Action<Int, NoOutput> { turn, cents in
                if deploy == 1, cents < 0, ["rejected", "recovering"].contains(turn.key.parts[0]) { throw ActorError("frozen", "the wallet is frozen") }
                turn.state.changes.append(cents)
            }
        }
        func run(_ workflow: inout Workflow<Self>) async throws {
            try await workflow.consume("changes", from: \.changes) { scope, change in try await scope.turn("apply") { $0.state.changes.append(change.body) } }
        }
    }

    /// Its key selects what fails. The second deploy doubles the fee and the tip, which a version guards because they have rollbacks.
    struct Order: DurableActor {
        struct Receipt: Codable, Sendable { var deploy: Int, key: String }
        typealias State = Diary
        struct Queues: Declarations { let items = Queue<String>(), confirmations = Queue<Bool>() }
        /// The refund of `uncommitted` and `resolved` has happened, so the second deploy rejects a repetition.
        static let rejectedRefunds = deploy == 1 ? ["owed", "resolved", "abandoned", "restarting", "retrying", "late"] : ["uncommitted", "resolved"]
        let options: ActorOptions
        func run(_ workflow: inout Workflow<Self>) async throws -> String {
            let name = workflow.key.parts[0]
            let items = try await workflow.forEach("basket", over: [1]) { branch, _ in try await branch.next("item", from: \.items).body }
            let rate = try await workflow.version("rate", latest: deploy)
            try await workflow.call("fee", \Kinds.wallet, name) { $0.change(rate) } rollback: { turn, _ in
                let cents = try ReversedOperation.current.input(as: Int.self)
                turn.call(\Kinds.wallet, name) { $0.change(-cents) }
            }
            try await workflow.send("tip", 10 * rate, to: \.changes, of: \Kinds.wallet, name) { turn in
                turn.send(try -ReversedOperation.current.input(as: Int.self), to: \.changes, of: \Kinds.wallet, name)
            }
            try await workflow.reversible("charge", input: 900) { (_: Int, attempt: StepAttempt) -> Receipt in
                Receipt(deploy: deploy, key: attempt.idempotencyKey)
            } commit: { turn, receipt in
                turn.state.lines.append("charge \(receipt.deploy)")
            } rollback: { _, step in
                StepAttempt.current?.logger.warning("refunding in deploy \(deploy)")
                let charge = try ReversedOperation.current
                guard try charge.input() == 900, charge.idempotencyKey == step.result?.key, charge.path == "charge" else { throw Unretryable("no such charge") }
                if Self.rejectedRefunds.contains(name) { throw Unretryable("the bank is closed") }
            } rollbackCommit: { turn, receipt in
                if deploy == 1, name == "uncommitted" { throw Unretryable("a bug") }
                turn.state.lines.append("refund \(receipt.deploy)")
            }
            _ = try await workflow.next("confirmation", from: \.confirmations)
            return items[0]
        }
    }

    // MARK: Settled steps, step logs and accepted inputs

    /// Its step never succeeds, so only an operator can end it.
    struct Parcel: DurableActor {
        typealias State = Diary
        struct Queues: Declarations { let go = Queue<Bool>() }
        func run(_ workflow: inout Workflow<Self>) async throws -> String {
            var outcome: String
            do {
                outcome = try await workflow.step("label", retry: .forever) { (attempt: StepAttempt) -> String in
                    for line in 1...30 { attempt.logger.info("Straße \(line)") }
                    throw RetryAfter(attempt.number == 1 ? .zero : centuries, "the printer is jammed")
                } commit: { turn, label in turn.state.lines.append(label) }
            } catch let failure as StepFailure { outcome = failure.type }
            _ = try await workflow.next("go", from: \.go)
            return outcome
        }
    }

    /// Its step's input is 700 from its creation until `raise`, and 999 in every later replay and process.
    struct Quote: DurableActor {
        static let cents = Mutex<[[String]: Int]>([:])
        struct Actions: Declarations { let raise = Action<NoInput, NoOutput> { turn in Quote.cents.withLock { $0[turn.key.parts] = nil } } }
        func onCreate(_ turn: inout Turn<Self>, input: NoInput?) { Self.cents.withLock { $0[turn.key.parts] = 700 } }
        func run(_ workflow: inout Workflow<Self>) async throws -> Int {
            let cents = Self.cents.withLock { $0 }[workflow.key.parts] ?? 999
            return try await workflow.step("offer", input: cents, retry: .forever) { (cents: Int) -> Int in
                if deploy == 1 { throw RetryAfter(centuries, "the customer is away") }
                return cents
            }
        }
    }

    // MARK: Dead letters, skipped messages and a full queue

    /// The words of an address select what fails. Its dead letters are in a declared queue without a retention.
    struct Courier: DurableActor {
        typealias State = Diary
        struct Queues: Declarations { let addresses = Queue<String>(capacity: 2, attempts: 2, deadLetter: "rejected"), rejected = Queue<String>() }
        func run(_ workflow: inout Workflow<Self>) async throws {
            try await workflow.consume("addresses", from: \.addresses) { scope, message in
                let address = message.body
                try await scope.reversible("stamp", input: NoInput()) { _, _ -> Void in } commit: { turn in turn.state.lines.append("+\(address)") } rollback: { _, _ in
                    if deploy == 1, address.contains("owing") { throw Unretryable("the stamp is stuck") }
                } rollbackCommit: { turn in turn.state.lines.append("-\(address)") }
                try await scope.step("ship", retry: .upTo(3)) { () -> Void in
                    if address.contains("far") { throw RetryAfter(centuries, "the road is closed") }
                    if address.contains("wrong") { throw RetryAfter(.zero, "no such street") }
                }
            }
        }
    }

    // MARK: Paused and failed schedules

    /// In the first deploy, every firing of `bill` fails.
    struct Office: DurableActor {
        typealias State = Diary
        struct Actions: Declarations {
            let tick = Action<NoInput, NoOutput> { turn in if deploy == 2, !turn.state.lines.contains("tick") { turn.state.lines.append("tick") } }
            let bill = Action<String, NoOutput> { turn, text in
                if deploy == 1 { throw ActorError("closed", "the ledger is closed") }
                turn.state.lines.append(text)
            }
        }
        func onCreate(_ turn: inout Turn<Self>, input: NoInput?) {
            turn.schedule(after: .zero, named: "once") { $0.bill("reminder") }
            turn.schedule(every: centuries, named: "billing") { $0.bill("invoice") }
        }
        func onWake(_ turn: inout Turn<Self>) { turn.schedule(every: .seconds(1)) { $0.tick() } }
    }

    // MARK: Remote steps that share their commits, and values from clients

    /// The task has no bound, so a crash can lose the last records of its queue.
    struct Export: DurableActor {
        struct State: DurableState { var pages: [Int] = [] }
        struct Queues: Declarations { let go = Queue<Bool>() }
        static let names = ["a", "b", "c", "d", "e", "f"], pages = Array(1...12)
        let render = RemoteTask<Int, Int>("render")
        func run(_ workflow: inout Workflow<Self>) async throws {
            for page in Self.pages {
                try await workflow.reversible(
                    "page-\(page)", on: render, input: page, commit: { $0.state.pages.append($1) }, rollback: { _, _ in },
                    rollbackCommit: { $0.state.pages.append(-$1) })
            }
            _ = try await workflow.next("go", from: \.go)
        }
    }

    /// Its decoder falls back to zero if the amount is not a number.
    struct Price: Codable, Sendable {
        var amount: Decimal, at: Date?
        init(from decoder: any Decoder) throws {
            let values = try decoder.container(keyedBy: CodingKeys.self)
            amount = (try? values.decode(Decimal.self, forKey: .amount)) ?? 0
            at = try values.decodeIfPresent(Date.self, forKey: .at)
        }
    }

    /// The task `audit` is for client.py.
    struct Till: DurableActor {
        enum Stage: String, Codable, Sendable, CaseIterable { case open, audited, closed }
        typealias Input = Price
        struct State: DurableState { var stage = Stage.open }
        struct Queues: Declarations { let audits = Queue<Bool>() }
        struct Actions: Declarations { let book = Action<Price, Price> { _, price in price } }
        let audit = RemoteTask<Price, Price>("audit"), options = ActorOptions(creation: .explicit)
        func run(_ workflow: inout Workflow<Self>) async throws -> Price {
            let isAudited = try await workflow.next("close", from: \.audits, commit: { $0.state.stage = $1 ? .audited : .closed }).body
            return isAudited ? try await workflow.step("audit", on: audit, input: workflow.requiredInput) : try workflow.requiredInput
        }
    }

    struct Kinds: Registry {
        let order = Order(options: ActorOptions(failedRollbacks: .owe)), strictOrder = Order(options: ActorOptions(failedRollbacks: .retry))
        let wallet = Wallet(), parcel = Parcel(), quote = Quote(), courier = Courier(), office = Office(), export = Export(), till = Till()
    }

    // MARK: The output of `apus types --swift --open-enums` for one kind

    public nonisolated struct Actors: Apus.Registry {
        public let till: Actors.TillActor = .init()
        public init() {}

        public enum TillStage: RawRepresentable, Codable, Hashable, Sendable {
            case open
            case audited
            case closed
            case unrecognized(String)
            public init(rawValue: String) {
                switch rawValue {
                    case "open": self = .open
                    case "audited": self = .audited
                    case "closed": self = .closed
                    default: self = .unrecognized(rawValue)
                }
            }
            public var rawValue: String {
                switch self {
                    case .open: "open"
                    case .audited: "audited"
                    case .closed: "closed"
                    case .unrecognized(let value): value
                }
            }
        }

        public struct TillState: Codable, Hashable, Sendable {
            public var stage: Actors.TillStage
            public init(stage: Actors.TillStage) {
                self.stage = stage
            }
        }

        public struct Price: Codable, Hashable, Sendable {
            public var amount: Decimal
            public var at: Date?
            public init(amount: Decimal, at: Date? = nil) {
                self.amount = amount
                self.at = at
            }
        }

        public struct TillActor: Apus.DurableActor {
            // The kind "till"
            public typealias State = RemoteState<Actors.TillState>
            public typealias Input = Actors.Price
            public struct Actions: Apus.Declarations {
                public let book: Action<Actors.Price, Actors.Price> = .remote(name: "book")
                public init() {}
            }
            public struct Queues: Apus.Declarations {
                public let audits: Apus.QueueOf<Bool, NoOutput> = .init(name: "audits")
                public init() {}
            }
            public enum Tasks {
                public static let audit: Apus.RemoteTask<Actors.Price, Actors.Price> = .init("audit")
            }
            public func run(_ workflow: inout Apus.Workflow<Self>) async throws -> Actors.Price {
                throw RemoteOnlyError()
            }
        }
    }

    /// These names only have to compile.
    @MainActor func otherNames(_ client: Client<Kinds>, _ node: ApusNode.Configuration, _ run: ActorSnapshot<Diary>.Run) async -> [Any?] {
        let stream = LiveStream<Int>()
        await stream.follow(DurableStream<Int>("progress"), of: client.order("a"), untilEnd: false)
        return [
            stream.isCurrent, LivePresence<Order>().isCurrent, LiveRun<Order>().isCurrent, client.order("a") == client.order("b"), node.mcpScopes,
            run.activity?.path, run.activity?.queues, run.activity?.target, Steering(.recover, options: .acceptInputs, reason: "", by: "").options,
        ]
    }

    // MARK: Helpers

    struct Program: ReleasedProgram {
        static let environment: [String: String] = ["APUS_OPERATOR_TOKEN": operatorToken, "APUS_JOB_LEASE_SECONDS": "10"]
        static func serve() async throws { try await ApusNode.run(Kinds()) }
        static func check() async throws { try await check(Client(Kinds.self, node: node, configuration: configuration())) }

        static func same<Value: Equatable>(_ found: Value, _ wanted: Value, _ what: String) { expect(found == wanted, "\(what): \(found), not \(wanted)") }
        static func has(_ found: RawJSON?, _ text: String, _ what: String) { expect(found?.description.contains(text) == true, "\(what): \(found ?? .null)") }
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
        static func expectOwed(_ what: String, _ command: () async throws -> Void) async throws {
            do { try await command(); expect(false, "\(what) repeats work whose rollback is owed") } catch ActorError.Code.rollbackOwed {}
        }
        static func configuration(token: String = operatorToken) -> ClientConfiguration {
            var configuration = ClientConfiguration()
            configuration.accessToken = token
            return configuration
        }
        /// Repeats the request while a cluster moves a partition.
        @discardableResult static func ask(_ method: String, _ path: String, _ body: String = "", key: String = UUID().uuidString) async throws -> RawJSON {
            let call = HTTPCall(method, node + path, headers: ["Authorization": "Bearer \(operatorToken)", "Idempotency-Key": key], body: Array(body.utf8))
            var answer = try await HTTP.send(call)
            for _ in 0..<60 where answer.status == 503 { try await Task.sleep(for: .seconds(1)); answer = try await HTTP.send(call) }
            guard answer.status < 300 else { throw Unretryable("\(method) \(path): \(answer.text)") }
            return RawJSON(bytes: answer.body) ?? .null
        }
        static func get(_ path: String) async throws -> RawJSON { try await ask("GET", "/v2/actors/\(path)") }
        static func command(_ path: String, _ body: String) async throws { same(try await ask("POST", "/v2/actors/\(path)", body)["changed"]?.boolean, true, path) }
        static func owed(_ actor: String) async throws -> [RawJSON] { try await get("\(actor)/owed-rollbacks")["rollbacks"]?.elements ?? [] }
        static func deadLetters(_ name: String) async throws -> [RawJSON] { try await get("courier/\(name)/queues/rejected")["messages"]?.elements ?? [] }
        static func correct(_ name: String) async throws {
            let id = try await deadLetters(name).first?["id"] ?? .null
            try await command("courier/\(name)/redeliver", #"{"queue":"rejected","message":\#(id),"body":"right","repeat":["*"]}"#)
        }
        static func entry(_ actor: String, _ path: String) async throws -> RawJSON? {
            try await get("\(actor)/history")["entries"]?.elements?.first { $0["path"]?.string == path }
        }
        static func schedule(_ name: String) async throws -> RawJSON? { try await get("office/o")["schedules"]?.elements?.first { $0["name"]?.string == name } }
        static func actors(needing reason: String) async throws -> String {
            let actors = try await ask("GET", "/actors?attention=\(reason)")["actors"]?.elements ?? []
            return actors.compactMap { $0["key"]?.elements?.first?.string }.sorted().joined(separator: " ")
        }
        static func problems(_ reason: String) async throws -> Int {
            try await ask("GET", "/v2/problems")["totals"]?.elements?.first { $0["reason"]?.string == reason }?["count"]?.integer ?? 0
        }
        /// The result for a page is `offset` plus its number.
        static func startWorker(offset: Int, beforePage: @escaping @Sendable (Int) -> Void = { _ in }) throws {
            var worker = try RemoteWorker(nodes: [node], configuration: configuration())
            worker.handle(Export().render, slots: 3) { _, page in beforePage(page); return offset + page }
            Task { [worker] in do { try await worker.run(handlesSignals: false) } catch { expect(false, "the worker: \(error)") } }
        }

        static func place(_ order: ActorReference<Order>) async throws { try await order.send("lamp", to: \.items); try await wait(order, lines: "charge 1") }
        static func cancel(_ order: ActorReference<Order>) async throws {
            try await order.steer(.cancel(rollback: true), reason: "ticket 1"); try await wait(order, .cancelled)
        }

        static func check(_ client: Client<Kinds>) async throws {
            _ = try await client.order("late").snapshot()
            try startWorker(offset: 200)
            // This rollback is owed until its next attempt, which may already have run.
            try await client.strictOrder("retrying").steer(.retryNow)
            let attention = [
                "owedRollback": "abandoned late owed owing recovering rejected restarting uncommitted", "failedSchedule": "o", "fullQueue": "full",
                "deadLetters": "dead owing skipped",
            ]
            for (reason, names) in attention {
                try await until(reason, is: names) { try await actors(needing: reason) }
                try await until("the problem \(reason)", is: names.split(separator: " ").count) { try await problems(reason) }
            }
            let commanded = ["order/owed", "order/resolved", "parcel/completed", "parcel/failed", "courier/skipped", "office/o"]
            for (index, actor) in commanded.enumerated() { has(try await get(actor), "ticket \(index + 1)", "the reason for a command") }
            try await checkOrders(client); try await checkSteps(client); try await checkCouriers(client)
            try await checkSchedules(client); try await checkValues(client); try await checkExports(client)
            for reason in ["owedRollback", "failedSchedule", "fullQueue"] { try await until("\(reason) at the end", is: "") { try await actors(needing: reason) } }
        }

        static func checkOrders(_ client: Client<Kinds>) async throws {
            func wallet(_ name: String, _ wanted: [Int]) async throws {
                try await until("wallet \(name)", is: wanted) { try await client.wallet(name).snapshot().state.changes.sorted() }
            }
            for (name, error) in [("owed", "the bank is closed"), ("abandoned", "the bank is closed"), ("uncommitted", "RollbackCommitFailed")] {
                let rollback = try await owed("order/\(name)").first
                same(rollback?["operation"]?.string, "charge", "the operation of \(name)"); same(rollback?["input"]?.integer, 900, "the input of \(name)")
                same(rollback?["idempotencyKey"]?.string ?? "", rollback?["result"]?["key"]?.string, "the idempotency key of \(name)")
                has(rollback?["error"], error, "the error of \(name)")
            }
            has(try await owed("order/rejected").first?["error"], "the wallet is frozen", "a rejected call of a rollback")
            has(try await entry("order/owed", "charge/#0")?["log"], "refunding in deploy 1", "the log of a rollback")
            try await expectOwed("a restart") { try await client.order("owed").steer(.restart(), options: .redeliverMessages, repeating: ["*"]) }
            // The restart has discarded this rollback's history.
            let id = try await owed("order/abandoned").first?["id"]?.integer ?? 0
            try await client.order("abandoned").steer(.resolveRollback(UInt64(id)), reason: "refunded by hand")

            for name in ["owed", "late", "uncommitted", "rejected", "restarting"] { try await client.order(name).steer(.recover, repeating: ["*"]) }
            try await client.wallet("recovering").steer(.release)
            for name in ["owed", "late", "uncommitted", "rejected", "recovering", "retrying", "resolved"] {
                let order = name == "retrying" ? client.strictOrder(name) : client.order(name)
                try await wait(order, lines: name == "resolved" ? "charge 1" : "charge 1, refund 1")
                try await wallet(name, [-10, -1, 1, 10]); try await wait(order, .cancelled)
            }

            // These restarts reverse the recorded amounts, and deliver the message of a finished branch again.
            try await client.order("open").steer(.restart(), options: .preview); try await client.order("open").steer(.restart(), options: [.rollback, .redeliverMessages], repeating: ["*"])
            for name in ["open", "restarting"] {
                let order = client.order(name)
                try await wait(order, lines: "charge 1, refund 1, charge 2"); try await wallet(name, [-10, -1, 1, 2, 10, 20])
                try await order.send(true, to: \.confirmations); try await wait(order, .completed)
                same(try await order.awaitRun(), "lamp", "the item of \(name)")
            }
        }

        static func checkSteps(_ client: Client<Kinds>) async throws {
            let step = try await entry("parcel/stuck", "label"), log = step?["log"]?.elements ?? []
            let lines = log.map { "\($0["attempt"]?.integer ?? 0) \($0["level"]?.string ?? "") \($0["message"]?.string ?? "")" }
            same(lines.suffix(50), (10..<60).map { "\($0 / 30 + 1) info Straße \($0 % 30 + 1)" }, "the log of a step")
            same(log.count + (step?["omittedLogLines"]?.integer ?? 0), 60, "the kept and omitted lines")
            same(try await client.parcel("stuck").snapshot().run?.activity?.type, "retry", "the activity of a run")
            try await command("parcel/stuck/complete-step", #"{"result":"later"}"#)
            for (name, outcome) in [("completed", "by hand"), ("failed", "FailedByOperator"), ("stuck", "later")] {
                let parcel = client.parcel(name)
                try await parcel.send(true, to: \.go); try await wait(parcel, .completed); try await wait(parcel, lines: name == "failed" ? "" : outcome)
                same(try await parcel.awaitRun(), outcome, "parcel \(name)")
            }

            try await wait(client.quote("accepted"), .retrying)
            try await client.quote("stalled").steer(.recover, options: .acceptInputs); try await wait(client.quote("stalled"), .retrying)
            same(try await client.quote.steer(.retryNow, options: [], where: ActorFilter(statuses: ["retrying"])).changed, 2, "the retried quotes")
            for name in ["accepted", "stalled"] {
                try await wait(client.quote(name), .completed); same(try await client.quote(name).awaitRun(), 700, "the input of quote \(name)")
            }
        }

        static func checkCouriers(_ client: Client<Kinds>) async throws {
            let letter = try await deadLetters("dead").first, failure = letter?["failure"]
            has(letter?["sender"], "shop", "a dead letter's sender"); has(failure?["error"], "no such street", "its error"); has(failure?["step"], "ship", "its step")
            same([failure?["attempts"]?.integer, failure?["deliveries"]?.integer], [4, 2], "its attempts and deliveries")
            has(try await deadLetters("skipped").first?["failure"]?["decision"], "ticket 5", "the decision to skip a message")
            try await correct("dead"); try await correct("skipped"); try await client.courier("corrected").steer(.resume)
            for name in ["dead", "corrected"] { try await wait(client.courier(name), lines: "+wrong, -wrong, +wrong, -wrong, +right") }
            has(try await get("courier/corrected/history"), #""sender":"shop""#, "a sender in the history")
            try await wait(client.courier("skipped"), lines: "+far, -far, +next, +right")

            let owing = client.courier("owing")
            try await expectOwed("a redelivery") { try await owing.steer(.redeliver(queue: "rejected"), repeating: ["*"]) }
            try await owing.steer(.recover, repeating: ["*"]); try await until("the rollbacks of a skipped message", is: 0) { try await owed("courier/owing").count }
            try await correct("owing"); try await wait(owing, lines: "+far owing, +next, -far owing, +right")
            try await command("courier/full/skip-message", "{}"); try await wait(client.courier("full"), lines: "+far, -far, +next, +last")
        }

        static func checkSchedules(_ client: Client<Kinds>) async throws {
            has(try await schedule("billing")?["last"], "the ledger is closed", "the last firing of a schedule")
            has(try await get("office/o")["failedSchedules"], "the ledger is closed", "a failed one-time schedule")
            try await command("office/o/run-schedule", #"{"schedule":"once"}"#); try await wait(client.office("o"), lines: "reminder")
            try await command("office/o/run-schedule", #"{"schedule":"billing"}"#); try await wait(client.office("o"), lines: "reminder, invoice")
            same(try await schedule("tick")?["paused"]?["reason"]?.string, "ticket 6", "a pause after onWake")
            try await command("office/o/resume-schedule", #"{"schedule":"tick"}"#); try await wait(client.office("o"), lines: "reminder, invoice, tick")
        }

        static func checkValues(_ client: Client<Kinds>) async throws {
            // A stored key must match this spelling. If the key has expired, the call runs again with the same result.
            has(try await ask("POST", "/v2/actors/till/t/actions/book", #"{"amount":1.99e1}"#, key: "payment-1"), "19.9", "a retry")
            let till = try Client(Actors.self, node: node, configuration: configuration()).till("t"), live = await LiveState<Actors.TillActor>()
            let view = Task { await live.follow(till) }
            try await until("a live state", is: .open) { await live.isCurrent ? live.state?.stage : nil }
            try await till.send(false, to: \.audits); try await until("a live change", is: .closed) { await live.state?.stage }
            view.cancel(); try await wait(till, .completed)
            same(try await till.awaitRun().amount.description, "19.99", "an input with a number as text")
        }

        static func checkExports(_ client: Client<Kinds>) async throws {
            var earlier: [Int] = []
            for name in Export.names {
                try await until("export \(name)", is: Export.pages) { try await client.export(name).snapshot().state.pages.map { $0 % 100 } }
                earlier.append(try await client.export(name).snapshot().state.pages.count { $0 < 200 })
            }
            same(earlier.max(), 7, "the pages that the first worker has rendered")
            let export = client.export("a"), pages = try await export.snapshot().state.pages
            try await export.steer(.cancel(rollback: true)); try await wait(export, .cancelled)
            same(try await export.snapshot().state.pages, pages + pages.reversed().map { -$0 }, "the reversed commits of remote steps")
        }
    }
}
