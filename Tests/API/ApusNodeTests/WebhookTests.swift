import Apus
import ApusClient
import ApusGateway
import ApusHTTP
import ApusNode
import ApusProtocol
import ApusTesting
import Foundation
import Logging
import Testing

private struct Account: DurableActor {
    struct Event: Codable, Sendable { var id: String, account: String? }
    struct Queues: Declarations {
        let payments = Queue<String>(), notes = Queue<String>(), chats = Queue<Int>()
    }

    var webhooks: [Webhook<Self>] {
        [
            Webhook("stripe", to: \.payments, signature: .stripe(secrets: ["whsec_test"])) { request in
                let event = try request.decode(Event.self)
                if event.id == "trap" { return [WebhookMessage<String>]()[event.id.count] }
                return event.account.map { WebhookMessage(event.id, key: [$0], eventID: event.id) }
            },
            Webhook(
                "custom", to: \.notes, signature: .custom { $0.headers[.authorization] == "Basic eDp5" },
                acceptsClients: true
            ) {
                WebhookMessage(
                    String(decoding: $0.body, as: UTF8.self), key: ["a"], eventID: $0.query("id") ?? "")
            },
            Webhook("slack", to: \.chats, signature: .slack(secrets: ["s"])) { _ in nil }
                .response { .text($0.form("text") ?? "", status: .accepted) }.bodyLimit(bytes: 100),
            Webhook("zoom", to: \.chats, signature: .zoom(secrets: ["old", "s"])) { _ in nil },
            Webhook("meta", to: \.chats, signature: .meta(secrets: ["s"], verifyToken: "word")) { _ in nil },
        ]
    }
}

/// An actor whose run ends after it receives one event.
private struct Build: DurableActor {
    struct Push: Codable, Sendable { var id: String, at: Date? }
    struct Queues: Declarations { let pushes = Queue<Push>(capacity: 1) }

    var webhooks: [Webhook<Self>] {
        [
            Webhook("github", to: \.pushes, signature: .github(secrets: ["s"])) { request in
                let push = try request.decode(Push.self)
                if push.id == "slow" { usleep(1_500_000) }
                return WebhookMessage(push, key: ["a"], eventID: push.id)
            }
        ]
    }

    func run(_ workflow: inout Workflow<Self>) async throws -> Push {
        try await workflow.next("push", from: \.pushes).body
    }
}

private struct Bank: Registry { let account = Account(), build = Build() }

@Suite("Webhooks on a node that requires tokens", .timeLimit(.minutes(2)))
struct WebhookTests {
    private struct Provider {
        static let operatorToken = String(repeating: "k", count: 40)
        var address: String

        func send(
            _ method: String, _ path: String, _ body: String = "", headers: [String: String]
        ) async throws -> HTTPAnswer {
            try await HTTP.send(HTTPCall(method, address + path, headers: headers, body: Array(body.utf8)))
        }

        func post(_ body: String, secret: String = "whsec_test") async throws -> HTTPAnswer {
            let now = UInt64(Date().timeIntervalSince1970)
            let header = SignatureScheme(.stripe, secrets: [secret]).headers(
                signing: Array(body.utf8), now: now)[0]
            return try await send(
                "POST", "/webhooks/account/stripe", body, headers: [header.name: header.value])
        }

        /// Posts a webhook request with the content type of a form, which is curl's default for any body.
        func post(_ path: String, _ format: SignatureScheme.Format, _ body: String) async throws -> HTTPAnswer
        {
            var headers = ["Content-Type": "application/x-www-form-urlencoded"]
            let now = UInt64(Date().timeIntervalSince1970)
            for header in SignatureScheme(format, secrets: ["s"]).headers(signing: Array(body.utf8), now: now)
            {
                headers[header.name] = header.value
            }
            return try await send("POST", "/webhooks/" + path, body, headers: headers)
        }

        func sendAsOperator(_ path: String, _ body: String? = nil) async throws -> HTTPAnswer {
            try await send(
                body == nil ? "GET" : "POST", path, body ?? "",
                headers: ["Authorization": "Bearer \(Self.operatorToken)"])
        }
    }

