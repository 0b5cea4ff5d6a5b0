// swift-format-ignore-file
// The program that wrote the archive of release 0.3.0, with the upgrade steps of later releases applied.
import Apus
import ApusAgents
import ApusClient
import ApusHTTP
import ApusNode
import Foundation

enum Release0_3 {
    static let past = Date(timeIntervalSince1970: 1_000_000_000.25), ages = Duration.days(73_000)
    static let secret = "baseline-secret-of-at-least-thirty-two-bytes"
    static let traceID = "0af7651916cd43dd8448eb211c80319c"

    // MARK: Agents

    /// Follows the words of the prompt, and repeats what its tools return.
    struct Parrot: ChatModel {
        func respond(to request: ModelRequest, onDelta: ModelDeltaHandler) async throws -> ModelResponse {
            let last = request.messages.last ?? .user(""), words = last.text.split(separator: " ").map(String.init)
            let calls = words.filter { word in request.tools.contains { $0.name == word } }.enumerated().map {
                MessagePart.toolCall(ToolCall(id: "call-\($0)", name: $1, arguments: #"{"text":"\#(words.last ?? "")"}"#))
            }
            var text = last.toolResults.isEmpty ? "heard \(last.text)" : last.toolResults.map { $0.isError ? "error" : $0.content }.joined(separator: "+")
            if last.text == "recall" {
                let thoughts = request.messages.flatMap(\.parts).compactMap { if case .reasoning(let r) = $0 { r.providerFields?.json.string } else { nil } }
                text = "\(request.messages.count) messages, \(thoughts.count { $0 == "signed" }) signed, \(request.system?.contains("swifts") == true)"
            }
            if request.outputSchema != nil { text = #"{"text":"typed"}"# }
            if last.text == "refuse" { throw ModelError(.invalidRequest, "refused") }
            if calls.isEmpty { try await onDelta(.text(text)) }
            if last.text == "hang" { while true { try await Task.sleep(for: .seconds(1)); try await onDelta(.keepAlive) } }
            let thought = MessagePart.reasoning(Reasoning(text: "hm", providerFields: ProviderFields(provider: "parrot", json: "signed")))
            return ModelResponse(
                message: ChatMessage(role: .assistant, parts: [thought] + (calls.isEmpty ? [.text(text)] : calls)),
                finishReason: calls.isEmpty ? .stop : .toolCalls, usage: TokenUsage(inputTokens: 10, outputTokens: 3, cachedInputTokens: 1))
        }
    }
    struct Words: Codable, Sendable { var text: String }

    struct Helper: ChatAgent {
        func run(_ workflow: inout Workflow<Self>) async throws {
            try await workflow.chat(model: Parrot(), tools: [.step("sign", "Signs", needsApproval: true) { (words: Words) in "signed \(words.text)" }])
        }
    }

    struct Clerk: ChatAgent {
        struct State: DurableState { var answers = 0, refunds: [String] = [] }
        struct Actions: ChatActionGroup {
            let chat = ChatActions<Clerk>()
            let notes = Query<[String]> { try $0.db.query(String.self, "SELECT text FROM notes") }
        }
        let migrations: [SQL] = ["CREATE TABLE notes (text TEXT NOT NULL)"]
        func mayDecide(on use: ToolUse, caller: RequestContext?) -> Bool { caller?.subject != "eve" }
        func run(_ workflow: inout Workflow<Self>) async throws {
            let options = ChatOptions(budget: Budget(steps: 9), totalBudget: Budget(tokens: 100_000), model: ModelOptions(limit: .concurrency("parrot", 9)))
            try await workflow.chat(model: Parrot(), system: "Be brief.", tools: [
                .step("look", "Looks") { (words: Words) in "saw \(words.text)" },
                .turn("note", "Remembers") { (turn, words: Words) -> String in
                    try turn.db.execute("INSERT INTO notes VALUES (\(words.text))")
                    return "noted"
                },
                .workflow("refund", "Refunds", needsApproval: .when { $0.text != "small" }) { (scope, words: Words) -> String in
                    try await scope.step("pay") {} commit: { $0.state.refunds.append(words.text) }
                    return "refunded \(words.text)"
                },
                .agent("think", "Thinks", model: Parrot(), budget: Budget(steps: 2)),
            ], options: options, context: { try $0.query(String.self, "SELECT text FROM notes").joined() }, onAnswer: { turn, _ in turn.state.answers += 1 })
        }
    }

    struct Triage: DurableActor {
        struct Queues: Declarations { let go = Queue<Int>() }
        func run(_ workflow: inout Workflow<Self>) async throws -> String {
            let found = try await workflow.generate(
                "find", model: Parrot(), messages: [.user("look owls")], tools: [.step("look", "Looks") { (words: Words) in "saw \(words.text)" }])
            let typed = try await workflow.callModel("file", model: Parrot(), ModelRequest(messages: [.user("file")]), output: Words.self)
            let grant = try await workflow.reserveBudget("reserve", upTo: Budget(steps: 3))
            let answer = try await workflow.request("ask", Prompt("sign forms"), to: \.prompts, of: \Kinds.helper, "h")
            try await workflow.settleBudget("settle", grant, usage: answer.usage)
            return "\(found.output), \(found.usage.totalTokens), \(typed.text), \(answer.text)"
        }
    }

    // MARK: Streams, requests and connections

    struct Writer: DurableActor {
        static let story = DurableStream<String>("story", retention: ages), log = DurableStream<Int>("log", bytesMax: 4_096, retention: ages)
        struct State: DurableState { var bookmark: StreamOffset? }
        struct Cache: Sendable { var hits = 0 }
        struct Queues: Declarations { let go = Queue<Int>() }
        struct Reading: Declarations { let word = QueryWithInput<Int, String> { view, index in try view.read(story).values[index] } }
        struct Actions: Declarations {
            let reading = Reading()
            let hit = Action<NoInput, Int> { turn in turn.memory.hits += 1; return turn.memory.hits }
            let note = Action<[Int], NoOutput> { turn, numbers in for number in numbers { turn.append(number, to: log) } }
            let fail = Action<NoInput, NoOutput> { turn in turn.finish(log, .failed("full")) }
            let count = StreamAction<Int, Int> { _, end, stream in
                for number in (stream.position.flatMap { Int($0) } ?? 0)..<end { try await stream.yield(number + 1, position: "\(number + 1)") }
            }
        }
        func makeMemory() -> Cache { Cache() }
        func onRequest(_ context: ActionContext<Self>, _ request: ActorHTTPRequest) async throws -> ActorHTTPResponse {
            guard request.path == ["story"] else { return .text("no", status: .notFound) }
            let words = try await context.turn { try $0.read(Self.story).values }
            return .eventStream { writer in for word in words { try await writer.event(word, name: request.query("as")) } }
        }
        func run(_ workflow: inout Workflow<Self>) async throws {
            try await workflow.step("write") { attempt in
                attempt.heartbeat(); attempt.delayHandover(upTo: .seconds(1))
                if attempt.number == 1 { try await attempt.emit("draft", to: Self.story); throw RetryAfter(.zero) }
                for word in ["Once", "upon"] { try await attempt.emit(word, to: Self.story) }
            }
            try await workflow.turn("mark") { turn in turn.state.bookmark = try turn.offset(of: Self.story); turn.append("a", to: Self.story) }
            _ = try await workflow.next("wait", from: \.go)
            try await workflow.step("end") { attempt in try await attempt.emit("time", to: Self.story) } commit: { $0.finish(Self.story) }
        }
    }

    struct Room: DurableActor {
        struct State: DurableState { var joined: [String] = [], left: [String] = [] }
        struct PerConnectionState: Defaulted { var said = 0 }
        struct ConnectionPresence: Codable, Sendable, Equatable { var name: String }
        struct Events: Declarations { let said = Event<String>(), typing = Signal<Bool>() }
        struct Actions: Declarations {
            let say = Action<String, NoOutput> { turn, text in
                turn.connection?.state.said += 1
                turn.broadcast(\.said, text)
                turn.broadcast(\.said, "red \(text)", to: .tag("red"))
                turn.broadcast(\.said, "blue \(text)", to: .tag("blue"))
                turn.signal(\.typing, false)
            }
            let seats = Query<[String]> { view in view.connections().map { "\($0.user) \($0.tags.sorted()) \($0.state.said) \($0.presence?.name ?? "")" } }
            let expel = Action<String, NoOutput> { turn, user in turn.disconnect(.user(user), reason: "late") }
        }
        let connectionOptions = ConnectionOptions(gracePeriod: ages, connectionsMax: 9)
        func onConnect(_ turn: inout Turn<Self>, _ connection: inout ActorConnection<Self>, parameters: String) throws {
            connection.tags = [parameters]
            connection.presence = ConnectionPresence(name: connection.user.uppercased())
            turn.state.joined.append(connection.user)
        }
        func onDisconnect(_ turn: inout Turn<Self>, _ connection: ActorConnection<Self>, reason: DisconnectReason) {
            turn.state.left.append("\(connection.user) \(connection.state.said) \(reason == .closedByActor("late") ? "late" : reason == .left ? "left" : "other")")
        }
    }

    // MARK: Search, retention, schedules

    struct Parcel: DurableActor {
        enum Stage: String, Codable, Sendable { case open, paid }
        typealias Input = Int
        struct State: DurableState { var number = 0, stage = Stage.open }
        struct SearchAttributes: Declarations {
            let number = SearchAttribute { $0.number }
            let stage = SearchAttribute { $0.stage }
            let owner = SearchAttribute(version: 2) { $0.number == 0 ? nil : "ü-\($0.number % 2)" }
            let tags = SearchAttribute { ["all", "n\($0.number)"] }
            let due = SearchAttribute { past + Double($0.number) }
            let weight = SearchAttribute { Double($0.number) / 2 }
            let isEven = SearchAttribute { $0.number % 2 == 0 }
        }
        struct Actions: Declarations { let pay = Action<NoInput, NoOutput> { turn in turn.state.stage = .paid } }
        let retention = RetentionPolicy(completed: ages, failed: ages, cancelled: ages, idle: ages)
        func onCreate(_ turn: inout Turn<Self>, input: Int?) { turn.state.number = input ?? 0 }
    }

    /// Expires after a second, unless it is kept.
    struct Mayfly: DurableActor {
        struct Actions: Declarations {
            let stay = Action<NoInput, NoOutput> { turn in turn.keep() }
            let leave = Action<NoInput, NoOutput> { turn in turn.unkeep() }
        }
        let retention = RetentionPolicy(idle: .seconds(1))
        func onDestroy(_ turn: inout Turn<Self>) { turn.send("\(turn.key) expired", to: \.lines, of: \Kinds.ledger, "expired") }
    }

    struct Clock: DurableActor {
        static let forms = [("0 0 L * *", "+02:00"), ("0 9 LW * *", "UTC-5"), ("0 9 15W * *", "UTC"), ("0 9 * * MON#2", "Europe/Berlin"),
                            ("0 9 * * FRIL", "UTC"), ("0 0 L-2 February *", "UTC"), ("*/60 */24 * * Sunday", "UTC")]
        struct Actions: Declarations {
            let tick = Action<NoInput, NoOutput> { _ in }
            let plan = Action<NoInput, NoOutput> { turn in
                for (index, form) in forms.enumerated() { turn.schedule(cron: form.0, timeZone: form.1, named: "\(index)") { $0.tick() } }
            }
        }
    }

    // MARK: Webhooks, callers, limits and runs

    struct Ledger: DurableActor {
        struct State: DurableState { var lines: [String] = [] }
        struct Queues: Declarations { let lines = Queue<String>() }
        func run(_ workflow: inout Workflow<Self>) async throws {
            try await workflow.loop("lines") { loop in
                let line = try await loop.next("wait", from: \.lines).body
                try await loop.turn("keep") { $0.state.lines.append(line) }
            }
        }
    }

    /// Takes one message before it waits for `go`, so one sender is in the history and the others are in the queue.
    struct Inbox: DurableActor {
        struct Hook: Codable, Sendable { var id: String, text: String }
        struct Queues: Declarations { let mail = Queue<String>(), go = Queue<Int>() }
        var webhooks: [Webhook<Self>] {
            let read: @Sendable (ActorHTTPRequest) async throws -> WebhookMessage<String>? = { request in
                let hook = try request.decode(Hook.self)
                return hook.text.isEmpty ? nil : WebhookMessage(hook.text, key: ["i"], eventID: hook.id)
            }
            return [
                Webhook("github", to: \.mail, signature: .github(secrets: ["old", secret]), acceptsClients: true, read),
                Webhook("plain", to: \.mail, signature: .hmacSHA256(header: "X-Signature", prefix: "v1=", secrets: [secret]), acceptsClients: true, read),
                Webhook("stripe", to: \.mail, signature: .stripe(secrets: [secret]), acceptsClients: true, read),
                Webhook("custom", to: \.mail, signature: .custom { $0.query("word") == "please" }, acceptsClients: true, read),
            ]
        }
        func authorize(_ caller: Caller, _ request: AccessRequest) async throws -> Bool { caller.claims?.strings("teams").contains("red") ?? true }
        func run(_ workflow: inout Workflow<Self>) async throws -> [String] {
            let first = try await workflow.next("first", from: \.mail)
            _ = try await workflow.next("wait", from: \.go)
            return ([first] + (try await workflow.batch("rest", from: \.mail, upTo: 99))).map { message in
                let sender = message.sender, team = sender?.claims?.strings("teams").first
                return [message.body, sender?.name, team, sender?.trace.map { _ in "traced" }].compactMap { $0 }.joined(separator: " ")
            }
        }
    }

    struct Sender: DurableActor {
        func run(_ workflow: inout Workflow<Self>) async throws {
            let name = workflow.key.parts[0]
            let limit = name.hasPrefix("rate") ? StepLimit.rate("quota", 2, per: .days(366), cost: 2) : .concurrency("gate/a", 1).rate(99, per: .seconds(1))
            try await workflow.step("send", limit: limit) { _ in } commit: { turn in
                turn.send(name, to: \.lines, of: \Kinds.ledger, String(name.prefix(4)))
            }
        }
    }

    /// Its key says what it waits for.
    struct Job: DurableActor {
        struct State: DurableState { var log: [String] = [] }
        struct Queues: Declarations {
            let go = Queue<Int>(), stop = Queue<String>(), quotes = CompletableQueue<String, Int>()
            let work = Queue<String>(deadLetter: "dead"), dead = Queue<String>()
        }
        func onCancel(_ turn: inout Turn<Self>, _ cancellation: RunCancellation) {
            turn.state.log.append("\(cancellation.requestedBy.isEmpty ? "nobody" : "somebody") \(cancellation.isRolledBack) \(cancellation.interruptedSteps)")
        }
        func run(_ workflow: inout Workflow<Self>) async throws -> String {
            switch workflow.key.parts[0] {
            case "picky": return "\(try await workflow.next("seven", from: \.go) { $0 == 7 }.body) \(try await workflow.next("any", from: \.go).body)"
            case "stoppable":
                let outcome = try await workflow.run("work", until: \.stop, where: { $0 != "not yet" }) { try await $0.next("wait", from: \.go).body }
                return outcome == .stopped("now") ? "stopped" : "\(outcome)"
            case "supplier":
                let question = try await workflow.next("question", from: \.quotes)
                try await question.complete(question.body.count * (try await workflow.next("price", from: \.go).body))
                return "answered"
            case "buyer":
                try await workflow.start("start", \Kinds.job, "supplier")
                return "\(try await workflow.request("quote", "lamp", to: \.quotes, of: \Kinds.job, "supplier", within: ages) ?? 0)"
            case "worker":
                try? await workflow.loop("fails") { loop -> Void in _ = try await loop.next("take", from: \.work); throw ActorError("no", "no") }
                return try await workflow.next("again", from: \.work).body
            case "retrying":
                return try await workflow.step("call") { attempt in
                    if attempt.number == 1 { throw RetryAfter(ages) }
                    return "attempt \(attempt.number)"
                }
            default:
                try await workflow.reversible("book", input: NoInput(), timeout: nil) { _, _ -> Int in
                    try await Task.sleep(for: .days(365)); return 1
                } rollback: { _, _ in }
                return "booked"
            }
        }
    }

    struct Notes: DurableActor {
        struct State: DurableState { var notes: [String: String] = [:] }
        struct Actions: Declarations {
            let put = Action<[String: String], NoOutput> { turn, notes in turn.state.notes.merge(notes) { $1 } }
            let who = Query<String?> { $0.caller?.name }
        }
    }

    struct Kinds: Registry {
        let clerk = Clerk(), helper = Helper(), triage = Triage(), writer = Writer(), room = Room(), parcel = Parcel(), mayfly = Mayfly()
        let clock = Clock(), ledger = Ledger(), inbox = Inbox(), sender = Sender(), job = Job(), notes = Notes()
    }

    struct Program: ReleasedProgram {
        static let environment: [String: String] = ["APUS_OPERATOR_TOKEN": operatorToken, "APUS_JWT_SECRET": secret]
        static func serve() async throws { try await ApusNode.run(Kinds()) }
        static func check() async throws { try await check(connect(operatorToken)) }

        static func same<Value: Equatable>(_ found: Value, _ wanted: Value, _ what: String) { expect(found == wanted, "\(what): \(found), not \(wanted)") }
        static func until(_ what: String, _ holds: () async throws -> Bool) async throws {
            let end = ContinuousClock.now + .seconds(45)
            while ContinuousClock.now < end { if (try? await holds()) == true { return }; try await Task.sleep(for: .milliseconds(20)) }
            print("WRONG never: \(what)"); exit(1)
        }
        static func wait<Kind>(_ actor: ActorReference<Kind>, _ status: String) async throws {
            try await until("\(actor.address) is \(status)") { try await actor.snapshot().run?.status == status }
        }
        static func result<Kind>(_ actor: ActorReference<Kind>) async throws -> Kind.RunOutput where Kind.RunOutput: Codable & Sendable {
            try await wait(actor, "completed")
            return try await actor.awaitRun()
        }
        static func refusal(_ body: () async throws -> Void) async -> String {
            do { try await body(); return "" } catch { return (error as? ActorError)?.code ?? "\(error)" }
        }
        static func connect(_ token: String) throws -> Client<Kinds> {
            var configuration = ClientConfiguration()
            configuration.accessTokenProvider = { token }
            return try Client(Kinds.self, node: node, configuration: configuration)
        }
        @discardableResult static func ask(
            _ method: String, _ path: String, _ body: String = "", as token: String = operatorToken, _ headers: [String: String] = [:]
        ) async throws -> (status: Int, json: RawJSON, text: String) {
            let headers = headers.merging(["Authorization": "Bearer \(token)"]) { $1 }
            let answer = try await HTTP.send(HTTPCall(method, node + path, headers: headers, body: Array(body.utf8)))
            return (answer.status, RawJSON(bytes: answer.body) ?? .null, answer.text)
        }
        static func jwt(_ user: String, team: String = "red") -> String {
            func coded(_ bytes: some Sequence<UInt8>) -> String {
                Data(bytes).base64EncodedString().replacing("+", with: "-").replacing("/", with: "_").replacing("=", with: "")
            }
            let claims = #"{"sub":"\#(user)","exp":\#(Int(Date().timeIntervalSince1970) + 3_600),"teams":["\#(team)"],"apus":{"may":["call","follow"]}}"#
            let text = coded(#"{"alg":"HS256","typ":"JWT"}"#.utf8) + "." + coded(claims.utf8)
            return text + "." + coded(hmac(text))
        }
        static func deliver(_ name: String, _ id: String, _ text: String) async throws -> RawJSON {
            let body = #"{"id":"\#(id)","text":"\#(text)"}"#, now = Int(Date().timeIntervalSince1970)
            func hex(_ text: String) -> String { hmac(text).map { String($0 >> 4, radix: 16) + String($0 & 15, radix: 16) }.joined() }
            let headers = ["X-Hub-Signature-256": "sha256=" + hex(body), "X-Signature": "v1=" + hex(body), "Stripe-Signature": "t=\(now),v1=" + hex("\(now).\(body)")]
            let answer = try await ask("POST", "/webhooks/inbox/\(name)?word=please", body, headers)
            same(answer.status, 200, "webhook \(name)")
            return answer.json
        }
        static func pending<Kind: ChatAgent>(_ chat: ActorReference<Kind>) async throws -> ToolUse
        where Kind.Actions: ChatActionGroup, Kind.Actions.Definition == Kind {
            var found: ToolUse?
            try await until("\(chat.address) awaits approval") {
                let uses = try await chat.transcript(nil).flatMap(\.toolUses).filter { !$0.state.isFinished }
                found = uses.first
                return uses.map(\.state) == [.awaitingApproval]
            }
            return found!
        }
        static func waiting(_ limit: String) async throws -> Int? { try await ask("GET", "/limits/\(limit)").json["waiting"]?.integer }
        static let session = "00000000-0000-4001-8000-000000000003"
        static func join(after position: String?) throws -> Socket {
            let socket = try Socket(node)
            socket.send(#"{"type":"hello","version":1,"session":"\#(session)","token":"\#(jwt("cy"))"}"#)
            _ = socket.receive()
            let input = #""input":{"number":1,"parameters":"blue","presence":true}"#, after = position.map { #","after":"\#($0)""# } ?? ""
            socket.send(#"{"type":"call","id":1,"kind":"room","key":["r"],"action":"apus:connect",\#(input),"credit":64\#(after)}"#)
            return socket
        }

        static func check(_ client: Client<Kinds>) async throws {
            let notes = try await client.notes("i").snapshot().state.notes
            let filled = Date(timeIntervalSince1970: Double(notes["filled"] ?? "") ?? 0)
            try await checkAgents(client)
            try await checkStreams(client)
            try await checkConnections(client, position: notes["position"])
            try await checkSearch(client)
            try await checkSchedules(client, filled: filled)
            try await checkCallers(client, notes, isRecent: Date() < filled + 6 * 86_400)
            try await checkRuns(client, isRecent: Date() < filled + 360 * 86_400)

            same(try await ask("GET", "/v2/actors/mayfly/kept").json["kept"]?.boolean, true, "kept")
            same(try await ask("GET", "/v2/actors/mayfly/gone").status, 404, "expired")
            try await client.mayfly("kept").leave()
            try await until("an actor expires") { try await client.ledger("expired").snapshot().state.lines == ["gone expired", "kept expired"] }
            await client.close()
        }

        static func checkAgents(_ client: Client<Kinds>) async throws {
            let done = client.clerk("done"), asking = client.clerk("asking"), talk = try await done.transcript(nil)
            same(talk.map(\.prompt), ["look note swifts", "think hard", "refuse", "refund nothing", "hang"], "prompts")
            same(talk.map(\.answer.status), [.completed, .completed, .failed, .completed, .stopped], "answers")
            same([0, 3, 4].map { talk.dropFirst($0).first?.answer.text }, ["saw swifts+noted", "error", "heard hang"], "texts")
            same(talk.flatMap(\.toolUses).map { "\($0.name) \($0.state)" }.filter { !$0.hasPrefix("think") }, ["look succeeded", "note succeeded", "refund denied"], "calls")
            same(talk.first?.answer.usage.totalTokens, 26, "tokens of an answer")
            expect(try await done.usage().attempts >= 8, "usage")
            same(try await done.notes(), ["swifts"], "a tool's row")
            same(try await done.prompt(Prompt("look note swifts", id: "p1")), "p1", "a repeated prompt")
            same(await refusal { _ = try await done.prompt(Prompt("other", id: "p1")) }, "prompt_id_reused", "a reused ID")
            var replayed = ""
            for try await event in done.follow("p1") { if case .text(let delta) = event { replayed += delta } }
            same(replayed, "saw swifts+noted", "follow")
            expect(try await ask("GET", "/v2/actors/clerk/done/request/chat/messages").text.contains("p1-answer"), "UI messages")
            let recalled = try await done.request("recall", to: \.prompts).text
            expect(recalled.hasSuffix("6 signed, true"), "what the model is sent: \(recalled)")

            let call = try await pending(asking), eve = try connect(jwt("eve")), ada = try connect(jwt("ada"))
            same("\(call.name) \(call.arguments)", #"refund {"text":"lamp"}"#, "the waiting call")
            expect(await refusal { try await eve.clerk("asking").approve(Approval(id: call.id, approved: true)) } != "", "mayDecide")
            try await ada.clerk("asking").approve(Approval(id: call.id, approved: true))
            try await until("both answers end") { try await asking.snapshot().state.answers == 2 }
            same(try await asking.transcript(nil).map(\.answer.text), ["saw lamp+refunded lamp", "heard and then"], "after the approval")
            same(try await asking.snapshot().state.refunds, ["lamp"], "refunds")
            try await client.helper("h").approve(Approval(id: pending(client.helper("h")).id, approved: true))
            same(try await result(client.triage("t")), "saw owls, 26, typed, signed forms", "model calls of a run")
            for user in [eve, ada] { await user.close() }
        }

        static func checkStreams(_ client: Client<Kinds>) async throws {
            let open = client.writer("open"), ended = client.writer("ended"), story = try await ended.events(of: Writer.story).contents()
            same(story.values, ["Once", "upon", "a", "time"], "an ended stream"); same(story.end, .finished, "its end")
            same(story.attempts.map(\.values), [["draft"], ["Once", "upon"], ["time"]], "its attempts")
            let log = try await ended.events(of: Writer.log, from: .oldest).contents()
            expect(log.values.last == 2_000 && log.values.count < 2_000 && log.end == .failed("full"), "a trimmed stream: \(log.values.count)")
            do { _ = try await ended.events(of: Writer.log).contents(); expect(false, "the start of a trimmed stream") } catch ActorError.Code.streamExpired {}
            same(try await ask("POST", "/v2/actors/writer/open/actions/word", "1").json["output"]?.string, "upon", "a nested query")
            same(try await open.hit(), 1, "memory is not stored")
            var counted: [Int] = [], told: [String] = []
            for try await number in open.count(4, after: "2") { counted.append(number) }
            let call = HTTPCall("GET", node + "/v2/actors/writer/open/request/story?as=word", headers: ["Authorization": "Bearer \(operatorToken)"])
            for try await event in try await HTTP.stream(call).events where event.name == "word" { told.append(event.data) }
            same(counted, [3, 4], "a streaming action"); same(told, ["Once", "upon", "a"], "onRequest")
            guard let bookmark = try await open.snapshot().state.bookmark else { return expect(false, "the stored offset") }
            try await open.send(1, to: \.go); try await wait(open, "completed")
            same(try await open.events(of: Writer.story, from: .after(bookmark)).contents().events.compactMap(\.value), ["a", "time"], "after a stored offset")
            same(try await open.events(of: Writer.log).contents().values, [1, 2], "a stream that ends with its run")
        }

        static func checkConnections(_ client: Client<Kinds>, position: String?) async throws {
            let room = client.room("r"), socket = try join(after: position)
            same(try await room.seats(), [#"ada ["red"] 3 ADA"#, #"cy ["blue"] 0 CY"#], "connections")
            var missed: [String] = []
            while missed.count < 5, let frame = socket.receive(), frame["type"]?.string != "error" {
                if let value = frame["value"], ["event", "gap"].contains(value["type"]?.string) { missed.append(value["payload"]?.string ?? "gap") }
            }
            same(missed, ["blue one", "two", "blue two", "three", "blue three"], "the events that a client missed")
            let dee = try connect(jwt("dee")), dees = try await dee.room("r").openConnection("red")
            try await until("presence") { dees.presence.values.map(\.name).sorted() == ["ADA", "CY", "DEE"] }
            try await dees.signal(\.typing, true)
            try await room.say("four")
            for try await text in dees.events(\.said) { same(text, "four", "a new connection's first event"); break }
            try await room.expel("ada")
            try await until("onDisconnect") { try await room.snapshot().state.left == ["bob 0 left", "ada 3 late"] }
            same(try await room.snapshot().state.joined, ["bob", "ada", "cy", "dee"], "onConnect")
            socket.drop(); await dees.close(); await dee.close()
        }

        static func checkSearch(_ client: Client<Kinds>) async throws {
            func numbers(_ conditions: AttributeCondition..., prefix: String? = nil) async throws -> [Int] {
                let filter = ActorFilter(keyPrefix: prefix, attributes: conditions), sort = ActorSort(.attribute("number"), descending: true)
                var page = try await client.parcel.list(filter, sort: sort)
                // A later release may rebuild its index in the background.
                try await until("the index") { page = try await client.parcel.list(filter, sort: sort); return page.unindexed == 0 }
                return page.actors.compactMap(\.state?.number)
            }
            same(try await numbers(AttributeCondition("stage", Parcel.Stage.paid)), [5, 3], "by an enumeration")
            same(try await numbers(AttributeCondition("owner", .prefix, "ü-"), AttributeCondition("isEven", true)), [4, 2], "by text and a Boolean")
            same(try await numbers(AttributeCondition("tags", "n4")), [4], "by a list")
            same(try await numbers(AttributeCondition("due", .less, past + 2), prefix: "org-0/"), [0], "by a date and a key")
            same(try await numbers(AttributeCondition("weight", .greaterOrEqual, 1.5)), [5, 4, 3], "by a number")
            try await client.parcel("org-0", "0").pay()
            let counts = try await client.parcel.count(by: [.attribute("stage")])
            same(counts.groups.map { "\($0.values[.attribute("stage")] ?? "") \($0.count)" }.sorted(), ["open 3", "paid 3"], "groups")
            same(try await client.job.list(ActorFilter(statuses: ["retrying"], step: "call")).actors.map(\.key.parts), [["retrying"]], "by step")
            expect(try await ask("GET", "/v2/actors/parcel/org-1,1").json["expiresAt"]?.string ?? "" > "2200", "expiresAt")
        }

        static func checkSchedules(_ client: Client<Kinds>, filled: Date) async throws {
            let schedules = try await client.clock("c").schedules().sorted { $0.name < $1.name }
            same(schedules.map(\.expression), Clock.forms.map(\.0), "cron expressions")
            for (index, schedule) in schedules.enumerated() {
                var calendar = Calendar(identifier: .gregorian)
                calendar.timeZone = TimeZone(secondsFromGMT: [2, -5, 0, 1, 0, 0, 0][index] * 3_600)!
                let next = Date(schedule.next), day = calendar.component(.day, from: next), weekday = calendar.component(.weekday, from: next)
                let left = calendar.range(of: .day, in: .month, for: next)!.count - day, hour = calendar.component(.hour, from: next)
                let isWorkday = (2...6).contains(weekday)
                let fits: [Bool] = [
                    left == 0 && hour == 0, left < 3 && isWorkday && hour == 9, abs(day - 15) < 2 && isWorkday, weekday == 2 && (8...14).contains(day),
                    weekday == 6 && left < 7, left == 2 && day < 28, weekday == 1 && hour == 0,
                ]
                expect(fits[index] && next > filled - 60, "\(schedule.expression) comes at \(next)")
            }
        }

        static func checkCallers(_ client: Client<Kinds>, _ notes: [String: String], isRecent: Bool) async throws {
            same(try await ask("POST", "/actors/notes/i/actions/who", as: notes["token"] ?? "").json["output"]?.string, "shop", "a stored token")
            same(try await ask("POST", "/actors/notes/j/actions/who", as: notes["token"] ?? "").status, 403, "its keys")
            same(try await ask("GET", "/whoami", as: notes["revoked"] ?? "").status, 401, "a revoked token")
            same(try await ask("POST", "/actors/inbox/i/queues/go", #"{"body":1}"#, as: jwt("eve", team: "blue")).status, 403, "authorize")
            // An event's ID is remembered for seven days.
            if isRecent { same("\(try await deliver("github", "e-1", "pushed"))", notes["event"], "a repeated event") }
            _ = try await deliver("stripe", "e-3", "paid"); _ = try await deliver("stripe", "e-3", "paid")
            same(try await deliver("custom", "e-4", "")["ignored"]?.boolean, true, "an ignored event")
            try await client.inbox("i").send(1, to: \.go)
            same(try await result(client.inbox("i")), [
                "first jwt:ada red traced", "pushed webhook:github", "second shop", "third jwt:ada red", "posted webhook:plain", "paid webhook:stripe",
            ], "senders")
            expect(try await ask("GET", "/v2/actors/job/supplier").json["parent"]?.description.contains("buyer") == true, "parent")
            expect(try await ask("GET", "/v2/actors/ledger/rate").json["callers"]?.description.contains("rate-1") == true, "callers")
        }

        static func checkRuns(_ client: Client<Kinds>, isRecent: Bool) async throws {
            let gate = try await ask("GET", "/limits/gate%2Fa").json
            expect(gate["override"]?["concurrency"]?.integer == 0 && gate["waiting"]?.integer == 3, "a closed limit: \(gate)")
            try await ask("DELETE", "/limits/gate%2Fa")
            try await until("the limit opens") { try await client.ledger("gate").snapshot().state.lines.count == 3 }
            same(try await client.ledger("gate").snapshot().state.lines, ["gate-c", "gate-a", "gate-b"], "the order of a limit")
            // The longest period of a rate is 366 days.
            if isRecent { same(try await waiting("quota"), 1, "a used rate") }
            try await ask("POST", "/limits/quota", #"{"rate":99,"periodSeconds":1}"#)
            try await until("the rate admits") { try await client.ledger("rate").snapshot().state.lines == ["rate-1", "rate-2"] }

            try await client.job("picky").send(7, to: \.go)
            try await client.job("stoppable").send("now", to: \.stop)
            try await client.job("supplier").send(10, to: \.go)
            expect(try await client.job("worker").steer(.redeliver(queue: "dead"), repeating: ["*"]).changed, "redeliver")
            try await client.job("retrying").steer(.retryNow)
            for (name, output) in [("picky", "7 3"), ("stoppable", "stopped"), ("buyer", "40"), ("worker", "mended"), ("retrying", "attempt 2")] {
                same(try await result(client.job(name)), output, name)
            }
            try await until("the booking runs again") { try await client.job("booking").snapshot().run?.status == "running" }
            try await client.job("booking").steer(.cancel(rollback: true))
            for name in ["cancelled", "booking"] {
                try await wait(client.job(name), "cancelled")
                same(try await client.job(name).snapshot().state.log, [#"somebody true ["book"]"#], "onCancel of \(name)")
                expect(try await ask("GET", "/v2/actors/job/\(name)/history").text.contains("rollback"), "the compensation of \(name)")
            }
        }
    }

    // MARK: What a provider and a browser would do

    /// HMAC-SHA256 with `secret`.
    static func hmac(_ text: String) -> [UInt8] {
        let primes = (2...311).filter { number in !(2..<number).contains { number % $0 == 0 } }.map(Double.init)
        func fraction(_ root: Double) -> UInt32 { UInt32((root - root.rounded(.down)) * 4_294_967_296) }
        func turned(_ word: UInt32, _ bits: UInt32) -> UInt32 { word >> bits | word << (32 - bits) }
        func digest(_ message: [UInt8]) -> [UInt8] {
            var bytes = message + [0x80], state = primes.prefix(8).map { fraction($0.squareRoot()) }
            while bytes.count % 64 != 56 { bytes.append(0) }
            bytes += withUnsafeBytes(of: UInt64(message.count * 8).bigEndian, Array.init)
            for start in stride(from: 0, to: bytes.count, by: 64) {
                var w = (0..<16).map { index in bytes[(start + 4 * index)...].prefix(4).reduce(UInt32(0)) { $0 << 8 | UInt32($1) } }, v = state
                for i in 16..<64 {
                    let low: UInt32 = turned(w[i - 15], 7) ^ turned(w[i - 15], 18) ^ (w[i - 15] >> 3)
                    let high: UInt32 = turned(w[i - 2], 17) ^ turned(w[i - 2], 19) ^ (w[i - 2] >> 10)
                    w.append(w[i - 16] &+ low &+ w[i - 7] &+ high)
                }
                for i in 0..<64 {
                    let (a, b, c, e, f, g) = (v[0], v[1], v[2], v[4], v[5], v[6])
                    let first: [UInt32] = [v[7], turned(e, 6) ^ turned(e, 11) ^ turned(e, 25), g ^ (e & (f ^ g)), fraction(cbrt(primes[i])), w[i]]
                    let second: [UInt32] = [turned(a, 2) ^ turned(a, 13) ^ turned(a, 22), (a & b) | (c & (a | b))]
                    let sum = first.reduce(0, &+)
                    v = [second.reduce(sum, &+), a, b, c, v[3] &+ sum, e, f, g]
                }
                state = zip(state, v).map(&+)
            }
            return state.flatMap { withUnsafeBytes(of: $0.bigEndian, Array.init) }
        }
        let key = Array(secret.utf8) + [UInt8](repeating: 0, count: 64 - secret.utf8.count)
        return digest(key.map { $0 ^ 0x5C } + digest(key.map { $0 ^ 0x36 } + Array(text.utf8)))
    }

    /// A blocking WebSocket to an IPv4 address. The Swift client cannot continue the session of another process.
    struct Socket {
        let file = socket(AF_INET, Int32(SOCK_STREAM.rawValue), 0)
        init(_ node: String) throws {
            guard let url = URL(string: node), let host = url.host, let port = url.port else { throw ActorError("url", node) }
            var address = sockaddr_in(), patience = timeval(tv_sec: 20, tv_usec: 0), head: [UInt8] = []
            (address.sin_family, address.sin_port) = (sa_family_t(AF_INET), UInt16(port).bigEndian)
            address.sin_addr.s_addr = inet_addr(host == "localhost" ? "127.0.0.1" : host)
            setsockopt(file, SOL_SOCKET, SO_RCVTIMEO, &patience, socklen_t(MemoryLayout<timeval>.size))
            let status = withUnsafeBytes(of: address) { connect(file, $0.baseAddress!.assumingMemoryBound(to: sockaddr.self), socklen_t($0.count)) }
            guard status == 0 else { throw ActorError("socket", node) }
            put(Array("""
                GET /connect HTTP/1.1\r\nHost: \(host):\(port)\r\nUpgrade: websocket\r\nConnection: Upgrade\r\nSec-WebSocket-Version: 13\r
                Sec-WebSocket-Key: AAAAAAAAAAAAAAAAAAAAAA==\r\nSec-WebSocket-Protocol: apus.v1.json\r\n\r\n
                """.utf8))
            while head.suffix(4) != [13, 10, 13, 10], let byte = take(1) { head += byte }
        }
        func put(_ bytes: [UInt8]) { _ = write(file, bytes, bytes.count) }
        func take(_ count: Int) -> [UInt8]? {
            var bytes = [UInt8](repeating: 0, count: count)
            return count == 0 || recv(file, &bytes, count, Int32(MSG_WAITALL)) == count ? bytes : nil
        }
        func send(_ text: String) {
            let count = text.utf8.count, size: [UInt8] = count < 126 ? [0x80 | UInt8(count)] : [0xFE, UInt8(count >> 8), UInt8(count & 255)]
            put([0x81] + size + [0, 0, 0, 0] + Array(text.utf8))
        }
        func receive() -> RawJSON? {
            guard let head = take(2), let size = head[1] == 126 ? take(2) : [head[1]], let body = take(size.reduce(0) { $0 << 8 | Int($1) }) else { return nil }
            return head[0] == 0x81 ? RawJSON(bytes: body) : receive()
        }
        func drop() { close(file) }
    }
}
