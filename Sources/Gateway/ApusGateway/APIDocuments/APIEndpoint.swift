import ApusBase
import ApusProtocol

/// An HTTP method and a path below an actor's path, with the types of its request and response.
struct APIEndpoint {
    enum Content { case json(TypeShape), events(TypeShape), bytes }

    var name: String
    var summary: String?
    /// A sentence that the description has in addition to the scope.
    var warning: String?
    var method: String = "POST"
    var path: String
    var query: [String: TypeShape] = [:]
    var request: Content?
    var isRequestRequired: Bool = true
    var response: Content
    var scope: AccessScopes = .call
    /// For an endpoint of a task, the path that replaces the actor's path.
    var taskRoot: String?

    /// One endpoint for each operation definition (A88). It omits actions and queues, which `all(of:)` lists
    /// by name, the routes that `onRequest` defines, and the operations that need a WebSocket.
    static let builtIn: [APIEndpoint] = OperationDefinition.all
        .filter { !["call", "send", "http", "connect", "disconnect", "signal"].contains($0.name) }
        .map(derived)

    /// The endpoints that report backlogs. They have no operation definition.
    static let tasks: [APIEndpoint] = [
        APIEndpoint(
            name: "list", summary: "List the tasks that have steps or workers", method: "GET", path: "",
            query: ["after": .string, "limit": .integer], response: .json(.document(TaskDocument.Page.self)),
            scope: .read, taskRoot: "/tasks"),
        APIEndpoint(
            name: "get", summary: "Read the backlog and the workers of a task", method: "GET", path: "",
            response: .json(.document(TaskDocument.self)), scope: .read, taskRoot: "/tasks/{task}"),
    ]

    /// Whether applications use the endpoint. The others have a `kind` parameter, which limits the size.
    var isListedForEachKind: Bool {
        ["", "/await", "/cancel", "/history", "/streams/{name}", "/blobs", "/blobs/{id}"].contains(path)
    }

    private static let actor: TypeShape = .document(ActorDocument.self)
    private static let status: TypeShape = .named(.literals(["completed", "timedOut"]), "Apus.WaitStatus")
    private static let messageOptions: [String: TypeShape] = [
        "wait": .boolean, "timeoutMs": .integer, "delayMs": .integer, "priority": .integer,
        "dedupKey": .string,
    ]

    /// Returns the endpoints whose paths contain the kind's name.
    static func all(of kind: DeclaredKind) -> [APIEndpoint] {
        var all: [APIEndpoint] = builtIn.filter(\.isListedForEachKind).map { $0.withTypes(of: kind) }
        func add(_ verb: String, _ route: String, _ name: String, _ input: TypeShape?, _ response: Content) {
            let path: String = route + ActorKey.percentEncoded(name)
            all.append(APIEndpoint(name: "\(verb) \(name)", path: path, response: response))
            all[all.count - 1].request = input.map(Content.json)
            if route == "/events/" { all[all.count - 1].method = "GET" }
        }
        for action in kind.actions {
            let value: TypeShape = action.output ?? .unknown
            let response: Content = action.isStream ? .events(value) : .json(.members(["output": value]))
            add("call", "/actions/", action.name, action.input, response)
        }
        for queue in kind.queues {
            let message: TypeShape = .members(["body": queue.input ?? .unknown], optional: messageOptions)
            let reply: [String: TypeShape] = [
                "id": .integer, "status": status, "response": queue.output ?? .unknown,
            ]
            add("send", "/queues/", queue.name, message, .json(.members(optional: reply)))
        }
        for event in kind.events {
            add("follow", "/events/", event.name, nil, .events(event.output ?? .unknown))
        }
        // The gateway transfers a whole blob with several operations, so these routes have no definition.
        var upload = APIEndpoint(name: "upload", path: "/blobs", response: .json(.document(Blob.self)))
        upload.query = ["name": .string]
        upload.request = .bytes
        return all + [upload, .init(name: "download", method: "GET", path: "/blobs/{id}", response: .bytes)]
    }

    private func withTypes(of kind: DeclaredKind) -> APIEndpoint {
        var typed: APIEndpoint = self
        if path == "/await" {
            let result: [String: TypeShape] = ["output": kind.output ?? .unknown, "status": Self.status]
            typed.query = ["timeoutMs": .integer]
            typed.response = .json(.members(optional: result))
        } else if path.isEmpty, method != "DELETE" {
            // A state that an earlier release stored can lack members, and the `follow` scope omits `queues`.
            let types: [String: TypeShape] = ["state": kind.state.relaxed(\.shape), "queues": .map(.integer)]
            typed.response = .json(Self.actor.relaxed(as: "Apus.\(kind.name).Description") { types[$0.name] })
            guard method == "PUT" else { return typed }
            // A caller that may not read the actor receives an empty object.
            let created: TypeShape = Self.actor.relaxed(as: "Apus.\(kind.name).Creation") {
                types[$0.name] ?? $0.shape
            }
            typed.request = kind.input.map(Content.json)
            typed.response = .json(created)
        }
        return typed
    }

