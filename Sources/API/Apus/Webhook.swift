import ApusBase
import ApusProtocol

/// A route at `/webhooks/{kind}/{name}` that turns a provider's signed requests into queue messages.
///
/// The node checks the signature before it runs your code or creates an actor, and needs no access token.
///
/// ```swift
/// var webhooks: [Webhook<Self>] {
///     [
///         Webhook("stripe", to: \.payments, signature: .stripe(secrets: [secret])) { request in
///             let event = try request.decode(StripeEvent.self)
///             return WebhookMessage(event.payment, key: [event.customer], eventID: event.id)
///         }
///     ]
/// }
/// ```
public struct Webhook<Definition: DurableActor>: Sendable {
    let name: String
    private let queue: @Sendable () throws -> String
    private let signature: WebhookSignature
    private let acceptsClients: Bool
    private let handler: @Sendable (ActorHTTPRequest) async throws -> WebhookRoute.Message?
    private var respond: (@Sendable (ActorHTTPRequest) async throws -> ActorHTTPResponse?)?
    private var verify: (@Sendable (ActorHTTPRequest) async throws -> ActorHTTPResponse)?
    private var bodyBytesMax: Int?

    /// Declares a webhook.
    /// - Parameters:
    ///   - name: The last segment of the route's path.
    ///   - queue: The queue that receives the messages.
    ///   - signature: How the provider signs its requests.
    ///   - acceptsClients: Whether clients without the `operate` scope may also send to the queue. By default
    ///     they may not, because they could forge events.
    ///   - handler: Returns the message for a correctly signed request, or `nil` to ignore the event. It runs
    ///     outside any actor, for at most five seconds.
    public init<Body, Reply>(
        _ name: String, to queue: any KeyPath<Definition.Queues, QueueOf<Body, Reply>> & Sendable,
        signature: WebhookSignature, acceptsClients: Bool = false,
        _ handler: @escaping @Sendable (ActorHTTPRequest) async throws -> WebhookMessage<Body>?
    ) {
        self.name = name
        self.signature = signature
        self.acceptsClients = acceptsClients
        self.queue = { try DeclarationTable<Definition.Queues>.shared.name(queue) }
        self.handler = { try await handler($0)?.erased() }
        verify = signature.verify
        bodyBytesMax = signature.bodyBytesMax
    }

    /// Chooses the response to a correctly signed request. The node sends it when the message is durable.
    /// - Parameter respond: Returns a response with a complete body, or `nil` for the default response.
    public func response(
        _ respond: @escaping @Sendable (ActorHTTPRequest) async throws -> ActorHTTPResponse?
    ) -> Self {
        var webhook = self
        webhook.respond = respond
        return webhook
    }

    /// Responds to the `GET` and `HEAD` requests with which a provider verifies the URL.
    /// - Parameter verify: Returns a response with a complete body. The requests are not authenticated.
    public func verification(
        _ verify: @escaping @Sendable (ActorHTTPRequest) async throws -> ActorHTTPResponse
    ) -> Self {
        var webhook = self
        webhook.verify = verify
        return webhook
    }

    /// Sets the maximum size of a request body, up to 64 MiB. The default is 1 MiB, or 3 MiB for Meta and
    /// 25 MiB for GitHub.
    public func bodyLimit(bytes: Int) -> Self {
        var webhook = self
        webhook.bodyBytesMax = bytes
        return webhook
    }

    fileprivate func route(_ kind: ActorKind) throws -> WebhookRoute {
        if let bodyBytesMax, !(1...(64 << 20)).contains(bodyBytesMax) {
            throw ActorError.badRequest(
                "\(kind): the body limit of webhook \"\(name)\" is \(bodyBytesMax); expected 1 byte to 64 MiB"
            )
        }
        var route = WebhookRoute(
            kind: kind, name: name, queue: try queue(), scheme: signature.scheme,
            acceptsClients: acceptsClients
        ) { raw in try await WebhookBlobs.$kind.withValue(kind.name) { try await handle(raw) } }
        route.bodyBytesMax = bodyBytesMax
        route.handlesVerification = verify != nil
        return route
    }

    private func handle(_ raw: RawRequest) async throws -> WebhookRoute.Outcome {
        var request = try ActorHTTPRequest(raw)
        request.isWebhook = true
        guard request.method == .post else { return (nil, try await verify?(request).webhookResponse()) }
        guard try await signature.check?(request) ?? true else {
            throw ActorError(.invalidSignature, "the request's signature is invalid")
        }
        return try await request.formTextCheck.run {
            (try await handler(request), try await respond?(request)?.webhookResponse())
        }
    }
}

/// The message that a webhook delivers, and the actor that receives it.
public struct WebhookMessage<Body: Codable & Sendable>: Sendable {
    /// The body of the message to enqueue.
    public var body: Body
    /// The key of the actor, which is created if it does not exist.
    public var key: [String]
    /// The provider's ID for the event. The actor ignores deliveries that repeat an ID within 31 days.
    public var eventID: String
    var blobs: [BlobContent] = []

