// swift-format-ignore-file
// The program that wrote the archive of release 0.9.0, with the upgrade steps of later releases applied.
// The archive has these parts:
//   base-data, stopped-data   the directory of a killed node, and of the same node after a normal stop
//   held-data                 a copy that was restored with `--hold`, and has served and stopped; `check` releases it
//   adopted-member            the single node's directory after `apus cluster init`; read it with `apus cluster recover`.
//                             Its keys belong to no other cluster.
//   base-backups/on-demand, base-backups/continuous   backups of the single node
//   base-backups/held         a backup of the held copy; restore it with `--hold`
//   base-backups/shared       a backup of the single node, and a later one of the member, whose timeline differs
//   export                    an export of five kinds from the on-demand backup; client.py compares it with a later release's
import Apus
import ApusAgents
import ApusClient
import ApusHTTP
import ApusNode
import Foundation
import Synchronization

enum Release0_9 {
    static let deploy = 3
    static let secondOperatorToken = "second-baseline-operator-token", centuries = Duration.days(73_000)

    /// Every change is kept, so that a repeated or a missing one shows.
    struct Diary: DurableState { var lines: [String] = [] }
    struct GoQueue: Declarations { let go = Queue<Bool>() }

    // MARK: Step middleware

    /// Gives each step's log lines their prefix.
    struct Labelling: StepMiddleware {
        @TaskLocal static var label = "no middleware"
        static func log(_ text: String) { StepAttempt.current?.logger.info("\(label): \(text)") }
        func handle(_ step: RunningStep, next: NextStepHandler) async throws {
            let label = "\(step.isRollback ? "rollback" : step.name) of \(step.kind) \(step.key.parts[0]) in deploy \(deploy)"
            try await Self.$label.withValue(label) { try await next() }
        }
    }

    // MARK: Reversible steps

    /// Like an encrypted value, it has another encoding each time.
    struct Sealed: Codable, Equatable, Sendable {
        var cents: Int
        init(cents: Int) { self.cents = cents }
        init(from decoder: any Decoder) throws { cents = Int(try String(from: decoder).prefix { $0 != " " }) ?? 0 }
        func encode(to encoder: any Encoder) throws { try "\(cents) \(UUID())".encode(to: encoder) }
    }

    /// Its key selects what happens to the charge and to its refund.
    struct Payment: DurableActor {
        typealias State = Diary
        typealias Queues = GoQueue
        /// The refunds of `declined` and `settled` have happened, so the third deploy rejects a repetition.
        static let rejectedRefunds = deploy == 2 ? ["owed", "retrying", "abandoned", "settled", "late"] : ["owed", "declined", "settled"]
        func run(_ workflow: inout Workflow<Self>) async throws {
            let name = workflow.key.parts[0], line: String
            workflow.logger.info("paying")
            do {
                let payer = try await workflow.reversible(
                    "charge", input: Sealed(cents: 900), retry: .forever, retryIf: { !($0 is Declined) }, timeout: nil
                ) { (_: Sealed, attempt: StepAttempt) -> Int in
                    Labelling.log(attempt.idempotencyKey)
                    if deploy == 2, ["unknown", "interrupted"].contains(name) {
                        if attempt.number == 1 { throw RetryAfter(.zero, "the bank is busy") }
                        try await Task.sleep(for: centuries)
                    }
                    if ["unknown", "declined", "reversing"].contains(name) { throw Declined(step: "charge", deploy: deploy) }
                    if name == "paused" { throw RetryAfter(centuries, "the bank is busy") }
                    return deploy
                } rollback: { (price: Sealed, charge: ReversedStep<Int>) in
                    Labelling.log("\(price.cents) \(charge.result ?? 0) \(charge.idempotencyKey)")
                    if deploy == 2, name == "reversing" { throw RetryAfter(centuries, "the bank is busy") }
                    if Self.rejectedRefunds.contains(name) { throw Unretryable("the bank is closed") }
                }
                line = "paid \(payer)"
            } catch let failure as StepFailure { line = "declined \(failure.cause(as: Declined.self)?.deploy ?? 0)" }
            try await workflow.turn("book") { $0.state.lines.append(line) } rollback: { $0.state.lines.append("reversed \(deploy)") }
            _ = try await workflow.next("go", from: \.go)
        }
    }

