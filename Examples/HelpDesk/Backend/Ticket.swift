import ApusAgents
import ApusHTTP
import Foundation

/// One conversation with a customer. Its key is the tenant followed by the ticket's number.
struct Ticket: DurableActor {
    enum Status: String, Codable { case open, escalated, answered, resolved }
    struct Mail: Codable { var author: String, text: String, files: [Blob] = [] }
    struct Entry: Codable { var id: Int, mail: Mail, isReply: Bool, at: Timestamp, delivery: String? }
    struct Reply: Codable { var text: String, lastMail: Int }
    struct Search: Codable { var words: String }
    struct Arrival: Codable { var mail: Mail, address: String, subject: String, isUrgent: Bool }
    /// The JSON that the mail provider posts.
    struct Inbound: Decodable {
        struct File: Decodable { var name: String, type: String, content: Data }
        var id, tenant, ticket, name, address, subject, text: String
        var isUrgent: Bool, files: [File]
    }

    struct State: DurableState {
        var customer: String = "", address: String = "", subject: String = ""
        var status: Status = .open, dueAt: Timestamp? = nil, draft: String? = nil
        var lastMail: Int = 0, unsent: Int = 0
    }
    struct ConnectionPresence: Codable { var name: String }
    struct SearchAttributes: Declarations { let status = SearchAttribute { $0.status } }
    struct Queues: Declarations {
        let inbox = Queue<Arrival>()
        let draftRequests = Queue<Int>()
        let outbox = Queue<Entry>()
    }

    struct Actions: Declarations {
        let thread = Query<[Entry]> { try $0.db.query(Entry.self, "SELECT * FROM thread ORDER BY id") }
        let approve = Action<Reply, NoOutput> { turn, reply in
            try close(&turn, as: .answered, after: reply.lastMail)
            let mail = Mail(author: turn.caller?.claims?.string("name") ?? "Support", text: reply.text)
            turn.send(try append(mail, isReply: true, in: &turn), to: \.outbox)
            turn.state.unsent += 1
        }
        let resolve = Action<Int, NoOutput> { try close(&$0, as: .resolved, after: $1) }
        let escalate = Action<NoInput, NoOutput>(access: .internal) { $0.state.status = .escalated }
    }

    let model: any ChatModel, servicesURL: String, mailSecret: String
    let options: ActorOptions = ActorOptions(creation: .explicit)
    let retention: RetentionPolicy = RetentionPolicy(idle: .days(90))
    let migrations: [SQL] = ["CREATE TABLE thread (id INTEGER PRIMARY KEY, mail, isReply, at, delivery)"]

    var webhooks: [Webhook<Self>] {
        let signature: WebhookSignature = .hmacSHA256(header: "X-Signature", secrets: [mailSecret])
        let webhook = Webhook<Self>("mail", to: \.inbox, signature: signature) { request in
            let event = try request.decode(Inbound.self)
            return WebhookMessage(key: [event.tenant, event.ticket], eventID: event.id) { blobs in
                var files = event.files.map { blobs.store($0.content, name: $0.name, contentType: $0.type) }
                let text = String(event.text.unicodeScalars.prefix(8_000))
                if text != event.text { files.append(blobs.store(event.text.utf8, name: "full-text.txt")) }
                return Arrival(
                    mail: Mail(author: event.name, text: text, files: files), address: event.address,
                    subject: event.subject, isUrgent: event.isUrgent)
            }
        }
        return [webhook.bodyLimit(bytes: 30 << 20)]
    }

    func authorize(_ caller: Caller, _ request: AccessRequest) -> Bool {
        if case .send = request.operation { return false }
        guard let tenant = caller.claims?.string("tenant") else { return false }
        return request.key.parts.first == tenant && request.operation != .create
    }

    func authorizeSearch(_ caller: Caller) -> SearchPermission {
        caller.claims?.string("tenant").map { .keys(under: $0) } ?? .denied
    }

    func onConnect(_ turn: inout Turn<Self>, _ connection: inout ActorConnection<Self>, parameters: NoInput) {
        connection.presence = ConnectionPresence(name: turn.caller?.claims?.string("name") ?? connection.user)
    }

