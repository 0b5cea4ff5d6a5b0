// swift-format-ignore-file
// The program that wrote the archive of release 0.4.0, with the upgrade steps of later releases applied.
import Apus
import ApusAgents
import ApusClient
import ApusHTTP
import ApusNode
import Foundation

enum Release0_4 {
    static let deploy = 3
    static let ages = Duration.days(73_000), unfinishedBlob = String(repeating: "ab", count: 16)
    /// Three chunks, each with different content.
    static let film = (0..<600_000).map { UInt8($0 / 1_000 % 251) }

    // MARK: Changed states

    struct Holder<Value: DurableState>: DurableActor {
        typealias State = Value
        struct Actions: Declarations {
            let put = Action<Value, NoOutput> { turn, value in turn.state = value }
            let get = Query<Value> { $0.state }
        }
    }
    struct Profile1: DurableState {
        struct Address: Codable, Sendable { var id: Int, zip: String, door: String }
        var title = "", fax = "", nickname = "", addresses: [Address] = []
    }
    /// Does not read `nickname` and `door`.
    struct Profile2: DurableState {
        struct Address: Codable, Sendable { var id: Int, postcode: String }
        static let renames: [PropertyChange] = [.renamed("subject", formerly: "title"), .renamed("addresses.*.postcode", formerly: "zip")]
        static let propertyChanges = renames + [.removed("fax")]
        var subject = "", addresses: [Address] = []
    }
    struct Profile3: DurableState {
        struct Address: Codable, Sendable { var id: Int, postcode: String, door: String }
        static let propertyChanges = Profile2.renames
        var subject = "", fax = "erased", nickname = "", addresses: [Address] = []
    }
    struct Account1: DurableState { var amount = 0 }
    /// The migration gives a wrong amount if it is skipped or repeated.
    struct Account2: DurableState {
        static let stateMigrations = [StateMigration(from: Account1.self) { Account2(amount: $0.amount * 100) }]
        var amount = 0
    }
    protocol Tally: DurableState { var count: Int { get set }; var note: String { get } }
    struct WideTally: Tally { var count = 0, note = "" }
    struct NarrowTally: Tally { var count = 0; var note: String { "" } }

    struct Issue: DurableActor {
        struct State: DurableState { var reminders = 0 }
        struct Queues: Declarations { let inbox = Queue<String>(formerly: "mail"), go = Queue<Int>() }
        struct Actions: Declarations {
            let remind = Action<NoInput, NoOutput>(formerly: "escalate", access: .internal) { turn in turn.state.reminders += 1 }
            let plan = Action<Bool, NoOutput> { turn, isDue in turn.schedule(after: isDue ? .zero : ages, named: "deadline") { $0.remind() } }
        }
        let formerNames: [FormerName] = [.kind("issue", formerly: "ticket"), .schedule("deadline", formerly: "sla")]
        let migrations: [SQL] = ["CREATE TABLE first (id INTEGER)", "CREATE TABLE second (id INTEGER)"]
        let retention = RetentionPolicy(completed: ages, from: .endOfRun)
        func run(_ workflow: inout Workflow<Self>) async throws -> String {
            _ = try await workflow.next("wait", from: \.go)
            return try await workflow.next("read", from: \.inbox).body
        }
    }

    // MARK: Blobs

    struct Album: DurableActor {
        struct State: DurableState { var files: [Blob] = [] }
        struct Queues: Declarations { let mail = Queue<Blob>(), go = Queue<Int>() }
        struct Actions: Declarations {
            let attach = Action<Blob, NoOutput> { turn, file in turn.state.files.append(try turn.blobs.get(file.id)) }
            let note = Action<String, NoOutput> { turn, text in
                let file = turn.blobs.store(text.utf8, name: "turn")
                turn.state.files.append(file)
            }
            let fetch = AsyncAction<String, Blob> { context, text in try await context.blobs.store(text.utf8, name: "action") }
        }
        let options = ActorOptions(creation: .explicit, uploadBytesMax: 1 << 20)
        var webhooks: [Webhook<Self>] {
            [Webhook("mail", to: \.mail, signature: .custom { _ in true }) { request in
                WebhookMessage(key: ["a"], eventID: "e-1") { blobs in blobs.store((request.form("text") ?? "").utf8, name: "webhook") }
            }.bodyLimit(bytes: 2 << 20)]
        }
        func run(_ workflow: inout Workflow<Self>) async throws -> [Blob] {
            let made = try await workflow.step("make") { attempt in
                try await attempt.blobs.store(name: "step") { writer in for word in ["in ", "parts"] { try await writer.write(word.utf8) } }
            }
            try await workflow.step("hang", timeout: nil) { attempt in
                guard deploy < 3 else { return }
                _ = try await attempt.blobs.store("interrupted".utf8, name: "interrupted")
                try await Task.sleep(for: .days(365))
            }
            return [made, try await workflow.next("mail", from: \.mail).body]
        }
    }