    /// Each deploy passes another input, so a rollback needs the one that the job received. The task `pack` is for client.py.
    struct Shipment: DurableActor {
        typealias State = Diary
        typealias Queues = GoQueue
        let ship = RemoteTask<String, Int>("ship"), pack = RemoteTask<String, Int>("pack")
        func run(_ workflow: inout Workflow<Self>) async throws {
            let name = workflow.key.parts[0], line: String
            do {
                let worker = try await workflow.reversible(
                    "ship", on: name == "python" ? pack : ship, input: "\(name)-\(deploy)", retry: .forever, retryIf: { $0 != "Declined" },
                    rollback: { (input: String, step: ReversedStep<Int>) in
                        Labelling.log("\(input) \(step.result ?? 0) \(step.idempotencyKey)")
                        if deploy == 2, name == "reversing" { throw RetryAfter(centuries, "the carrier is away") }
                    })
                line = "shipped \(worker)"
            } catch let failure as StepFailure { line = failure.type }
            try await workflow.turn("book") { $0.state.lines.append(line) } rollback: { $0.state.lines.append("reversed \(deploy)") }
            _ = try await workflow.next("go", from: \.go)
        }
    }

    // MARK: Children in a saga

    struct Trip: DurableActor {
        typealias Queues = GoQueue
        func run(_ workflow: inout Workflow<Self>) async throws {
            let name = workflow.key.parts[0]
            try await workflow.start("leg", \Kinds.leg, name, rollback: true)
            _ = try await workflow.awaitRun("booking", \Kinds.leg, name)
            _ = try await workflow.next("go", from: \.go)
        }
    }

    /// Its key selects what happens to its rollback in the second deploy.
    struct Leg: DurableActor {
        typealias State = Diary
        typealias Queues = GoQueue
        func run(_ workflow: inout Workflow<Self>) async throws -> Int {
            let name = workflow.key.parts[0]
            try await workflow.reversible("seat", input: NoInput()) { _, _ -> Void in } commit: { turn in turn.state.lines.append("booked \(deploy)") } rollback: { _, _ in
                if deploy == 2, name == "waiting" { throw RetryAfter(centuries, "the airline is away") }
                if deploy == 2, name == "owed" { throw Unretryable("the airline is closed") }
            } rollbackCommit: { turn in turn.state.lines.append("released \(deploy)") }
            if name == "running" { _ = try await workflow.next("go", from: \.go) }
            return deploy
        }
        func onCancel(_ turn: inout Turn<Self>, _ cancellation: RunCancellation) { turn.state.lines.append("cancelled \(deploy)") }
    }

    // MARK: Kept iterations, and messages that leave a run without a reply

    /// It retains two iterations, and those that owe a rollback. Its dead letters are in a declared queue without a retention.
    struct Courier: DurableActor {
        typealias State = Diary
        struct Queues: Declarations { let parcels = CompletableQueue<String, Int>(deadLetter: "rejected"), rejected = Queue<String>() }
        let options = ActorOptions(retainedIterations: 2)
        func run(_ workflow: inout Workflow<Self>) async throws {
            try await workflow.consume("parcels", from: \.parcels) { scope, message in
                let parcel = message.body
                if parcel.hasPrefix("x") {
                    try await scope.reversible("stamp", input: NoInput()) { _, _ -> Void in } commit: { turn in turn.state.lines.append("+\(parcel)") } rollback: { _, _ in
                        if deploy == 2 || parcel != "x3" { throw Unretryable("the stamp is stuck") }
                    } rollbackCommit: { turn in turn.state.lines.append("-\(parcel) in \(deploy)") }
                    try await scope.step("route", retry: .never) { () -> Void in throw ActorError("no_route", "no such street") }
                }
                try await scope.turn("deliver", answering: message) { turn in turn.state.lines.append(parcel); return deploy }
            }
        }
    }

