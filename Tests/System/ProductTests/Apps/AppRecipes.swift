import Apus
import Foundation

enum Tenant {
    @TaskLocal static var current: String?
}

struct TenantMiddleware: StepMiddleware {
    func handle(_ step: RunningStep, next: NextStepHandler) async throws {
        try await Tenant.$current.withValue(step.key.parts.first) { try await next() }
    }
}

struct InvoiceRun: DurableActor {
    var send: @Sendable () async throws -> Void = { print("sent for \(Tenant.current ?? "unknown")") }

    func run(_ workflow: inout Workflow<Self>) async throws {
        try await workflow.sleep("due", for: .days(30))
        try await workflow.step("send") { try await send() }
    }
}

struct Invoicing: Registry {
    let invoice = InvoiceRun()
    let stepMiddleware: [any StepMiddleware] = [TenantMiddleware()]
}

protocol Cipher: Sendable {
    static func seal(_ bytes: Data) throws -> Data
    static func open(_ bytes: Data) throws -> Data
}

struct Sealed<Value: Codable & Equatable & Sendable, Key: Cipher>: Codable, Equatable, Sendable {
    var value: Value

    init(_ value: Value) { self.value = value }

    init(from decoder: any Decoder) throws {
        let sealed = try decoder.singleValueContainer().decode(Data.self)
        value = try JSONDecoder().decode(Value.self, from: Key.open(sealed))
    }

    func encode(to encoder: any Encoder) throws {
        let json = JSONEncoder()
        json.outputFormatting = .sortedKeys
        var container = encoder.singleValueContainer()
        try container.encode(Key.seal(json.encode(value)))
    }
}

struct Payout<Key: Cipher>: DurableActor {
    typealias Input = Sealed<String, Key>
    let transfer: @Sendable (String) async throws -> Void

    func run(_ workflow: inout Workflow<Self>) async throws {
        let account = try workflow.requiredInput
        try await workflow.step("transfer", input: account) { account in try await transfer(account.value) }
        try await workflow.sleep("dispute-period", for: .days(14))
    }
}

struct ExportWatcher: DurableActor {
    let downloadURL: @Sendable () async throws -> String?

    func run(_ workflow: inout Workflow<Self>) async throws -> String {
        try await workflow.withDeadline("deadline", in: .days(1)) { work in
            try await work.loop("poll") { loop in
                if let url = try await loop.step("check", { try await downloadURL() }) { return .done(url) }
                try await loop.sleep("pause", for: .hours(1))
                return .again
            }
        }
    }
}

struct Purchase: DurableActor {
    enum Card: String, Codable { case pending, authorized, declined, failed, cancelled }
    struct State: DurableState { var card = Card.pending }
    struct Actions: Declarations {
        let authorization = AsyncAction<NoInput, Card> { context in
            _ = try await context.wait(within: .seconds(20)) { $0.card != .pending }
            return try await context.state.card
        }
    }
    let authorizeCard: @Sendable () async throws -> Bool
    let ship: @Sendable () async throws -> Void

    func run(_ workflow: inout Workflow<Self>) async throws {
        let isAuthorized = try await workflow.step("authorize") {
            try await authorizeCard()
        } commit: { turn, isAuthorized in
            turn.state.card = isAuthorized ? .authorized : .declined
        }
        guard isAuthorized else { return }
        try await workflow.sleep("packing", for: .days(1))
        try await workflow.step("ship") { try await ship() }
    }

    func onFailure(_ turn: inout Turn<Self>, _ failure: RunFailure) throws {
        if failure.subject == .run, turn.state.card == .pending { turn.state.card = .failed }
    }

    func onCancel(_ turn: inout Turn<Self>, _ cancellation: RunCancellation) throws {
        if turn.state.card == .pending { turn.state.card = .cancelled }
    }
}

protocol LinkSigner: Sendable {
    func signature(of text: String) -> String
    func isValid(_ signature: String, of text: String) -> Bool
}

struct Expense: DurableActor {
    /// The address of the approver.
    typealias Input = String
    struct Decision: Codable, Sendable {
        var link: String
        var isApproved: Bool
    }
    struct Queues: Declarations { let decisions = Queue<Decision>() }
    let options = ActorOptions(creation: .explicit)
    let signer: any LinkSigner
    let mail: @Sendable (_ address: String, _ url: String) async throws -> Void

    var webhooks: [Webhook<Self>] {
        let signature = WebhookSignature.custom { request in
            let text = "\(request.query("link") ?? ""):\(request.query("key") ?? "")"
            return signer.isValid(request.query("signature") ?? "", of: text)
        }
        let form = """
            <form method="post">
            <button name="approve" value="yes">Approve</button>
            <button name="approve" value="no">Reject</button>
            </form>
            """
        let decide = Webhook<Self>("decide", to: \.decisions, signature: signature) { request in
            let choices = ["approve=yes": true, "approve=no": false]
            guard let isApproved = choices[String(decoding: request.body, as: UTF8.self)] else {
                throw ActorError.validation("approve must be yes or no", field: "approve")
            }
            let key = try JSONDecoder().decode([String].self, from: Data((request.query("key") ?? "").utf8))
            let link = request.query("link") ?? ""
            return WebhookMessage(Decision(link: link, isApproved: isApproved), key: key, eventID: link)
        }
        return [
            decide.verification { _ in .text(form, headers: [.contentType: "text/html"]) }
                .response { _ in .text("Thank you. Only the first decision counts.") }
        ]
    }

    func run(_ workflow: inout Workflow<Self>) async throws -> Bool {
        let key = String(decoding: try JSONEncoder().encode(workflow.key.parts), as: UTF8.self)
        let link = workflow.uuid()
        try await workflow.step("mail", input: try workflow.requiredInput) { approver in
            let escapedKey = key.addingPercentEncoding(withAllowedCharacters: .alphanumerics) ?? ""
            let query = "key=\(escapedKey)&link=\(link)&signature=\(signer.signature(of: "\(link):\(key)"))"
            try await mail(approver, "https://shop.example/webhooks/expense/decide?\(query)")
        }
        let decision = try await workflow.next("decision", from: \.decisions, within: .days(7)) {
            $0.link == link
        }
        return decision?.body.isApproved ?? false
    }
}