    private func withNode(_ body: (Provider) async throws -> Void) async throws {
        var configuration = ApusNode.Configuration(data: NSTemporaryDirectory() + "apus-\(UUID())", port: 0)
        defer { try? FileManager.default.removeItem(atPath: configuration.data) }
        configuration.operatorToken = Provider.operatorToken
        configuration.logger = Logger(label: "test") { _ in SwiftLogNoOpLogHandler() }
        let node = try await ApusNode.start(Bank(), configuration)
        try await body(Provider(address: node.address))
        try await node.stop()
    }

    @Test("A handler may take longer for a large body")
    func handlerMayTakeLongerForALargeBody() async throws {
        let github = SignatureScheme.Format.header(name: "X-Hub-Signature-256", prefix: "sha256=")
        let event = #"{"id": "slow"}"# + String(repeating: " ", count: 1 << 20)
        try await withNode { (provider) async throws in
            #expect(try await provider.post("build/github", github, event).status == 200)
        }
    }

    @Test("Only a signed event creates an actor and each event arrives once")
    func onlyASignedEventCreatesAnActorAndEachEventArrivesOnce() async throws {
        try await withNode { (provider) async throws in
            let event = #"{"id": "evt_1", "account": "a"}"#
            #expect(try await provider.post(event, secret: "guess").status == 400)
            #expect(try await provider.post(#"{"id": "evt_0"}"#).text == #"{"ignored":true}"#)
            #expect(try await provider.post(#"{"id": 1}"#).status == 400)
            #expect(try await provider.sendAsOperator("/actors/account/a").status == 404)
            let statuses = try await withThrowingTaskGroup { group in
                for _ in 0..<8 { group.addTask { try await provider.post(event).status } }
                return try await group.reduce(into: Set<Int>()) { $0.insert($1) }
            }
            #expect(statuses == [200])
            let longID = String(repeating: "x", count: 1_000)
            #expect(try await provider.post(#"{"id": "\#(longID)", "account": "a"}"#).status == 200)
            #expect(try await provider.sendAsOperator("/actors/account/a").text.contains(#""payments":2"#))
        }
    }