    // MARK: The original errors of branches and runs

    /// It always fails. In the second deploy, the rollback of `retrying` is first rejected, and then waits.
    struct Bid: DurableActor {
        static let hasRejected = Mutex(false)
        func run(_ workflow: inout Workflow<Self>) async throws -> Int {
            let name = workflow.key.parts[0]
            try await workflow.reversible("deposit", input: NoInput()) { _, _ -> Void in } rollback: { _, _ in
                guard deploy == 2, name == "retrying" else { return }
                if Self.hasRejected.withLock({ exchange(&$0, with: true) }) { throw RetryAfter(centuries, "the bank is busy") }
                throw Unretryable("the bank is closed")
            }
            return try await workflow.step("offer", retry: .never) { () -> Int in
                if name == "public" { throw ActorError("sold_out", "sold in deploy \(deploy)") }
                throw Declined(step: "offer", deploy: deploy)
            }
        }
    }

    /// Its result has the errors that a replay finds in a failed join and in a failed child.
    struct Auction: DurableActor {
        typealias Queues = GoQueue
        func run(_ workflow: inout Workflow<Self>) async throws -> [Declined?] {
            var causes: [Declined?] = []
            do {
                _ = try await workflow.join(
                    "offers", Branch("first") { try await $0.step("ask", retry: .never) { () -> Int in throw ActorError("absent", "no bidder") } },
                    Branch("second") { try await $0.step("ask", retry: .never) { () -> Int in throw Declined(step: "ask", deploy: deploy) } })
            } catch let failure as BranchesFailed { causes.append(failure.cause(as: Declined.self)) }
            try await workflow.start("bid", \Kinds.bid, "child")
            do { _ = try await workflow.awaitRun("result", \Kinds.bid, "child") } catch let failure as ActorError { causes.append(failure.cause(as: Declined.self)) }
            _ = try await workflow.next("go", from: \.go)
            return causes
        }
    }

    // MARK: Waits in actions

    /// Only an operator may list this kind, because it has `authorize` and no `authorizeSearch`.
    struct Gate: DurableActor {
        typealias State = Diary
        struct Actions: Declarations {
            let open = Action<NoInput, NoOutput> { turn in turn.state.lines.append("open") }
            let deployed = Query<Int> { _ in deploy }
            let pass = AsyncAction<Bool, Bool>(idempotent: true) { context, isPatient in
                if isPatient { try await context.turn { $0.state.lines.append("arrived \(deploy)") } }
                return try await context.wait(within: isPatient ? centuries : .milliseconds(50)) { $0.lines.contains("open") }
            }
        }
        let options = ActorOptions(actionTimeout: centuries)
        func authorize(_ caller: Caller, _ request: AccessRequest) -> Bool { true }
    }

    struct Visitor: DurableActor {
        func run(_ workflow: inout Workflow<Self>) async throws -> Bool { try await workflow.call("pass", \Kinds.gate, "g") { $0.pass(true) } }
    }

    // MARK: Background migrations and secure deletion

    /// The second migration fails for a notebook that has a note twice.
    struct Notebook: DurableActor {
        static let schema: [SQL] = ["CREATE TABLE notes (text TEXT NOT NULL)", "CREATE UNIQUE INDEX once ON notes (text)", "ALTER TABLE notes ADD tag TEXT"]
        struct Actions: Declarations {
            let add = Action<String, NoOutput> { turn, text in try turn.db.execute("INSERT INTO notes (text) VALUES (\(text))") }
            let remove = Action<String, NoOutput> { turn, text in try turn.db.execute("DELETE FROM notes WHERE text = \(text)") }
        }
        let migrations: [SQL] = Array(Self.schema.prefix(deploy))
        let options = ActorOptions(uploadBytesMax: 1_000, updatesDatabaseInBackground: true, secureDelete: true)
    }

    // MARK: Tool errors that only the model receives