    /// Creates a message for the actor with `key`. `eventID` identifies repeated deliveries.
    public init(_ body: Body, key: [String], eventID: String) {
        self.body = body
        self.key = key
        self.eventID = eventID
    }

    fileprivate func erased() throws -> WebhookRoute.Message {
        // Reject an empty ID, because all such events would be dropped as duplicates of the first one.
        guard !eventID.isEmpty else { throw ActorError.validation("the event ID is empty", field: "eventID") }
        let actorKey: ActorKey
        do {
            actorKey = try ActorKey(key)
        } catch {
            throw ActorError.validation("\(error)", field: "key")
        }
        guard blobs.allSatisfy({ $0.blob.key == key }) else {
            throw ActorError.validation("the key was changed after blobs were stored", field: "key")
        }
        var message = WebhookRoute.Message(
            key: actorKey, body: Payload(try PayloadCoding.encode(body)), eventID: eventID)
        message.blobs = blobs
        return message
    }
}

extension WebhookMessage {
    /// Creates a message for the actor with `key`, which can be any `ActorKeyConvertible` value.
    @_disfavoredOverload
    public init(_ body: Body, key: some ActorKeyConvertible, eventID: String) {
        self.init(body, key: key.keyParts, eventID: eventID)
    }
}

/// The way in which a provider signs its webhook requests.
///
/// A request is valid if it matches any of the secrets, so you can rotate them. Empty secrets never match.
public struct WebhookSignature: Sendable {
    fileprivate var scheme: SignatureScheme?
    fileprivate var check: (@Sendable (ActorHTTPRequest) async throws -> Bool)?
    fileprivate var verify: (@Sendable (ActorHTTPRequest) async throws -> ActorHTTPResponse)?
    fileprivate var bodyBytesMax: Int?

    /// Verifies the `Stripe-Signature` header. Its timestamp must be within five minutes of the node's clock.
    public static func stripe(secrets: [String]) -> Self { Self(scheme: .init(.stripe, secrets: secrets)) }

    /// Verifies the Standard Webhooks headers or their `svix-` equivalents. The timestamp must be within five
    /// minutes of the node's clock.
    ///
    /// Each secret is a `whsec_` secret or a `whpk_` public key.
    public static func standardWebhooks(secrets: [String]) -> Self {
        Self(scheme: .init(.standardWebhooks, secrets: secrets))
    }

    /// Verifies GitHub's `X-Hub-Signature-256` header.
    public static func github(secrets: [String]) -> Self {
        Self(scheme: .init(hubFormat, secrets: secrets), bodyBytesMax: 25 << 20)
    }

    /// Verifies the `X-Slack-Signature` header, and responds to Slack's URL verification automatically.
    public static func slack(secrets: [String]) -> Self { Self(scheme: .init(.slack, secrets: secrets)) }

    /// Verifies the `x-zm-signature` header, and responds to Zoom's URL validation automatically.
    public static func zoom(secrets: [String]) -> Self { Self(scheme: .init(.zoom, secrets: secrets)) }

    /// Verifies Meta's `X-Hub-Signature-256` header, and responds to URL verification requests whose token
    /// equals `verifyToken`.
    public static func meta(secrets: [String], verifyToken: String) -> Self {
        var signature = Self(scheme: .init(hubFormat, secrets: secrets), bodyBytesMax: 3 << 20)
        let tokens = SignatureScheme(hubFormat, secrets: [verifyToken]).secrets.map(\.exact)
        signature.verify = { request in
            guard let token = request.query("hub.verify_token"), tokens.contains(token.exact) else {
                throw ActorError(.forbidden, "hub.verify_token does not match the webhook's verify token")
            }
            return .text(request.query("hub.challenge") ?? "")
        }
        return signature
    }

    private static let hubFormat: SignatureScheme.Format = .header(
        name: "X-Hub-Signature-256", prefix: "sha256=")

    /// Verifies that `header` contains `prefix` followed by the HMAC-SHA256 of the body, in hexadecimal or
    /// Base64.
    public static func hmacSHA256(header: String, prefix: String = "", secrets: [String]) -> Self {
        Self(scheme: .init(.header(name: header, prefix: prefix), secrets: secrets))
    }

    /// Verifies requests with a closure that returns whether a request is authentic. The closure receives
    /// unauthenticated requests, so treat their content as untrusted.
    public static func custom(_ check: @escaping @Sendable (ActorHTTPRequest) async throws -> Bool) -> Self {
        Self(check: check)
    }
}

extension KindDefinition {
    func webhookRoutes() throws -> [WebhookRoute] {
        var names: Set<String> = []
        return try definition.webhooks.map { webhook in
            guard !webhook.name.isEmpty, names.insert(webhook.name).inserted else {
                throw ActorError.badRequest(
                    "\(name): the webhook name \"\(webhook.name)\" is empty or used twice")
            }
            return try webhook.route(try ActorKind(name))
        }
    }
}
