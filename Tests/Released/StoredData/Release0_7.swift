// swift-format-ignore-file
// The program that wrote the archive of release 0.7.0, with the upgrade steps of later releases applied.
// The archive has a killed node's directory (`base-data`), a stopped node's (`stopped-data`), and two backups in `base-backups`.
import Apus
import ApusAgents
import ApusClient
import ApusHTTP
import ApusNode
import Foundation
import Synchronization

enum Release0_7 {
    static let isFirstDeploy = false
    static let centuries = 200 * 365 * 86_400

    /// The requests that outside services have received since this process started.
    enum Services {
        static let requests = Mutex<[String]>([])
        /// Returns how often this request has arrived.
        @discardableResult static func receive(_ request: String) -> Int {
            requests.withLock { $0.append(request); return $0.count { $0 == request } }
        }
        static func neverRespond() async throws { try await Task.sleep(for: .seconds(86_400)) }
    }

    struct Values: Codable, Sendable, Equatable {
        var price: Decimal, at: Date, content: Data, tags: Set<String>, counts: [String: Int]
        static let sample = Values(
            price: Decimal(string: "1.234567890123456789")!, at: Date(timeIntervalSinceReferenceDate: 820_454_399.5),
            content: Data([0xFB, 0xFF, 0, 1]), tags: ["a", "b", "c", "d", "e"], counts: ["x": 1, "y": 2, "z": 3])
        /// The sample with numbers as text, and with URL-safe base64.
        static let text = #"""
            {"price":"1.234567890123456789","at":"2026-12-31T23:59:59.5Z","content":"-_8AAQ==","tags":["a","b","c","d","e"],"counts":{"x":"1","y":2,"z":"3"}}
            """#
    }
    struct Invoice: Codable, Sendable { var title: String, cents: Int, lines: [Int], note: String? }

    struct Desk: DurableActor {
        struct State: DurableState { var filledAt: Date? }
        struct Actions: Declarations {
            let begin = Action<Date, NoOutput> { turn, date in turn.state.filledAt = date }
            let requests = Action<String, [String]> { _, word in Services.requests.withLock { $0.filter { $0.contains(word) } } }
            let values = Action<Values, Values> { _, values in values }
            let invoice = Action<Invoice, Invoice> { _, invoice in invoice }
        }
    }

    // MARK: Consumers and dead letters

    /// Every change is kept, so that a repeated or a missing one shows.
    struct Stock: DurableActor {
        struct State: DurableState { var changes: [Int] = [] }
        struct Queues: Declarations { let changes = CompletableQueue<Int, Int>() }
        struct Actions: Declarations { let change = Action<Int, Int> { turn, count in turn.state.changes.append(count); return count } }
        func run(_ workflow: inout Workflow<Self>) async throws {
            try await workflow.consume("changes", from: \.changes) { scope, change in
                try await scope.turn("apply", answering: change) { $0.state.changes.append(change.body); return change.body }
            }
        }
    }

    /// In the first deploy, the courier rejects order 2, and never responds to 3 and 4. Afterward it rejects only order 4.
    struct Checkout: DurableActor {
        struct State: DurableState { var sold: [Int] = [] }
        struct Queues: Declarations { let orders = Queue<Int>(attempts: 2, deadLetter: "rejected"), rejected = Queue<Int>() }
        func run(_ workflow: inout Workflow<Self>) async throws {
            let name = workflow.key.parts[0]
            try await workflow.consume("orders", from: \.orders) { scope, order in
                try await scope.turn("sell") { $0.state.sold.append(order.body) } rollback: { turn in turn.state.sold.removeLast() }
                try await scope.call("take", \Kinds.stock, name) { $0.change(order.body) } rollback: { turn, count in
                    turn.call(\Kinds.stock, name) { $0.change(-count) }
                }
                try await scope.step("ship", input: order.body, timeout: nil) { (number: Int) -> Void in
                    Services.receive("ship \(name) \(number)")
                    if number == (isFirstDeploy ? 2 : 4) { throw Unretryable("no such street") }
                    if isFirstDeploy, number > 2 { try await Services.neverRespond() }
                }
            }
        }
    }

    /// Its dead letters are in the default queue. In the first deploy, a batch with 0 fails, and a batch with 9 never ends.
    struct Meter: DurableActor {
        struct State: DurableState { var read: [Int] = [] }
        struct Queues: Declarations { let readings = Queue<Int>(attempts: 2) }
        struct Actions: Declarations { let report = Action<[Int], NoOutput> { turn, values in for value in values { turn.send(value, to: \.readings) } } }
        func run(_ workflow: inout Workflow<Self>) async throws {
            try await workflow.consume("readings", from: \.readings, upTo: 3) { scope, batch in
                let values = batch.map(\.body)
                try await scope.turn("keep") { $0.state.read += values } rollback: { turn in turn.state.read.removeLast(values.count) }
                try await scope.step("export", input: values, timeout: nil) { (values: [Int]) -> Void in
                    Services.receive("export \(values)")
                    if isFirstDeploy, values.contains(0) { throw Unretryable("an empty reading") }
                    if isFirstDeploy, values.contains(9) { try await Services.neverRespond() }
                }
            }
        }
    }

    // MARK: Sagas

    /// In the first deploy, the hotel refuses to cancel `unreversed` and `reversing`, and never responds to a second request.
    struct Trip: DurableActor {
        struct Input: Codable, Sendable { var seconds: Int }
        struct State: DurableState { var bookings = 0, paid = 0, cancellations = 0 }
        struct Queues: Declarations { let payments = Queue<Int>(), confirmations = Queue<Bool>() }
        let options = ActorOptions(creation: .explicit)
        func onCancel(_ turn: inout Turn<Self>, _ cancellation: RunCancellation) { turn.state.cancellations += 1 }
        func run(_ workflow: inout Workflow<Self>) async throws -> String {
            let name = workflow.key.parts[0]
            return try await workflow.withDeadline("booking", in: .seconds(try workflow.requiredInput.seconds)) { (saga) -> String in
                try await saga.call("seat", \Kinds.stock, name) { $0.change(1) } rollback: { turn, count in
                    turn.call(\Kinds.stock, name) { $0.change(-count) }
                }
                try await saga.send("meal", 2, to: \.changes, of: \Kinds.stock, name) { turn in turn.send(-2, to: \.changes, of: \Kinds.stock, name) }
                _ = try await saga.request("bags", 3, to: \.changes, of: \Kinds.stock, name) { turn, count in
                    turn.send(-count, to: \.changes, of: \Kinds.stock, name)
                }
                try await saga.turn("booked") { $0.state.bookings += 1 } rollback: { turn in turn.state.bookings -= 1 }
                let room = try await saga.reversible("hotel", input: Values.sample) { (_: Values, _) -> String in
                    Services.receive("book room \(name)")
                    return "room \(name)"
                } rollback: { _, step in
                    let count = Services.receive("cancel \(step.result ?? "")")
                    guard isFirstDeploy, name.contains("revers") else { return }
                    if count == 1 { throw Unretryable("the hotel is closed") }
                    try await Services.neverRespond()
                }
                try await saga.next("payment", from: \.payments, commit: { $0.state.paid += $1 }, rollback: { $0.state.paid -= $1 })
                _ = try await saga.next("confirmation", from: \.confirmations)
                return room
            }
        }
    }

    // MARK: Recorded inputs and a failed commit

    /// The second deploy computes another input for a step that has begun. `python` is for client.py.
    struct Payout: DurableActor {
        let transfer = RemoteTask<Int, String>("transfer"), quote = RemoteTask<Values, Values>("quote")
        func run(_ workflow: inout Workflow<Self>) async throws -> String {
            let cents = isFirstDeploy ? 700 : 999
            switch workflow.key.parts[0] {
            case "python": return "\(try await workflow.step("quote", on: quote, input: .sample) == .sample)"
            case "remote": return try await workflow.step("pay", on: transfer, input: cents)
            default:
                return try await workflow.step("pay", input: cents, timeout: nil) { (cents: Int, _: StepAttempt) -> String in
                    Services.receive("pay \(cents)")
                    if isFirstDeploy { try await Services.neverRespond() }
                    return "\(cents)"
                }
            }
        }
    }

    /// In the first deploy, its run fails in a step's commit. Another actor then sends it a message.
    struct Account: DurableActor {
        typealias Input = Values
        struct State: DurableState { var receipts: [String] = [] }
        struct Queues: Declarations { let values = Queue<Values>(), go = Queue<Bool>() }
        let options = ActorOptions(creation: .explicit)
        func run(_ workflow: inout Workflow<Self>) async throws -> [Values] {
            try await workflow.next("go", from: \.go, commit: { _, _ in })
            try await workflow.step("charge") { () -> String in
                Services.receive("charge")
                return isFirstDeploy ? "first" : "second"
            } commit: { turn, receipt in
                if isFirstDeploy { throw Unretryable("a bug") }
                turn.state.receipts.append(receipt)
            }
            let first = try await workflow.next("first", from: \.values).body, second = try await workflow.next("second", from: \.values).body
            return [try workflow.requiredInput, first, second]
        }
    }

    // MARK: Long queues and undelivered messages

    struct Letter: Codable, Sendable, Equatable {
        var number: Int, text: String
        init(_ number: Int) { self.number = number; text = String(repeating: "\(1_000 + number) ", count: 800) }
    }

    /// It reads only as many letters as `allow` permits. Until it is created, messages to it return to their senders.
    struct Inbox: DurableActor {
        struct State: DurableState { var allowed = 0, read: [Int] = [] }
        struct Queues: Declarations { let letters = Queue<Letter>(capacity: 100) }
        struct Actions: Declarations { let allow = Action<Int, NoOutput> { turn, count in turn.state.allowed = count } }
        let options = ActorOptions(creation: .explicit)
        func run(_ workflow: inout Workflow<Self>) async throws {
            try await workflow.loop("letters") { loop in
                try await loop.wait("allowed") { $0.read.count < $0.allowed }
                let letters = try await loop.batch("take", from: \.letters, upTo: 20).map(\.body)
                try await loop.turn("keep") { $0.state.read += letters.map { $0 == Letter($0.number) ? $0.number : -1 } }
            }
        }
    }

    struct Sender: DurableActor {
        struct Post: Codable, Sendable { var numbers: [Int], priority: UInt8 = 0, seconds = 0 }
        struct Actions: Declarations {
            let post = Action<Post, NoOutput> { turn, post in
                for number in post.numbers {
                    turn.send(
                        Letter(number), to: \.letters, of: \Kinds.inbox, turn.key, delay: .seconds(post.seconds), priority: post.priority,
                        deduplicationKey: "\(number)")
                }
            }
            let report = Action<NoInput, NoOutput> { turn in turn.send(.sample, to: \.values, of: \Kinds.account, turn.key) }
        }
    }

    // MARK: The origins of prompts

    /// It calls the tool that a prompt names, and answers with the result.
    struct Parrot: ChatModel {
        func respond(to request: ModelRequest, onDelta: ModelDeltaHandler) async throws -> ModelResponse {
            let last = request.messages.last ?? .user("")
            var usage = TokenUsage(inputTokens: 10, outputTokens: 3)
            usage.cacheWriteTokens = 4
            guard let result = last.toolResults.first?.content else {
                let call = ToolCall(id: "call-\(request.messages.count)", name: last.text, arguments: #"{"text":"note"}"#)
                return ModelResponse(message: ChatMessage(role: .assistant, parts: [.toolCall(call)]), finishReason: .toolCalls, usage: usage)
            }
            try await onDelta(.text(result))
            return ModelResponse(message: ChatMessage(role: .assistant, parts: [.text(result)]), finishReason: .stop, usage: usage)
        }
    }

    struct Clerk: ChatAgent {
        struct Note: Codable, Sendable { var text: String }
        static func signed(_ note: Note, _ origin: PromptOrigin) -> String {
            [note.text, origin.caller?.name, origin.metadata?["page"]?.string, origin.extraFields?["plan"]?.string].compactMap { $0 }.joined(separator: " ")
        }
        func run(_ workflow: inout Workflow<Self>) async throws {
            try await workflow.chat(model: Parrot(), tools: [
                .step("look", "Looks") { (note: Note, origin: PromptOrigin) in Self.signed(note, origin) },
                .turn("sign", "Signs", needsApproval: true) { (_, note: Note, origin: PromptOrigin) in Self.signed(note, origin) },
                .workflow("file", "Files") { (_, note: Note, origin: PromptOrigin) in Self.signed(note, origin) },
            ])
        }
    }

    struct Kinds: Registry {
        let desk = Desk(), stock = Stock(), checkout = Checkout(), meter = Meter(), trip = Trip(), payout = Payout(), account = Account()
        let inbox = Inbox(), sender = Sender(), clerk = Clerk()
    }

    // MARK: An app's registry: two kinds from the output of `apus types --swift`

    public nonisolated struct Actors: Apus.Registry {
        public let stock: Actors.StockActor = .init()
        public let trip: Actors.TripActor = .init()
        public init() {}

        public struct StockState: Codable, Hashable, Sendable {
            public var changes: [Int]
            public init(changes: [Int]) {
                self.changes = changes
            }
        }

        public struct StockActor: Apus.DurableActor {
            // The kind "stock"
            public typealias State = RemoteState<Actors.StockState>
            public typealias Input = NoInput
            public struct Actions: Apus.Declarations {
                public let change: Action<Int, Int> = .remote(name: "change")
                public init() {}
            }
            public struct Queues: Apus.Declarations {
                public let changes: Apus.QueueOf<Int, Int> = .init(name: "changes")
                public init() {}
            }
        }

        public struct TripState: Codable, Hashable, Sendable {
            public var bookings: Int
            public var paid: Int
            public var cancellations: Int
            public init(bookings: Int, paid: Int, cancellations: Int) {
                self.bookings = bookings
                self.paid = paid
                self.cancellations = cancellations
            }
        }

        public struct TripInput: Codable, Hashable, Sendable {
            public var seconds: Int
            public init(seconds: Int) {
                self.seconds = seconds
            }
        }

        public struct TripActor: Apus.DurableActor {
            // The kind "trip"
            public typealias State = RemoteState<Actors.TripState>
            public typealias Input = Actors.TripInput
            public struct Queues: Apus.Declarations {
                public let payments: Apus.QueueOf<Int, NoOutput> = .init(name: "payments")
                public let confirmations: Apus.QueueOf<Bool, NoOutput> = .init(name: "confirmations")
                public init() {}
            }
            public func run(_ workflow: inout Apus.Workflow<Self>) async throws -> String {
                throw RemoteOnlyError()
            }
        }
    }

    /// These names only have to compile.
    @MainActor func otherNames(_ client: Client<Kinds>, _ answer: Answer, _ response: ModelResponse, _ error: any Error) throws -> [Any?] {
        client.connection.suspend(); client.connection.resume(); client.connection.refresh()
        return [
            error is RunClosed, ActorError.Code.messageUnanswered, ActorGrouping.target, LiveStream<Int>(valuesMax: 5).values,
            LivePresence<Desk>().users, try UntypedValue(encoding: 1).decode(as: Int.self), answer.sources?.first?.url, answer.files,
            answer.omittedTools, response.finishDetail, response.message.answerText,
        ]
    }

    struct Program: ReleasedProgram {
        static let environment: [String: String] = ["APUS_OPERATOR_TOKEN": operatorToken, "APUS_JOB_LEASE_SECONDS": "10", "APUS_MAX_QUEUE_SIZE": "1G"]
        static func serve() async throws { try await ApusNode.run(Kinds()) }
        static func check() async throws { try await check(Client(Kinds.self, node: node, configuration: configuration())) }

        static func same<Value: Equatable>(_ found: Value, _ wanted: Value, _ what: String) { expect(found == wanted, "\(what): \(found), not \(wanted)") }
        static func until<Value: Equatable>(_ what: String, is wanted: Value, _ read: () async throws -> Value) async throws {
            let end = ContinuousClock.now + .seconds(75)
            while ContinuousClock.now < end {
                do { if try await read() == wanted { return } } catch {}
                try await Task.sleep(for: .milliseconds(100))
            }
            print("WRONG \(what): \(try await read()), not \(wanted)"); exit(1)
        }
        static func until(_ what: String, _ holds: () async throws -> Bool) async throws { try await until(what, is: true, holds) }
        static func configuration(token: String = operatorToken) -> ClientConfiguration {
            var configuration = ClientConfiguration()
            configuration.accessToken = token
            return configuration
        }
        @discardableResult static func ask(_ method: String, _ path: String, _ body: String = "", token: String = operatorToken) async throws -> RawJSON {
            let call = HTTPCall(method, node + path, headers: ["Authorization": "Bearer \(token)"], body: Array(body.utf8))
            return RawJSON(bytes: try await HTTP.send(call).body) ?? .null
        }
        static func requests(_ word: String) async throws -> [String] {
            try await ask("POST", "/v2/actors/desk/services/actions/requests", "\"\(word)\"")["output"]?.elements?.compactMap(\.string) ?? ["no answer"]
        }
        static func count(_ actor: String, _ queue: String) async throws -> Int? {
            try await ask("GET", "/v2/actors/\(actor)/queues")["queues"]?.elements?.first { $0["name"]?.string == queue }?["count"]?.integer
        }
        static func bodies(_ actor: String, _ queue: String) async throws -> [Int] {
            try await ask("GET", "/v2/actors/\(actor)/queues/\(queue)")["messages"]?.elements?.compactMap { $0["body"]?.integer } ?? []
        }
        static func history(_ actor: String) async throws -> String { try await ask("GET", "/v2/actors/\(actor)/history").description }
        static func actors(needing reason: String) async throws -> [String] {
            let actors = try await ask("GET", "/actors?attention=\(reason)")["actors"]?.elements ?? []
            return actors.map { "\($0["kind"]?.string ?? "")/\($0["key"]?.elements?.first?.string ?? "")" }.sorted()
        }
        static func undelivered() async throws -> [Int] {
            try await ask("GET", "/actors/count?attention=undelivered&group=target")["groups"]?.elements?.compactMap { $0["messages"]?.integer } ?? []
        }
        static func pending(_ chat: ActorReference<Clerk>) async throws -> [String] {
            try await chat.transcript(nil).flatMap(\.toolUses).filter { $0.state == .awaitingApproval }.map(\.id)
        }
        static func start(_ register: (inout RemoteWorker) -> Void) throws {
            var worker = try RemoteWorker(nodes: [node], configuration: configuration())
            worker.drainTimeout = .seconds(1)
            register(&worker)
            Task { [worker] in do { try await worker.run(handlesSignals: false) } catch { expect(false, "the worker: \(error)") } }
        }

        static func check(_ client: Client<Kinds>) async throws {
            guard let filledAt = try await client.desk("fill").snapshot().state.filledAt else { return expect(false, "the time of the fill is lost") }
            try await checkConsumers(client, hasDefaultDeadLetters: Date() < filledAt + 29 * 86_400)
            try await checkQueues(client); try await checkChats(client); try await checkInputs(client); try await checkSagas(client); try await checkApp()
        }

        static func checkConsumers(_ client: Client<Kinds>, hasDefaultDeadLetters: Bool) async throws {
            // An interrupted message continues at its step. If it then fails, the work of the earlier process is reversed.
            try await until("the orders in the north", is: [1, 3, 5]) { try await client.checkout("north").snapshot().state.sold }
            same(try await bodies("checkout/north", "rejected"), [2], "a dead letter")
            expect(try await actors(needing: "deadLetters").contains("checkout/north"), "a dead letter needs attention")
            try await client.checkout("north").steer(.redeliver(queue: "rejected"), repeating: ["*"])
            try await until("the shipments in the north", is: ["ship north 3", "ship north 5", "ship north 2"]) { try await requests("ship north") }
            same(try await client.stock("north").snapshot().state.changes, [1, 2, -2, 2, -2, 3, 5, 2], "the stock in the north")
            try await until("the dead letters in the south", is: [4]) { try await bodies("checkout/south", "rejected") }
            try await until("the stock in the south", is: [-4, -4, 1, 4, 4, 5]) { try await client.stock("south").snapshot().state.changes.sorted() }
            same(try await client.checkout("south").snapshot().state.sold, [1, 5], "the orders in the south")

            try await until("the readings", is: [1, 2, 7, 8, 9, 10]) { try await client.meter("m").snapshot().state.read }
            guard hasDefaultDeadLetters else { return }
            same(try await bodies("meter/m", "readings:failed"), [0], "a default dead letter")
            try await client.meter("m").steer(.redeliver(queue: "readings:failed"), repeating: ["*"])
            try await until("a redelivered reading", is: [1, 2, 7, 8, 9, 10, 0]) { try await client.meter("m").snapshot().state.read }
        }

        static func checkQueues(_ client: Client<Kinds>) async throws {
            let long = client.inbox("long"), gone = client.inbox("gone")
            same(try await count("inbox/long", "letters"), 483, "the length of a long queue")
            try await until("the backlogs", is: ["inbox/long"]) { try await actors(needing: "backlog") }
            // This sender's message numbers continue after the stored ones, also after a restore.
            try await client.sender("long").post(.init(numbers: [502])); try await long.allow(1_000)
            try await until("the long queue is read") { try await long.snapshot().state.read.contains(502) }
            same(try await long.snapshot().state.read, Array(1...20) + [0] + Array(21...502), "the letters of a long queue")
            try await until("a delayed letter", is: 1) { try await count("inbox/long", "letters") }
            try await long.steer(.purge(queue: "letters")); same(try await count("inbox/long", "letters"), 0, "a purged queue")

            same(try await undelivered(), [4], "the undelivered messages of a destroyed sender")
            try await gone.create(); try await ask("POST", "/v2/actors/apus-undelivered/gone/resend-undelivered", "{}")
            try await until("the resent messages", is: 4) { try await count("inbox/gone", "letters") }
            try await gone.allow(1_000); try await until("their order", is: [0, 1, 2, 3]) { try await gone.snapshot().state.read }
            try await until("the undelivered messages", is: []) { try await actors(needing: "undelivered") }
        }

        static func checkChats(_ client: Client<Kinds>) async throws {
            let exchanges = try await client.clerk("app").transcript(nil)
            same(exchanges.map { "\($0.askedBy ?? "") \($0.metadata?["page"]?.string ?? "")" }, ["shop home", "shop cart", "shop help"], "the prompts' origins")
            same(exchanges.first?.answer.usage.cacheWriteTokens, 8, "the tokens written to a cache")
            for (name, wanted) in [("app", ["note shop home", "note shop cart", "note shop help"]), ("web", ["note shop web gold"])] {
                for id in try await pending(client.clerk(name)) { try await client.clerk(name).approve(Approval(id: id, approved: true)) }
                try await until("the origins in the tools of \(name)", is: wanted) { try await client.clerk(name).transcript(nil).map(\.answer.text) }
            }
        }

        static func checkInputs(_ client: Client<Kinds>) async throws {
            // This release stalls the run. To continue with the recorded input would be right too.
            try await until("a changed input is noticed") { [.stalled, .completed].contains(try await client.payout("local").snapshot().run?.runStatus) }
            expect(try await history("payout/local").contains(#""input":700"#), "a recorded input in the history")
            same(try await requests("pay 999"), [], "the attempts with a changed input")
            try start { $0.handle(Payout().transfer, slots: 1) { job, cents in "\(try job.checkpoint(as: String.self) ?? "")\(cents)" } }
            try await until("a remote step", is: .completed) { try await client.payout("remote").snapshot().run?.runStatus }
            same(try await client.payout("remote").awaitRun(), "half of 700", "a job's checkpoint and first input")

            let account = client.account("a")
            if try await account.snapshot().run?.runStatus == .failed { try await account.steer(.recover, repeating: ["*"]) }
            try await until("a run with a failed commit", is: .completed) { try await account.snapshot().run?.runStatus }
            same(try await account.awaitRun(), [.sample, .sample, .sample], "an input and a message with numbers as text, and a message to a failed run")
            same(try await account.snapshot().state.receipts, ["first"], "the result of a failed commit"); same(try await requests("charge"), [], "new charges")
        }

        static func checkSagas(_ client: Client<Kinds>) async throws {
            try await client.trip("confirmed").send(true, to: \.confirmations)
            try await until("a confirmed trip", is: .completed) { try await client.trip("confirmed").snapshot().run?.runStatus }
            same(try await client.trip("confirmed").awaitRun(), "room confirmed", "the result of a saga")
            same(try await client.stock("confirmed").snapshot().state.changes, [1, 2, 3], "the work of a confirmed trip")
            expect(try await history("trip/unreversed").contains("the hotel is closed"), "a failed rollback in the history")
            if try await requests("cancel room unreversed").isEmpty { try await client.trip("unreversed").steer(.recover, repeating: ["*"]) }
            try await client.trip("withdrawn").steer(.cancel(rollback: true))
            for name in ["withdrawn", "unreversed", "reversing", "overdue"] {
                let trip = client.trip(name), isCancelled = name != "overdue"
                try await until("the hotel of trip \(name)", is: ["cancel room \(name)"]) { try await requests("room \(name)") }
                try await until("trip \(name)", is: isCancelled ? .cancelled : .failed) { try await trip.snapshot().run?.runStatus }
                try await until("the stock of trip \(name)", is: [-3, -2, -1, 1, 2, 3]) { try await client.stock(name).snapshot().state.changes.sorted() }
                let state = try await trip.snapshot().state
                same([state.bookings, state.paid, state.cancellations], [0, 0, isCancelled ? 1 : 0], "the state of trip \(name)")
            }
            same(try await requests("room confirmed"), [], "new requests for a confirmed trip")
        }

        static func checkApp() async throws {
            let app = try Client(Actors.self, node: node, configuration: configuration())
            let stock = await LiveState<Actors.StockActor>(), trip = await LiveRun<Actors.TripActor>()
            let views = [Task { await stock.follow(app.stock("confirmed")) }, Task { await trip.follow(app.trip("confirmed")) }]
            try await until("a live run", is: "room confirmed") { await trip.output }
            same(try await app.stock("confirmed").change(4), 4, "a call with generated types")
            try await until("a live state", is: [1, 2, 3, 4]) { await stock.state?.changes }
            for view in views { view.cancel() }
        }
    }
}
