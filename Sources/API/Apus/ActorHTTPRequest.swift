import ApusBase
import ApusProtocol
import HTTPTypes

/// An HTTP request that `DurableActor.onRequest` handles.
public struct ActorHTTPRequest: Sendable {
    /// The method, path and headers. The path excludes the URL prefix that identifies the actor, and includes
    /// the query string.
    public var head: HTTPRequest
    /// The body, exactly as the client sent it.
    public var body: [UInt8]
    /// Whether the request is a webhook delivery. For webhooks, `decode` also accepts a form as
    /// the body, and reads numeric dates as Unix times.
    var isWebhook: Bool = false
    let formTextCheck: FormTextCheck = FormTextCheck()

    /// Creates a request from its head and body.
    public init(head: HTTPRequest, body: [UInt8] = []) {
        self.head = head
        self.body = body
    }

    init(_ raw: RawRequest) throws(ActorError) {
        guard let method = HTTPRequest.Method(raw.method) else { throw .badRequest("the method is invalid") }
        var fields = HTTPFields()
        for header in raw.headers {
            if let name = HTTPField.Name(header.name) {
                fields.append(HTTPField(name: name, value: header.value))
            }
        }
        let authority = raw.headers.first { $0.name.lowercased() == "host" }?.value
        head = HTTPRequest(
            method: method, scheme: nil, authority: authority, path: raw.target, headerFields: fields)
        body = raw.body
    }

    /// The HTTP method.
    public var method: HTTPRequest.Method { head.method }
    /// The request headers.
    public var headers: HTTPFields { head.headerFields }

    /// The decoded, non-empty segments of the path: `["files", "a b"]` for `/files/a%20b?x=1`.
    public var path: [String] { RawRequest.path(of: head.path ?? "") ?? [] }

    /// The decoded value of the first query parameter with this name. As in HTML forms, `+` is a space.
    public func query(_ name: String) -> String? {
        let query = (head.path ?? "").utf8.drop { $0 != UInt8(ascii: "?") }.dropFirst()
        return FormPart.fields(of: Array(query)).first { $0.name == name }?.validText
    }

    /// Returns the body as JSON. A webhook's form is converted to an object of strings, unless its only field
    /// is `payload`, in which case the value of that field is returned.
    private func bodyAsJSON() throws -> [UInt8] {
        guard isWebhook, isForm, body.contains(UInt8(ascii: "=")) else {
            return UserText.removingUTF8Mark(body)
        }
        let fields: [(String, String)] = try formFields()
        if fields.count == 1, case ("payload", let payload) = fields[0] { return Array(payload.utf8) }
        return try PayloadCoding.encode(Dictionary(fields) { first, _ in first })
    }

    /// Decodes the body as JSON, like the input of an action.
    ///
    /// In a webhook, the body can also be a form, and a `Date` that is a number is a Unix time.
    /// - Throws: `actor.validation_error`, which the client receives with status 400.
    public func decode<Value: Decodable>(_ type: Value.Type) throws -> Value {
        let json = try bodyAsJSON()
        do throws(JSONError) {
            _ = try JSONScanner.validate(json.span)
            // Reject duplicate JSON keys. Webhooks are exempt, because a provider's end users may control the
            // keys in its events.
            if !isWebhook, let duplicate = DuplicateMembers.first(in: json.span) { throw duplicate }
        } catch {
            throw ActorError.validation("the body is \(UserJSON.explain(error, in: json))", field: "body")
        }
        if isWebhook { return try PayloadCoding.decodeForeign(type, from: json) }
        return try PayloadCoding.decodeInput(type, from: json)
    }
}

/// The return type of the default `onRequest`. It indicates that the kind does not handle HTTP requests.
public struct NoRequestHandler: Sendable {
    /// Produces a compiler error that names the right result type.
    @available(*, unavailable, message: "return ActorHTTPResponse from `onRequest`")
    public init() {}

    init(marking _: Void) {}
}

extension DurableActor where OnRequestOutput == NoRequestHandler {
    /// The default implementation, which marks the kind as having no HTTP handler.
    public func onRequest(_ context: ActionContext<Self>, _ request: ActorHTTPRequest) -> NoRequestHandler {
        NoRequestHandler(marking: ())
    }
}

extension KindDefinition {
    var handlesRequests: Bool { Definition.OnRequestOutput.self == ActorHTTPResponse.self }

    /// An `onRequest` method with the wrong signature.
    var onRequestMiss: NearMiss? {
        guard !handlesRequests else { return nil }
        let hasOtherResult = Definition.OnRequestOutput.self != NoRequestHandler.self
        let methods: [TypeMember] = TypeMember.all(of: definition).filter {
            $0.name == "onRequest" && $0.isMethod
        }
        guard hasOtherResult || !methods.isEmpty else { return nil }
        let isIntended: Bool = methods.contains { $0.mentions(["ActorHTTPRequest", "ActorHTTPResponse"]) }
        return NearMiss(
            """
            \(name): `onRequest` has the wrong signature and would never be called; write `func onRequest(_ \
            context: ActionContext<Self>, _ request: ActorHTTPRequest) async throws -> ActorHTTPResponse`
            """, isCertain: hasOtherResult || isIntended)
    }
}

extension TypedInstance {
    @concurrent package func respond(to request: RawRequest, _ driver: any ActionDriver) async throws {
        let request = try ActorHTTPRequest(request)
        let check = request.formTextCheck
        let context = ActionContext(instance: self, driver: driver, formTextCheck: check)
        let output = try await check.run { try await definition.onRequest(context, request) }
        try await (output as? ActorHTTPResponse ?? ActorHTTPResponse(status: .notFound)).send(to: driver)
    }
}
