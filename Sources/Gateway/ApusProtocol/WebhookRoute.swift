import ApusBase

/// A type-erased webhook declaration, which the gateway serves.
package struct WebhookRoute: Sendable {
    /// The queue message that the webhook's handler produced for an event.
    package struct Message: Sendable {
        package var key: ActorKey
        package var body: Payload
        package var eventID: String
        /// The blobs to which the body refers.
        package var blobs: [BlobContent] = []

        package init(key: ActorKey, body: Payload, eventID: String) {
            self.key = key
            self.body = body
            self.eventID = eventID
        }
    }

    /// A complete response to the provider.
    package struct Response: Sendable {
        package var status: Int
        package var headers: [RawHeader]
        package var body: [UInt8]

        package init(status: Int, headers: [RawHeader], body: [UInt8]) {
            self.status = status
            self.headers = headers
            self.body = body
        }
    }

    /// The result of a webhook handler. `message` is `nil` if the event is ignored, and `response` is `nil`
    /// to send the default response.
    package typealias Outcome = (message: Message?, response: Response?)

    package var kind: ActorKind
    package var name: String
    package var queue: String
    /// The signature scheme, or `nil` if `handle` verifies the signature itself.
    package var scheme: SignatureScheme?
    /// Whether clients may also send messages to the queue.
    package var acceptsClients: Bool
    /// The maximum size of a request body, or `nil` for the gateway's limit.
    package var bodyBytesMax: Int?
    /// Whether `handle` also receives the unsigned `GET` and `HEAD` requests with which providers verify a
    /// URL.
    package var handlesVerification: Bool = false
    /// The webhook handler that the actor kind declares.
    package var handle: @Sendable (RawRequest) async throws -> Outcome

    package init(
        kind: ActorKind, name: String, queue: String, scheme: SignatureScheme?, acceptsClients: Bool,
        handle: @escaping @Sendable (RawRequest) async throws -> Outcome
    ) {
        self.kind = kind
        self.name = name
        self.queue = queue
        self.scheme = scheme
        self.acceptsClients = acceptsClients
        self.handle = handle
    }

    package var path: String { "/webhooks/\(kind.name)/\(ActorKey.percentEncoded(name))" }
}

/// The signature format and the secrets that are used to verify a webhook provider's requests.
package struct SignatureScheme: Sendable {
    package enum Format: Sendable {
        case stripe
        case standardWebhooks
        case slack
        case zoom
        /// A header that contains `prefix` followed by the body's signature in hexadecimal or base64.
        case header(name: String, prefix: String)
    }

    /// How far a signed timestamp may be from the node's clock.
    package static let toleranceSeconds: UInt64 = 300

    package var format: Format
    /// The signing secrets. Empty ones are dropped, because anyone could use them to forge a signature.
    package let secrets: [String]

    package init(_ format: Format, secrets: [String]) {
        self.format = format
        // Trim whitespace, because a secret that was read from a file usually ends with a line break.
        self.secrets = secrets.map {
            String($0.drop(while: \.isWhitespace).reversed().drop(while: \.isWhitespace).reversed())
        }
        .filter { !$0.isEmpty }
    }
}