    /// It calls the tool that a prompt names. For the prompt `recall`, it answers with all tool results of the conversation.
    struct Parrot: ChatModel {
        func respond(to request: ModelRequest, onDelta: ModelDeltaHandler) async throws -> ModelResponse {
            let last = request.messages.last ?? .user(""), usage = TokenUsage(inputTokens: 10, outputTokens: 3)
            guard last.text == "recall" || !last.toolResults.isEmpty else {
                let call = ToolCall(id: "call-\(request.messages.count)", name: last.text, arguments: #"{"text":"note"}"#)
                return ModelResponse(message: ChatMessage(role: .assistant, parts: [.toolCall(call)]), finishReason: .toolCalls, usage: usage)
            }
            let text = last.text == "recall" ? request.messages.flatMap(\.toolResults).map(\.content).joined(separator: "; ") : "done"
            return ModelResponse(message: ChatMessage(role: .assistant, parts: [.text(text)]), finishReason: .stop, usage: usage)
        }
    }

    struct Clerk: ChatAgent {
        struct Note: Codable, Sendable { var text: String }
        func run(_ workflow: inout Workflow<Self>) async throws {
            try await workflow.chat(model: Parrot(), tools: [
                .step("leak", "Fails") { (_: Note) -> String in throw Unretryable("password \(deploy)") },
                .step("refuse", "Fails") { (_: Note) -> String in throw ToolError("closed \(deploy)") },
            ])
        }
    }

    struct Kinds: Registry {
        let stepMiddleware: [any StepMiddleware] = [Labelling()]
        let payment = Payment(), shipment = Shipment(), trip = Trip(), leg = Leg(), courier = Courier(), bid = Bid(), auction = Auction()
        let gate = Gate(), visitor = Visitor(), notebook = Notebook(), clerk = Clerk()
    }

    /// These names only have to compile.
    static func otherNames(_ node: ApusNode.Configuration, _ step: RunningStep, _ workflow: inout Workflow<Trip>) async throws -> [Any] {
        try await workflow.reversible("void", formerly: "old", input: 1, limit: nil) { (_: Int, _: StepAttempt) in } rollback: { (_: Int, _: ReversedStep<Void>) in }
        let commands: [Steering] = [
            .skipMessage(1, queue: "q"), .pauseSchedule(name: "s"), .resumeSchedule(name: "s"), .runSchedule(name: "s"),
            .completeStep("s", json: nil), .redeliver(queue: "q", message: 1, to: "r", json: .null),
        ]
        return [node.additionalOperatorTokens, node.backupPredecessors, step.attempt.number, commands.map(\.name), try JSONEncoder().encode(ToolError("e"))]
    }

    // MARK: Helpers