    /// Derives an endpoint from the definition's route and example.
    private static func derived(from definition: OperationDefinition) -> APIEndpoint {
        // OpenAPI cannot select an operation by a query parameter, so such a route uses its reserved action.
        let route: OperationRoute? = definition.route?.selector == nil ? definition.route : nil
        var members: [String: TypeShape] = inputMembers(of: definition)
        var input: TypeShape?
        var output: TypeShape = .unknown
        let operation = try? definition.parse(OperationArguments(Payload(definition.example ?? "null")))
        switch operation {
        case .read(let read): output = .output(of: read)
        case .history: output = .document(HistoryDocument.self)
        case .destroy, .connection: output = .map(.unknown)
        case .blob(.list): output = .members(["blobs": .array(.document(Blob.self)), "more": .boolean])
        case .database(let request) where request.command == .query:
            input = .document(DatabaseDocuments.Query.self)
            output = .document(DatabaseDocuments.Result.self)
        case .steer where route != nil, .delete:
            for name in ["by", "ifRun", "ifMatch"] { members[name] = .string }
            output = .document(SteeringOutcome.self)
        case .job(let request): (input, output) = shapes(of: request)
        default: if route == nil || definition.reply == .single { output = .members(["output": .unknown]) }
        }
        let isQuery = route?.hasInputInURL == true
        let isJob = definition.scope == .work
        // An example shows only one use of an operation, so it cannot tell which members are required.
        if input == nil, !isQuery, !members.isEmpty { input = .members(optional: members) }
        return APIEndpoint(
            name: definition.name, summary: definition.summary, warning: warning(about: operation),
            method: route?.method ?? "POST",
            path: route?.target ?? "/actions/" + definition.action,
            query: members.filter { isQuery && $0.key != route?.placeholder },
            request: input.map(Content.json), isRequestRequired: isJob,
            response: definition.reply == .streamed ? .events(output) : .json(output),
            scope: definition.scope,
            taskRoot: isJob && definition.reply == .streamed
                ? "/v2/actors/\(ActorAddress.taskKind)/{task}" : nil)
    }

    private static func warning(about operation: ActorRequest.Operation?) -> String? {
        let rawPages: String = """
            The pages are unscrubbed: they can contain deleted rows, which `apus actors export` erases.
            """
        switch operation {
        case .read(let read) where read is ExportDatabaseChunk: return rawPages
        case .database(let request) where request.command == .read: return rawPages
        default: return nil
        }
    }

    /// Returns the types of a worker's request and of its response.
    private static func shapes(of request: JobRequest) -> (TypeShape?, TypeShape) {
        var required = ["lease": TypeShape.string]
        var optional = inputMembers(of: request.definition)
        var output: TypeShape = .named(
            .members(optional: ["next": .document(JobAssignment.self)]), "Apus.JobReceipt")
        switch request {
        case .work: return (.members(["worker": .string], optional: optional), .document(WorkEvent.self))
        case .start: output = .document(JobAssignment.self)
        case .beat: optional["values"] = .array(.unknown)
        case .finish:
            optional["error"] = .document(JobError.self)
            optional["released"] = .boolean
            optional["next"] = .boolean
        case .blob:
            required["op"] = .named(.literals(["get", "read", "write", "abort"]), "Apus.JobBlobOperation")
            for name in ["bytes", "name", "contentType"] { optional[name] = .string }
            // The type of the output depends on `op`.
            required["id"] = .string
            optional["size"] = .integer
            output = .unknown
        }
        return (.members(required, optional: optional), .members(["output": output]))
    }

    private static func inputMembers(of definition: OperationDefinition) -> [String: TypeShape] {
        let example: JSONValue? = try? JSONValue(Array((definition.example ?? "null").utf8))
        guard case .object(let members)? = example else { return [:] }
        return members.reduce(into: [:]) { shapes, member in
            // A member of a body can have any type if the parser accepts an object in its place.
            let other: Payload = Payload(encoding: members.merging([member.key: [:]]) { $1 })
            let isAny: Bool =
                definition.route?.method != "GET" && (try? definition.parse(.init(other))) != nil
            let scalar: TypeShape? = [.string, .boolean, .integer].first { $0.matches(member.value) }
            shapes[member.key] = isAny ? .unknown : scalar ?? .unknown
        }
    }
}

/// The output of `job/start`.
private struct JobAssignment: Codable {
    var input: JSONValue, step: String, attempt: Int, idempotencyKey: String, leaseMs: Int
    var checkpoint: JSONValue?, timeoutMs: Int?, traceparent: String?, stream: String?
    /// Only the `next` job in the output of `job/finish` has a lease.
    var lease: String?
}

private struct JobError: Codable {
    var type: String?, message: String?, retryable: Bool?, retryAfterMs: Int?, traceback: String?
}

extension TypeShape {
    /// Infers the shape of a document of the protocol.
    static func document<Document: Codable>(_ type: Document.Type) -> TypeShape {
        let schema: String = #"{"anyOf":[{"type":"string","format":"date-time"},{"type":"integer"}]}"#
        let instant: TypeHints = TypeHints(schema: Array(schema.utf8))
        return TypeProbe(recordsNames: true) { $0 == Instant.self ? instant : nil }.shape(of: type)
    }

    fileprivate static func output<Read: ReadOperation>(of _: Read) -> Self { .document(Read.Output.self) }

    static func members(_ required: [String: Self] = [:], optional: [String: Self] = [:]) -> Self {
        let all: [(key: String, value: Self)] = optional.merging(required) { $1 }.sorted { $0.key < $1.key }
        return .object(all.map { Field(name: $0, shape: $1, isOptional: required[$0] == nil) }, isWhole: true)
    }

    /// Makes each field of a named object optional for which `change` returns a shape.
    fileprivate func relaxed(as name: String? = nil, _ change: (Field) -> TypeShape?) -> TypeShape {
        guard case .named(.object(let fields, let isWhole), let type) = self else { return self }
        let changed: [Field] = fields.map { old in
            change(old).map { Field(name: old.name, shape: $0, isOptional: true) } ?? old
        }
        return .named(.object(changed, isWhole: isWhole), name ?? type)
    }
}