    // MARK: Runs, limits and calls

    /// `Role` only distinguishes the kinds.
    struct Ledger<Role>: DurableActor {
        struct State: DurableState { var lines: [String] = [] }
        struct Queues: Declarations { let lines = Queue<String>() }
        struct Actions: Declarations {
            let add = Action<String, Int>(access: .internal) { turn, line in turn.state.lines.append(line); return line.count }
            let refuse = Action<NoInput, NoOutput> { _ in throw ActorError("refused", "refused") }
        }
        func onDestroy(_ turn: inout Turn<Self>) { turn.call(\Kinds.ledger, "destroyed") { $0.add("parked") } }
        func run(_ workflow: inout Workflow<Self>) async throws {
            try await workflow.loop("lines") { loop in
                let line = try await loop.next("wait", from: \.lines).body
                try await loop.turn("keep") { $0.state.lines.append(line) }
            }
        }
    }

    /// Its key is the limit and its name. The first letter of the name is the tenant.
    struct Sender: DurableActor {
        func run(_ workflow: inout Workflow<Self>) async throws {
            let group = workflow.key.parts[0], name = workflow.key.parts[1]
            let limit: StepLimit = switch group {
            case "fair": .concurrency("fair", 1).fairness(key: String(name.prefix(1))).priority(["urgent": 1, "low": -1][name] ?? 0)
            case "both": .concurrency("both/tenant", 1).and(.concurrency("both", 1))
            default: .rate("rates", 99, per: .seconds(1)).rate(2, per: .days(366), cost: 2)
            }
            try await workflow.step("send", limit: limit) { _ in } commit: { turn in turn.call(\Kinds.ledger, group) { $0.add(name) } }
        }
    }