    /// Runs three consumers, so that a slow model or mail provider does not delay incoming mail.
    func run(_ workflow: inout Workflow<Self>) async throws {
        _ = try await workflow.join(
            "desk", failFast: true,
            Branch("receive") { try await $0.consume("mails", from: \.inbox, receive) },
            Branch("draft") { try await $0.consume("drafts", from: \.draftRequests, upTo: 1_000, draft) },
            Branch("send") { try await $0.consume("replies", from: \.outbox, send) })
    }

    private func receive(_ scope: inout Workflow<Self>, _ message: Message<Arrival, Never>) async throws {
        let arrival = message.body
        try await scope.turn("file") { turn in
            if turn.state.lastMail == 0 {
                turn.state = State(
                    customer: arrival.mail.author, address: arrival.address, subject: arrival.subject)
            }
            // Further mail can shorten the deadline, but never extends it.
            let sla: Duration = arrival.isUrgent ? .seconds(10) : .hours(4)
            if turn.now + sla < turn.state.dueAt ?? .distantFuture {
                turn.state.status = .open
                turn.state.dueAt = turn.now + sla
                turn.schedule(after: sla, named: "sla") { $0.escalate() }
            }
            turn.send(try Self.append(arrival.mail, isReply: false, in: &turn).id, to: \.draftRequests)
            turn.keep()
        }
    }

    private func draft(_ scope: inout Workflow<Self>, _ requests: [Message<Int, Never>]) async throws {
        let id = requests.last?.body
        let thread = try await scope.turn("read") {
            try $0.db.query(Entry.self, "SELECT * FROM thread WHERE id <= \(id) ORDER BY id DESC LIMIT 20")
        }
        let messages: [ChatMessage] = thread.reversed().map {
            $0.isReply ? .assistant($0.mail.text) : .user($0.mail.text, files: $0.mail.files)
        }
        let search: Tool<Self> = .step("searchArticles", "Search the help center") { (search: Search) in
            try await HTTP.post("\(servicesURL)/articles", json: search).json(String.self)
        }
        let result = try await scope.attempt("agent") {
            try await $0.generate(
                "reply", model: model, system: "Draft a short reply.", messages: messages, tools: [search])
        }
        // If the model fails, the draft is empty and staff write the reply.
        let text = (try? result.get().output) ?? ""
        try await scope.turn("propose") { turn in
            if turn.state.lastMail == id, turn.state.dueAt != nil { turn.state.draft = text }
        }
    }

    private func send(_ scope: inout Workflow<Self>, _ message: Message<Entry, Never>) async throws {
        let reply = message.body
        let mail = try await scope.turn("address") {
            ["to": $0.state.address, "subject": "Re: \($0.state.subject)", "text": reply.mail.text]
        }
        let quota: StepLimit = .rate("mail", 10, per: .seconds(1)).fairness(key: scope.key.parts[0])
        // The step retries through an outage. If the provider rejects the reply, staff must act.
        let result = try await scope.attempt("provider") { attempt in
            try await attempt.step("deliver", input: mail, limit: quota) { mail in
                _ = try await HTTP.post("\(servicesURL)/send", json: mail)
            }
        }
        let delivery = if case .success = result { "delivered" } else { "rejected" }
        try await scope.turn("record") { turn in
            try turn.db.execute("UPDATE thread SET delivery = \(delivery) WHERE id = \(reply.id)")
            turn.state.unsent -= 1
            if delivery == "rejected" { turn.state.status = .escalated }
        }
    }

    private static func append(_ mail: Mail, isReply: Bool, in turn: inout Turn<Self>) throws -> Entry {
        let id = turn.state.lastMail + 1
        try turn.db.execute("INSERT INTO thread VALUES (\(id), \(mail), \(isReply), \(turn.now), NULL)")
        turn.state.lastMail = id
        turn.state.draft = nil
        return Entry(id: id, mail: mail, isReply: isReply, at: turn.now, delivery: nil)
    }

    /// Stops the SLA timer, unless the caller has not seen the latest mail.
    private static func close(_ turn: inout Turn<Self>, as status: Status, after lastMail: Int) throws {
        guard lastMail == turn.state.lastMail else {
            throw ActorError("outdated", "This ticket has a new message. Read it, then try again.")
        }
        turn.state.status = status
        turn.state.dueAt = nil
        turn.state.draft = nil
        turn.cancelSchedule("sla")
        if status == .resolved { turn.unkeep() } else { turn.keep() }
    }
}