    @Test("A client cannot forge an event by writing to the queue")
    func aClientCannotForgeAnEventByWritingToTheQueue() async throws {
        struct Created: Decodable { var token: String }
        try await withNode { (provider) async throws in
            let token = try await provider.sendAsOperator("/access", #"{"may":"call"}"#).json(Created.self)
                .token
            for (queue, status) in [("payments", 403), ("notes", 200)] {
                let answer = try await provider.send(
                    "POST", "/actors/account/a/queues/\(queue)", #"{"body":"x"}"#,
                    headers: ["Authorization": "Bearer \(token)"])
                #expect(answer.status == status)
            }
            #expect(
                try await provider.sendAsOperator("/actors/account/a/queues/payments", #"{"body":"x"}"#)
                    .status
                    == 200)
        }
    }

    @Test("A custom check receives the headers and the query")
    func aCustomCheckReceivesTheHeadersAndTheQuery() async throws {
        try await withNode { (provider) async throws in
            let cases = [
                ("?id=1", "Basic eDp5", 200), ("?id=2", "Basic eDp6", 400), ("", "Basic eDp5", 400),
                ("2", "", 404),
            ]
            for (suffix, header, status) in cases {
                let answer = try await provider.send(
                    "POST", "/webhooks/account/custom" + suffix, "a=b", headers: ["Authorization": header])
                #expect(answer.status == status, "\(suffix): \(answer.text)")
            }
        }
    }

    @Test("An event that keeps trapping does not block other events")
    func anEventThatKeepsTrappingDoesNotBlockOtherEvents() async throws {
        try await withNode { (provider) async throws in
            for _ in 0..<4 { #expect(try await provider.post(#"{"id": "trap"}"#).status == 500) }
            #expect(try await provider.post(#"{"id": "evt_1", "account": "a"}"#).status == 200)
        }
    }

    @Test("A webhook responds to verification requests, and chooses its response and its limit")
    func webhookChoosesItsResponse() async throws {
        try await withNode { (provider) async throws in
            let slack = #"{"type":"url_verification","challenge":"c"}"#
            #expect(try await provider.post("account/slack", .slack, slack).text == #"{"challenge":"c"}"#)
            let zoom = #"{"event":"endpoint.url_validation","payload":{"plainToken":"t"}}"#
            let code = "61f074c3fcd0a129debe8f2b1c6f66d8824d615cf8397cc192eb58a8b0367889"
            let members: [String: String] = try await provider.post("account/zoom", .zoom, zoom).json()
            #expect(members == ["plainToken": "t", "encryptedToken": code])
            #expect(try await provider.post("account/zoom", .slack, zoom).status == 400)
            for (name, token, status) in [("meta", "word", 200), ("meta", "", 403), ("zoom", "word", 405)] {
                let path = "/webhooks/account/\(name)?hub.challenge=17&hub.verify_token=\(token)"
                let answer = try await provider.send("GET", path, headers: [:])
                #expect(answer.status == status && (answer.text == "17") == (status == 200))
            }
            for (name, body, status) in [
                ("slack", "ssl_check=1&token=t", 200), ("slack", "token=t&ssl_check=1", 200),
                ("slack", "text=ssl_check=1", 400), ("slack", #"{"text":"&ssl_check=1&"}"#, 400),
                ("zoom", "ssl_check=1", 400),
            ] {
                let unsigned = try await provider.post("account/\(name)", .stripe, body)
                #expect(unsigned.status == status && unsigned.text.isEmpty == (status == 200), "\(body)")
            }
            let command = try await provider.post("account/slack", .slack, "user=1&text=a+%26+b")
            #expect(command.status == 202 && command.text == "a & b")
            #expect(try await provider.post("account/slack", .slack, slack + slack + slack).status == 413)
        }
    }

    @Test("Events in any form outlast a full queue and an ended run")
    func eventsOutlastFullQueue() async throws {
        let events = [
            (#"{"id":"1","at":1798357200}"#, "2026-12-27T07:40:00Z"),
            ("payload=%7B%22id%22%3A%22a+b%22%7D", #""a b""#), ("id=field&other=1", #""field""#),
            (#"{"id":"large","K":1,"\u212a":"\#(String(repeating: "x", count: 1 << 20))"}"#, #""large""#),
        ]
        let github = SignatureScheme.Format.header(name: "X-Hub-Signature-256", prefix: "sha256=")
        try await withNode { (provider) async throws in
            for (body, _) in events {
                try #require(try await provider.post("build/github", github, body).status == 200)
                _ = try await provider.sendAsOperator("/actors/build/a/await", "")
            }
            for (_, expected) in events {
                let result = try await provider.sendAsOperator("/v2/actors/build/a/await", "").text
                #expect(result.contains(expected))
                try #require(
                    try await provider.sendAsOperator("/v2/actors/build/a/restart", "").status == 200)
            }
        }
    }

    @Test("An event ID is remembered for 31 days, even after its actor is destroyed")
    func eventIDOutlivesItsActor() async throws {
        let node = try await TestNode(Bank())
        for (days, isNew) in [(0, true), (30, false), (3, true)] {
            try await node.advance(by: .seconds(days * 86_400))
            try await node.sendWebhook("github", of: \.build, body: #"{"id":"1"}"#)
            let exists = (try? await node.client.build("a").snapshot()) != nil
            #expect(exists == isNew, "after \(days) days")
            if exists { try await node.client.build("a").destroy() }
        }
    }
}

private struct Mailroom: DurableActor {
    struct Queues: Declarations { let letters = Queue<Int>() }
    var provider: String

    var webhooks: [Webhook<Self>] {
        [Webhook(provider, to: \.letters, signature: .custom { _ in true }) { _ in nil }]
    }
}

private struct PostOffice: Registry { var mailroom = Mailroom(provider: "old") }

@Suite("Webhooks on a test node", .timeLimit(.minutes(2)))
struct TestNodeWebhookTests {
    @Test("A deploy replaces the webhooks that are served over HTTP")
    func deployReplacesHTTPWebhooks() async throws {
        let node = try await TestNode(PostOffice())
        try node.deploy(PostOffice(mailroom: Mailroom(provider: "new")))
        for (name, status) in [("old", 404), ("new", 200)] {
            let response = try await HTTP.send(HTTPCall("POST", "\(node.url)/webhooks/mailroom/\(name)"))
            #expect(response.status == status)
        }
        await node.stop()
    }
}