    /// Its key says what it waits for.
    struct Job: DurableActor {
        struct Item: Codable, Sendable, Identifiable { var id: Int }
        struct State: DurableState { var log: [Int] = [] }
        struct Queues: Declarations {
            let go = Queue<Int>(), quotes = CompletableQueue<String, Int>(), work = Queue<Int>(deadLetter: "dead"), dead = Queue<Int>()
        }
        func onUnreadMessages(_ turn: inout Turn<Self>, _ messages: inout UnreadMessages<Self>) throws { turn.state.log += try messages.take(from: \.work) }
        func count<Value: Tally>(_ workflow: inout Workflow<Self>, from start: Value) async throws -> String {
            try await workflow.loop("count", state: start) { (loop, tally) -> LoopStep<String> in
                let number = try await loop.next("add", from: \.go).body
                tally.count += number
                return number == 0 ? .done("\(tally.count) \(tally.note)") : .again
            }
        }
        func run(_ workflow: inout Workflow<Self>) async throws -> String {
            switch workflow.key.parts[0] {
            case "tally":
                if deploy == 2 { return try await count(&workflow, from: NarrowTally()) }
                return try await count(&workflow, from: WideTally(note: "of deploy \(deploy)"))
            case "renamed":
                if deploy == 1 { try await workflow.step("old") { _ in try await Task.sleep(for: .zero) } } else { try await workflow.removed("old", was: .step, abandoningAttempt: true) }
                return try await workflow.step(deploy == 1 ? "send" : "deliver", formerly: deploy == 1 ? nil : "send") { (attempt) -> String in
                    if deploy < 3 { throw RetryAfter(ages, attempt.idempotencyKey) }
                    return "\(attempt.number) \(attempt.idempotencyKey)"
                }
            case "items":
                return try await workflow.forEach("items", over: (deploy < 3 ? [1, 2, 3] : [3, 1, 2]).map(Item.init)) { (branch, item) -> String in
                    let mark = try await branch.step("mark") { "\(item.id)@\(deploy)" }
                    _ = try await branch.next("wait", from: \.go) { $0 == item.id }
                    return mark
                }.joined(separator: " ")
            case "pages":
                let count = try await workflow.forEach("pages", startingAt: 0, limit: 1) { (page, cursor) -> ItemPage<Int, Int> in
                    ItemPage(try await page.step("list") { [cursor, cursor + 1] }, next: cursor < 4 ? cursor + 2 : nil)
                } each: { (branch, item: Int) in
                    if item == 3 { _ = try await branch.next("wait", from: \.go) }
                    try await branch.turn("note") { $0.state.log.append(item * 10 + deploy) }
                }
                return "\(count)"
            case "batch": return "\(try await workflow.batch("collect", from: \.go, upTo: 3, window: ages).map(\.body))"
            case "supplier":
                _ = try await workflow.next("wait", from: \.go)
                let question = try await workflow.next("question", from: \.quotes)
                try await question.complete(question.body.count)
                try await workflow.endIfQueuesAreEmpty("end", returning: "empty")
                return question.body
            case "buyer":
                try await workflow.send("earlier", "ordinary", to: \.quotes, of: \Kinds.job, "supplier")
                return "\(try await workflow.request("quote", "lamp", to: \.quotes, of: \Kinds.job, "supplier", priority: 5, deduplicationKey: "a/b"))"
            case "caller":
                try await workflow.turn("relay") { turn in
                    turn.call(\Kinds.ledger, "refusing") { $0.refuse() }
                    turn.create(\Kinds.absent, "x")
                    turn.call(\Kinds.late, "called") { $0.add("by a turn") }
                    turn.send("sent", to: \.lines, of: \Kinds.late, "sent")
                    turn.destroy(\Kinds.ledger, "parked")
                }
                return "\(try await workflow.call("ask", \Kinds.late, "asked") { $0.add("by a run") })"
            default:
                try? await workflow.loop("fails") { loop -> Void in _ = try await loop.next("take", from: \.work); throw ActorError("no", "no") }
                return "\(try await workflow.next("again", from: \.work).body)"
            }
        }
    }

    // MARK: Agents

    /// Calls the tool that the prompt names, and otherwise repeats the prompt, its files or the results of its tools.
    struct Parrot: ChatModel {
        func respond(to request: ModelRequest, onDelta: ModelDeltaHandler) async throws -> ModelResponse {
            let last = request.messages.last ?? .user("")
            if last.text == "refuse" { throw ModelError(.invalidRequest, "refused") }
            var usage = TokenUsage(inputTokens: 10, outputTokens: 3)
            usage.reasoningTokens = 2
            if last.toolResults.isEmpty, let tool = request.tools.first(where: { $0.name == last.text }) {
                let arguments = tool.name == "sign" ? #"{"text":"forms"}"# : #"{"task":"sign"}"#
                let call = MessagePart.toolCall(ToolCall(id: "call-\(request.messages.count)", name: tool.name, arguments: arguments))
                return ModelResponse(message: ChatMessage(role: .assistant, parts: [call]), finishReason: .toolCalls, usage: usage)
            }
            let files = request.fileContents.values.map { String(decoding: $0, as: UTF8.self) }
            let text = last.toolResults.first?.content ?? ([last.text] + files).joined(separator: " ")
            try await onDelta(.text(text))
            return ModelResponse(message: .assistant(text), finishReason: .stop, usage: usage)
        }
    }
    struct Clerk: ChatAgent {
        struct Words: Codable, Sendable { var text: String }
        let options = ActorOptions(uploadBytesMax: 1 << 10)
        func run(_ workflow: inout Workflow<Self>) async throws {
            try await workflow.chat(model: Parrot(), tools: [
                .step("sign", "Signs", needsApproval: true) { (words: Words) in "signed \(words.text)" },
                .agent("delegate", "Delegates", kind: \Kinds.deputy, key: "deputy", sharesApprovals: true),
            ])
        }
    }
    struct Deputy: SubAgent {
        func run(_ workflow: inout Workflow<Self>) async throws {
            try await workflow.chat(model: Parrot(), tools: [
                .step("sign", "Signs", needsApproval: true) { (words: Clerk.Words) in "signed \(words.text)" },
            ])
        }
    }

