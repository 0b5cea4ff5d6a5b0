extension OperationDefinition {
    package static let all: [OperationDefinition] =
        [getOrCreate, describe, history, destroy, action, send, request] + reserved

    /// The operations that are sent as reserved actions (`apus:NAME`) instead of having their own frame type.
    package static let reserved: [OperationDefinition] =
        [
            awaitRun, readStream, delete, ReadPreviousHistory.definition, ReadSavedRun.definition,
            ReadHistoryPage.definition, ListFirings.definition, ListQueues.definition,
            ListMessages.definition, ListStreams.definition, ListOwedRollbacks.definition,
            ReadDeletionPlan.definition, ReadAdvice.definition, ExportRows.definition,
            ExportDatabaseChunk.definition,
            ExportContents.definition, ListSchedules.definition, InternalCall.definition,
        ] + Steering.definitions + DatabaseRequest.definitions + ConnectionRequest.definitions
        + BlobRequest.definitions + JobRequest.definitions

    package static let getOrCreate: OperationDefinition = .init(
        "start", "PUT", "Create the actor unless it exists", example: "null", scope: .call,
        activation: .creates, repetition: .needsIdentity, label: "create"
    ) { .getOrCreate(input: $0.document == .null ? nil : $0.document) }

    package static let describe: OperationDefinition = .init(
        "get", "GET", "Describe the actor and its run", scope: .follow
    ) { _ in .describe }

    package static let history: OperationDefinition = .init(
        "history", "GET /history", "Read the history of the run"
    ) { _ in .history }

    package static let destroy: OperationDefinition = .init(
        "destroy", "DELETE", "Delete the actor, even if it is kept", scope: .operate, activation: .wakes,
        repetition: .needsIdentity, label: "destroy"
    ) { _ in .destroy }

    package static let action: OperationDefinition = .init(
        "call", "POST /actions/{name}", "Call an action or a query", example: "1", scope: .call,
        activation: .creates, repetition: .needsIdentity, reply: .singleOrStreamed, needsCode: true,
        label: "action"
    ) { try .init(calling: $0.urlValues["name"] ?? "", input: $0.document) }

    package static let send: OperationDefinition = .init(
        "send", "POST /queues/{name}", "Send a message", example: #"{"body":1}"#, scope: .call,
        activation: .creates, repetition: .needsIdentity, needsCode: true, label: "send"
    ) { try MessageMembers.operation($0) }

    /// The operation that passes an HTTP request to `onRequest`. Its parser reads only the method and target;
    /// the gateway adds the headers and the body.
    package static let request: OperationDefinition = .init(
        "http", "ANY /request", "Pass an HTTP request to `onRequest`", scope: .call, activation: .creates,
        repetition: .needsIdentity, reply: .streamed, needsCode: true, label: "request"
    ) { .http(RawRequest(method: $0.urlValues["method"] ?? "GET", target: $0.urlValues["target"] ?? "/")) }

    package static let awaitRun: OperationDefinition = .init(
        "await-run", "POST /await", "Wait for the output of the run", scope: .call, activation: .watches,
        label: "await"
    ) { _ in .awaitRun }

    package static let readStream: OperationDefinition = .init(
        "stream", "GET /streams/{name}", "Read a durable stream",
        example: #"{"name":"log","from":"oldest","wait":false}"#, scope: .call, reply: .streamed,
        label: "read stream"
    ) {
        .readStream(
            try .object(["name": $0.string("name"), "from": $0.string("from"), "wait": $0.flag("wait")]))
    }

    /// Not listed in `all`, because clients and nodes have separate frames for subscriptions.
    static let subscribe: OperationDefinition = .init(
        "subscribe", nil, "Subscribe to an event", scope: .call, activation: .watches
    ) { .subscribe(event: try $0.name("event", of: "an event")) }
}

extension ActorRequest.Operation {
    /// Parses an action call. A reserved name (`apus:NAME`) becomes the corresponding built-in operation, and
    /// any other name becomes `.action`.
    /// - Throws: A validation error if the input of a reserved action is invalid.
    package init(calling action: String, input: Payload) throws(ActorError) {
        let reserved = try OperationDefinition.named(action: action)?.parse(OperationArguments(input))
        self = reserved ?? .action(action, input: input)
    }

    /// Parses a call from another node or actor. A reserved action with invalid input becomes an ordinary
    /// `.action`, which the receiving shard rejects.
    package init(forwarded action: String, input: Payload) {
        self = (try? Self(calling: action, input: input)) ?? .action(action, input: input)
    }

    package var definition: OperationDefinition {
        switch self {
        case .getOrCreate, .create: .getOrCreate
        case .describe: .describe
        case .history: .history
        case .destroy: .destroy
        case .delete: .delete
        case .action: .action
        case .callInternal: InternalCall.definition
        case .send, .request: .send
        case .http: .request
        case .awaitRun: .awaitRun
        case .readStream: .readStream
        case .subscribe: .subscribe
        case .read(let read): type(of: read).definition
        case .steer(let command): command.definition
        case .database(let request): request.definition
        case .blob(let request): request.definition
        case .job(let request): request.definition
        case .connection(let request): request.command.definition
        }
    }

    /// The JSON input, or the body of a message.
    package var input: Payload {
        switch self {
        case .describe, .history, .destroy, .http, .awaitRun, .subscribe: .null
        case .getOrCreate(let input), .create(let input): input ?? .null
        case .action(_, let input), .send(_, let input, _), .request(_, let input, _, _),
            .readStream(let input):
            input
        case .delete(let condition): condition.deletionDocument
        case .read(let read): Payload(encoding: read)
        case .callInternal(let call): call.document
        case .steer(let command): command.document
        case .database(let request): request.document
        case .blob(let request): request.document
        case .job(let request): request.document
        case .connection(let request): request.document
        }
    }

    package var isSubscription: Bool {
        guard case .subscribe = self else { return false }
        return true
    }

    /// Whether the operation is safe to retry without a `RequestIdentity` for deduplication.
    package var isIdempotent: Bool {
        if case .steer(let command) = self {
            command.isIdempotent
        } else {
            definition.idempotency != .needsIdentity
        }
    }
}