    struct Program: ReleasedProgram {
        static let environment: [String: String] = ["APUS_OPERATOR_TOKEN": operatorToken, "APUS_SECOND_OPERATOR_TOKEN": secondOperatorToken, "APUS_JOB_LEASE_SECONDS": "10"]
        static func serve() async throws { try await ApusNode.run(Kinds()) }
        static func check() async throws { try await check(Client(Kinds.self, node: node, configuration: configuration(token: secondOperatorToken))) }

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
        /// Returns the error of a request that must fail.
        static func failure(_ request: () async throws -> Void) async -> any Error {
            do { try await request(); return Unretryable("no error") } catch { return error }
        }
        static func configuration(token: String = operatorToken) -> ClientConfiguration {
            var configuration = ClientConfiguration()
            configuration.accessToken = token
            return configuration
        }
        static func send(_ method: String, _ path: String, _ body: String = "", key: String = UUID().uuidString) async throws -> HTTPAnswer {
            try await HTTP.send(HTTPCall(method, node + path, headers: ["Authorization": "Bearer \(operatorToken)", "Idempotency-Key": key], body: Array(body.utf8)))
        }
        /// Repeats the request while a cluster moves a partition.
        @discardableResult static func ask(_ method: String, _ path: String, _ body: String = "") async throws -> RawJSON {
            let key = UUID().uuidString
            var answer = try await send(method, path, body, key: key)
            for _ in 0..<60 where answer.status == 503 { try await Task.sleep(for: .seconds(1)); answer = try await send(method, path, body, key: key) }
            guard answer.status < 300 else { throw Unretryable("\(method) \(path): \(answer.text)") }
            return RawJSON(bytes: answer.body) ?? .null
        }
        static func get(_ path: String) async throws -> RawJSON { try await ask("GET", "/v2/actors/\(path)") }
        static func owed(_ actor: String) async throws -> [RawJSON] { try await get("\(actor)/owed-rollbacks")["rollbacks"]?.elements ?? [] }
        static func entry(_ actor: String, _ path: String) async throws -> RawJSON? {
            try await get("\(actor)/history")["entries"]?.elements?.first { $0["path"]?.string == path }
        }
        static func log(_ actor: String, _ path: String) async throws -> [String] {
            try await entry(actor, path)?["log"]?.elements?.compactMap { $0["message"]?.string } ?? []
        }
        static func actors(_ query: String) async throws -> String {
            let actors = try await ask("GET", "/actors?\(query)")["actors"]?.elements ?? []
            return actors.map { ([$0["kind"] ?? .null] + ($0["key"]?.elements ?? [])).compactMap(\.string).joined(separator: "/") }.sorted().joined(separator: " ")
        }
        /// Returns the first column of a query's rows, without waking the notebook.
        static func column(_ notebook: String, _ sql: String) async throws -> [String] {
            let rows = try await ask("POST", "/v2/actors/notebook/\(notebook)/export/rows", #"{"sql":"\#(sql)"}"#)["rows"]?.elements ?? []
            return rows.compactMap { $0.elements?.first }.map { $0.string ?? $0.description }
        }
        static func migrated(_ notebook: String, to version: Int) async throws {
            try await until("the schema of \(notebook)", is: ["\(version)"]) { try await column(notebook, "PRAGMA user_version") }
        }
        /// The worker of `fill` never finishes the job of `running`.
        static func startWorker(result: Int) throws {
            var worker = try RemoteWorker(nodes: [node], configuration: configuration())
            worker.handle(Shipment().ship, slots: 1) { _, input in
                if input.hasPrefix("reversing") { throw Declined(step: "ship", deploy: result) }
                if input.hasPrefix("running"), result == 2 { try await Task.sleep(for: centuries) }
                return result
            }
            Task { [worker] in do { try await worker.run(handlesSignals: false) } catch { expect(false, "the worker: \(error)") } }
        }

        static func attempted(_ actor: String, _ path: String) async throws {
            try await until("an attempt of \(actor) at \(path)", is: false) { try await log(actor, path).isEmpty }
        }
        static func owes(_ actor: String, count: Int = 1) async throws { try await until("the rollbacks of \(actor)", is: count) { try await owed(actor).count } }

        static let parcels = "+x1, a, b, c, +x2, d, e, f, +x3, g, h, i"
        /// Completes the oldest owed rollback by hand.
        static func settle(_ parcel: String, at courier: ActorReference<Courier>) async throws {
            let operation = try await owed("courier/c").first?["operation"]?.string ?? ""
            try await courier.steer(.completeStep("\(operation)/#0"), reason: "the stamp of \(parcel) is removed")
        }

        static func check(_ client: Client<Kinds>) async throws {
            _ = try await client.payment("late").snapshot()
            try await checkDeployment(client); try await checkNotebooks(client); try await checkPayments(client); try await checkShipments(client)
            try await checkTrips(client); try await checkCourier(client); try await checkErrors(client)

            same(try await client.gate("g").pass(false), false, "a wait that ends at its time limit")
            try await client.gate("g").open(); try await wait(client.visitor("v"), .completed)
            same(try await client.visitor("v").awaitRun(), true, "a wait in an action")
            // An idempotent action executes its turn again.
            same(try await client.gate("g").snapshot().state.lines.filter { $0 != "arrived 3" }, ["arrived 2", "open"], "the turns of an action")
            try await until("the owed rollbacks at the end", is: "") { try await actors("attention=owedRollback") }
        }

        /// In the archive, the notebook `marks` has the note `held` in a held copy, and `timeline NAME` in a directory that has written backups.
        static func checkDeployment(_ client: Client<Kinds>) async throws {
            let marks = try await column("marks", "SELECT text FROM notes"), status = try await ask("GET", "/status")
            // A recovered cluster is a new deployment, so it writes its backups under a new name.
            let isRecovered: Bool = ProcessInfo.processInfo.environment["BASELINE_RECOVERED"] != nil
            for mark in marks where mark.hasPrefix("timeline ") {
                same("timeline \(status["timeline"]?.string ?? "")" == mark, !isRecovered, "whether the name for backups is kept")
            }
            same(status["hold"] != nil, marks.contains("held"), "the hold")
            guard marks.contains("held") else { return }
            try await Task.sleep(for: .seconds(2))
            same(try await column("org-10,a", "PRAGMA user_version"), ["2"], "a migration during the hold")
            same(try await client.payment("unknown").snapshot().state.lines, [], "a run during the hold")
            has(RawJSON(bytes: try await send("POST", "/v2/actors/gate/g/actions/open").body), "parked", "an action during the hold")
            try await ask("POST", "/hold/release")
        }

        static func checkNotebooks(_ client: Client<Kinds>) async throws {
            for notebook in ["org-1,a", "org-10,a"] { try await migrated(notebook, to: 3) }
            let tenant = try await client.notebook.count(ActorFilter(keyPatterns: [ActorFilter.keyPattern(under: "org-1")]))
            same(tenant, 2, "the notebooks of one tenant")
            same(try await actors("key=org-2/%25"), "", "a deleted tenant")
            has(try await get("notebook/org-1,a/export/contents"), #""type":"blob""#, "the stored values of an actor")

            func secrets() async throws -> [String] {
                let file = Data(base64Encoded: try await get("notebook/org-1,a/export/database?offset=0")["bytes"]?.string ?? "") ?? Data()
                return ["secret-one", "secret-two"].filter { file.range(of: Data($0.utf8)) != nil }
            }
            same(try await secrets(), ["secret-two"], "the secrets in a database's pages")
            try await client.notebook("org-1", "a").remove("secret-two"); same(try await secrets(), [], "the secrets after a deletion")
            same(try await column("org-1,a", "SELECT text FROM notes ORDER BY rowid"), ["first", "last"], "the remaining notes")

            try await until("a failed migration", is: "notebook/org-1/broken") { try await actors("kind=notebook&status=parked") }
            has(try await ask("GET", "/v2/problems/actor?address=notebook/org-1/broken"), "UNIQUE", "the problem of a failed migration")
            same(try await column("org-1,broken", "SELECT text FROM notes"), ["twice", "twice"], "the rows of a failed migration")
            try await ask("POST", "/v2/actors/notebook/org-1,broken/database/query", #"{"sql":"DELETE FROM notes WHERE rowid = 2","write":true}"#)
            try await client.notebook("org-1", "broken").steer(.release); try await migrated("org-1,broken", to: 3)
        }

        /// Waits for the last attempt of a rollback, which must have received the idempotency key of its step.
        static func reversed(_ actor: String, _ step: String, in deploy: Int, with values: String, key: String) async throws {
            let line = "rollback of \(actor.replacing("/", with: " ")) in deploy \(deploy): \(values) \(key)"
            try await until("the rollback of \(actor)", is: line) { try await log(actor, "\(step)/#0").last { $0.hasPrefix("rollback") } }
        }

        static func checkPayments(_ client: Client<Kinds>) async throws {
            var keys: [String: String] = [:]
            for name in ["done", "unknown", "interrupted", "declined", "reversing", "owed", "retrying", "abandoned", "settled", "late"] {
                let line = try await log("payment/\(name)", "charge").first ?? "", prefix = "charge of payment \(name) in deploy 2: "
                expect(line.hasPrefix(prefix), "the first attempt of \(name): \(line)"); keys[name] = String(line.dropFirst(prefix.count))
            }
            for name in ["owed", "abandoned", "late", "interrupted"] {
                let rollback = try await owed("payment/\(name)").first
                same(rollback?["idempotencyKey"]?.string, keys[name], "the idempotency key of \(name)"); has(rollback?["input"], "900 ", "the input of \(name)")
                same(rollback?["result"]?.integer, name == "interrupted" ? nil : 2, "the result of \(name)")
            }
            has(try await get("payment/owed")["problems"], "owedRollback", "the problems of an actor")
            for (index, name) in ["abandoned", "settled", "paused"].enumerated() { has(try await get("payment/\(name)"), "ticket \(index + 1)", "a reason") }

            try await client.payment("abandoned").steer(.recover, options: .preview); try await owes("payment/abandoned")
            for name in ["abandoned", "late", "interrupted"] { try await client.payment(name).steer(.recover, repeating: ["*"]) }
            // The next attempt of `retrying` may already have run.
            for name in ["retrying", "reversing"] { try await client.payment(name).steer(.retryNow) }
            try await client.payment("done").steer(.cancel(rollback: true))
            try await client.payment("owed").steer(.retryNow)
            try await reversed("payment/owed", "charge", in: 3, with: "900 2", key: keys["owed"] ?? "")
            try await client.payment("owed").steer(.completeStep("charge/#0"), reason: "refunded by hand")
            try await wait(client.payment("paused"), .paused); try await client.payment("paused").steer(.resume)
            for name in ["unknown", "reversing", "declined", "paused"] { try await client.payment(name).send(true, to: \.go) }

            let ends: [(name: String, lines: String, status: RunStatus, refund: Int)] = [
                ("done", "paid 2, reversed 3", .cancelled, 3), ("owed", "paid 2, reversed 2", .cancelled, 3), ("retrying", "paid 2, reversed 2", .cancelled, 3),
                ("abandoned", "paid 2, reversed 2", .cancelled, 3), ("late", "paid 2, reversed 2", .cancelled, 3), ("settled", "paid 2, reversed 2", .cancelled, 2),
                ("interrupted", "", .cancelled, 3), ("unknown", "declined 3", .completed, 3), ("reversing", "declined 2", .completed, 3),
                ("declined", "declined 2", .completed, 2),
            ]
            for (name, lines, status, refund) in ends {
                try await reversed("payment/\(name)", "charge", in: refund, with: lines.hasPrefix("paid") ? "900 2" : "900 0", key: keys[name] ?? "")
                try await wait(client.payment(name), status); try await wait(client.payment(name), lines: lines)
            }
            try await wait(client.payment("paused"), .completed); try await wait(client.payment("paused"), lines: "paid 7")
        }

        static func checkShipments(_ client: Client<Kinds>) async throws {
            for name in ["done", "running"] { try await client.shipment(name).steer(.cancel(rollback: true)); try await wait(client.shipment(name), .cancelled) }
            try await client.shipment("reversing").steer(.retryNow); try await wait(client.shipment("reversing"), lines: "Declined")
            try startWorker(result: 3)
            try await wait(client.shipment("waiting"), lines: "shipped 3"); try await wait(client.shipment("done"), lines: "shipped 2, reversed 3")
            for (name, result) in [("done", 2), ("running", 0), ("reversing", 0)] {
                let line = try await log("shipment/\(name)", "ship/#0").last ?? ""
                expect(line.hasPrefix("rollback of shipment \(name) in deploy 3: \(name)-2 \(result) "), "the rollback of a remote step: \(line)")
            }
        }

        static func checkTrips(_ client: Client<Kinds>) async throws {
            try await wait(client.trip("waiting"), .rollingBack); try await owes("trip/owed"); try await owes("leg/owed")
            try await client.leg("waiting").steer(.retryNow); try await client.trip("owed").steer(.recover, repeating: ["*"])
            for name in ["open", "running", "stranger"] { try await client.trip(name).steer(.cancel(rollback: true)) }
            let ends = [
                "open": "booked 2, released 3, cancelled 3", "running": "booked 2, released 3, cancelled 3", "waiting": "booked 2, released 3, cancelled 3",
                "owed": "booked 2, cancelled 2, released 3", "reversed": "booked 2, released 2, cancelled 2", "stranger": "booked 2",
            ]
            for (name, lines) in ends {
                try await wait(client.trip(name), .cancelled); try await owes("trip/\(name)", count: 0)
                try await wait(client.leg(name), name == "stranger" ? .completed : .cancelled); try await wait(client.leg(name), lines: lines)
            }
            // The parent restarts the child that it has rolled back.
            try await client.trip("reversed").steer(.restart(), options: .redeliverMessages, repeating: ["*"]); try await wait(client.leg("reversed"), lines: "booked 2, released 2, cancelled 2, booked 3")
        }

        static func checkCourier(_ client: Client<Kinds>) async throws {
            let courier = client.courier("c"), letters = try await get("courier/c/queues/rejected")["messages"]?.elements ?? []
            same(letters.map { $0["body"]?.string }, ["x1", "x2", "x3"], "the dead letters")
            same(try await owed("courier/c").map { $0["canRetry"]?.boolean }, [true, true], "the rollbacks of old iterations")
            try await settle("x2", at: courier); try await wait(courier, lines: parcels + ", -x1 in 2, -x2 in 3"); try await owes("courier/c")
            try await wait(courier, .waiting); try await courier.steer(.recover, repeating: ["*"]); try await owes("courier/c", count: 0)
            try await courier.steer(.redeliver(queue: "rejected", message: UInt64(letters.last?["id"]?.integer ?? 0), body: "j"), repeating: ["*"])
            try await wait(courier, lines: parcels + ", -x1 in 2, -x2 in 3, -x3 in 3, j")
            same(try await courier.request("k", to: \.parcels), 3, "a reply")
            same(await failure { _ = try await courier.request("x3", to: \.parcels) }.cause(as: ActorError.self)?.code, "no_route", "a step's error at its sender")
        }

        static func checkErrors(_ client: Client<Kinds>) async throws {
            let offer = Declined(step: "offer", deploy: 2)
            try await client.auction("a").send(true, to: \.go); try await wait(client.auction("a"), .completed)
            same(try await client.auction("a").awaitRun(), [Declined(step: "ask", deploy: 2), offer], "the errors of a join and a child")
            for name in ["child", "retrying"] { same(await failure { try await client.bid(name).awaitRun() }.cause(as: Declined.self), offer, "the error of \(name)") }
            try await wait(client.bid("retrying"), .rollingBack); try await client.bid("retrying").steer(.retryNow); try await wait(client.bid("retrying"), .failed)
            same(await failure { try await client.bid("retrying").awaitRun() }.cause(as: Declined.self), offer, "the error after a retried rollback")

            let token = try await ask("POST", "/access", #"{"name":"app","may":["call","follow"]}"#)["token"]?.string ?? ""
            let app = try Client(Kinds.self, node: node, configuration: configuration(token: token))
            same(await failure { try await app.bid("public").awaitRun() }.cause(as: ActorError.self)?.message, "sold in deploy 2", "a public error")
            let withheld = await failure { try await app.bid("child").awaitRun() }
            same(RunFailure(withheld)?.type, "StepFailure", "the type of a withheld error"); same(withheld.cause(as: Declined.self), nil, "a withheld error")

            let uses = try await client.clerk("c").transcript(nil).flatMap(\.toolUses)
            same(uses.map(\.output), ["The tool failed.", "closed 2"], "the tool errors that users see")
            _ = try await client.clerk("c").prompt(Prompt("recall"))
            try await until("the tool errors that the model receives", is: true) {
                let text = try await client.clerk("c").transcript(nil).last?.answer.text ?? ""
                return text.contains("password 2") && text.contains("closed 2")
            }
        }
    }
}

// A stored error has the name of its type, so this type stays outside the namespace.
struct Declined: Error, Codable, Equatable { var step: String, deploy: Int }