    struct Kinds: Registry {
        let profile = Holder<Profile3>(), account = Holder<Account2>(), late = Ledger<Int>(), absent = Ledger<Bool>()
        let issue = Issue(), album = Album(), ledger = Ledger<Void>(), sender = Sender(), job = Job(), clerk = Clerk(), deputy = Deputy()
    }
    struct Stub: DurableActor {
        struct Queues: Declarations { let other = Queue<String>() }
        func run(_ workflow: inout Workflow<Self>) async throws { try await workflow.loop("lines") { _ = try await $0.next("wait", from: \.other) } }
    }
    /// Lacks the kind `absent`, and the action and the queue of `late`.

    struct Program: ReleasedProgram {
        static let environment: [String: String] = ["APUS_OPERATOR_TOKEN": operatorToken]
        static func serve() async throws { try await ApusNode.run(Kinds()) }
        static func check() async throws { try await check(connect()) }

        static func same<Value: Equatable>(_ found: Value, _ wanted: Value, _ what: String) { expect(found == wanted, "\(what): \(found), not \(wanted)") }
        static func until(_ what: String, _ holds: () async throws -> Bool) async throws {
            let end = ContinuousClock.now + .seconds(45)
            while ContinuousClock.now < end { if (try? await holds()) == true { return }; try await Task.sleep(for: .milliseconds(20)) }
            print("WRONG never: \(what)"); exit(1)
        }
        static func wait<Kind>(_ actor: ActorReference<Kind>, _ status: RunStatus) async throws {
            try await until("\(actor.address) is \(status.rawValue)") { try await actor.snapshot().run?.runStatus == status }
        }
        static func result<Kind>(_ actor: ActorReference<Kind>) async throws -> Kind.RunOutput where Kind.RunOutput: Codable & Sendable {
            try await wait(actor, .completed)
            return try await actor.awaitRun()
        }
        static func lines<Role>(_ ledger: ActorReference<Ledger<Role>>, _ wanted: [String]) async throws {
            try await until("\(ledger.address) has \(wanted)") { try await ledger.snapshot().state.lines.count >= wanted.count }
            same(try await ledger.snapshot().state.lines, wanted, "\(ledger.address)")
        }
        static func connect<R: Registry>() throws -> Client<R> {
            var configuration = ClientConfiguration()
            configuration.accessToken = operatorToken
            return try Client(R.self, node: node, configuration: configuration)
        }
        @discardableResult static func ask(_ method: String, _ path: String, _ body: String = "", _ headers: [String: String] = [:]) async throws -> RawJSON {
            let headers = headers.merging(["Authorization": "Bearer \(operatorToken)"]) { $1 }
            return RawJSON(bytes: try await HTTP.send(HTTPCall(method, node + path, headers: headers, body: Array(body.utf8))).body) ?? .null
        }
        static func attention(_ reason: String) async throws -> [String] {
            try await ask("GET", "/actors?attention=\(reason)")["actors"]?.elements?.compactMap { $0["key"]?.elements?.first?.string } ?? []
        }
        static func approval(_ chat: ActorReference<Clerk>) async throws -> Approval {
            var found: ToolUse?
            try await until("\(chat.address) awaits approval") {
                found = try await chat.transcript(nil).flatMap(\.toolUses).first { $0.state == .awaitingApproval }
                return found != nil
            }
            return Approval(id: found?.id ?? "", approved: true)
        }

        static func check(_ client: Client<Kinds>) async throws {
            let age = Int(Date().timeIntervalSince1970) - (try await client.account("filled").snapshot().state.amount)
            for (name, wanted) in [("changed", "second erased swift 2001 blue 1000 red"), ("dormant", "first 123 swift 1000 red 2000 blue")] {
                let profile = try await client.profile(name).get()
                same(([profile.subject, profile.fax, profile.nickname] + profile.addresses.flatMap { [$0.postcode, $0.door] }).joined(separator: " "), wanted, name)
            }
            for (name, wanted) in [("changed", 700), ("dormant", 700), ("new", 5)] { same(try await client.account(name).get().amount, wanted, "account \(name)") }
            let issue = client.issue("i")
            same(try await issue.schedules().count, 1, "a renamed schedule")
            try await issue.plan(true)
            try await until("the schedule is replaced") { try await issue.schedules().isEmpty }
            same(try await issue.snapshot().state.reminders, 1, "a renamed action")
            try await issue.send(1, to: \.go); same(try await result(issue), "letter", "a renamed queue")

            let album = client.album("a"), stored = try await album.snapshot().state.files + result(album), listed = try await album.blobs.list()
            same(listed.map { $0.name ?? "" }.sorted(), ["action", "film.mp4", "step", "turn", "webhook"], "blobs")
            same(stored.first.map { "\($0.contentType) \($0.size)" }, "video/mp4 600000", "a reference")
            var contents: [[UInt8]] = []
            for blob in stored + listed.filter({ $0.name == "action" }) { contents.append(try await album.blobs.bytes(of: blob)) }
            expect(contents == [film] + ["noted", "in parts", "attached", "fetched"].map { Array($0.utf8) }, "the contents of blobs")

            same(try await attention("failedAnswer"), ["done"], "failed answers"); same(try await attention("deadLetters"), ["worker"], "dead letters")
            expect(try await attention("approval").contains("deputy"), "open approvals")
            let talk = try await client.clerk("done").transcript(nil), asking = client.clerk("asking")
            same(talk.map { "\($0.prompt): \($0.answer.text)" }, ["sign: signed forms", "read: read of a file", "refuse: "], "a transcript")
            same(talk.flatMap { $0.files ?? [] }.map(\.name), ["a.txt"], "a prompt's files")
            expect(talk.allSatisfy { $0.createdAt != nil && $0.finishedAt != nil } && talk.first?.toolUses.first?.decidedBy != nil, "times and approvers")
            same(talk.first?.answer.usage.reasoningTokens, 4, "reasoning tokens")
            same(try await client.clerk("done").request("again", to: \.prompts).text, "again of a file", "an earlier file")
            try await asking.approve(approval(asking))
            try await until("a sub-agent answers") { try await asking.transcript(nil).map(\.answer.text) == ["signed forms"] }

            let tenant = try await ask("GET", "/limits/both%2Ftenant")
            expect(tenant["waiting"]?.integer == 1 && tenant["holders"]?.elements?.first?["awaitsOtherLimit"]?.boolean == true, "two limits: \(tenant)")
            // The longest period of a rate is 366 days.
            if age < 360 * 86_400 { same(try await ask("GET", "/limits/rates")["waiting"]?.integer, 1, "a used second rate") }
            try await ask("POST", "/limits/rates", #"{"rate":99,"periodSeconds":\#(366 * 86_400)}"#)
            for key in ["fair", "both"] { try await ask("DELETE", "/limits/\(key)") }
            try await lines(client.ledger("fair"), ["urgent", "a1", "b1", "a2", "b2", "a3", "low"])
            try await lines(client.ledger("both"), ["holder", "next"]); try await lines(client.ledger("rates"), ["first", "second"])

            let failures = try await ask("GET", "/v2/actors/job/renamed").description
            try await client.job("renamed").steer(.retryNow)
            let attempt = try await result(client.job("renamed")).split(separator: " ").map(String.init)
            expect(attempt.first == "3" && failures.contains(attempt.last ?? "none"), "the attempts and the key of a renamed step: \(attempt)")
            for (name, number) in [("tally", 0), ("items", 1), ("items", 3), ("pages", 1), ("batch", 3), ("supplier", 1)] { try await client.job(name).send(number, to: \.go) }
            try await client.job("worker").steer(.redeliver(queue: "dead"), repeating: ["*"])
            let results = ["tally": "3 of deploy 1", "items": "3@2 1@2 2@2", "pages": "6", "batch": "[1, 2, 3]", "supplier": "lamp", "buyer": "4", "caller": "8", "worker": "8"]
            for (name, wanted) in results { same(try await result(client.job(name)), wanted, name) }
            same(try await client.job("pages").snapshot().state.log, [2, 12, 22, 33, 43, 53], "the items of pages")
            same(try await client.job("supplier").snapshot().state.log, [8], "unread messages")
            same(try await ask("GET", "/v2/actors/job/caller")["undelivered"]?["count"]?.integer, 2, "undelivered calls")
            try await lines(client.late("called"), ["by a turn"]); try await lines(client.late("asked"), ["by a run"]); try await lines(client.late("sent"), ["sent"])
            try await client.ledger("parked").steer(.release); try await lines(client.ledger("destroyed"), ["parked"])
            await client.close()
        }
    }
}
