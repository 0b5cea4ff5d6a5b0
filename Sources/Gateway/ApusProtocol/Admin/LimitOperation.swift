import ApusBase

/// The operations on flow control limits under `/limits`, and on the limits of remote tasks under `/tasks`.
package enum LimitOperation: Hashable, Sendable {
    case list(after: ActorAddress?, limit: Int)
    case show(ActorAddress)
    case override(ActorAddress)
    case reset(ActorAddress)
    case listTasks(after: ActorAddress?, limit: Int)
    case showTask(ActorAddress)
}

/// The definitions of `LimitOperation`.
package enum LimitAPI {
    package static let list: AdminOperation<Void, LimitDocument.Page> = .init(
        "GET /limits?limit&after", access: .scope(.read)
    ) { .limits(.list(after: try cursor(in: $0.query), limit: try $0.limit(default: 100))) }

    package static let show: AdminOperation<Void, LimitDocument> = .init(
        "GET /limits/{key...}", access: .scope(.read)
    ) { .limits(.show(try address(in: $0))) }

    package static let override: AdminOperation<LimitDocument.Rule, LimitDocument> = .init(
        "POST /limits/{key...}", access: .scope(.operate),
        audit: .init { "limits set \(try address(in: $0).key)" }, members: LimitRule.memberNames,
        parse: { .limits(.override(try address(in: $0))) })

    package static let reset: AdminOperation<Void, LimitDocument> = .init(
        "DELETE /limits/{key...}", access: .scope(.operate),
        audit: .init { "limits reset \(try address(in: $0).key)" },
        parse: { .limits(.reset(try address(in: $0))) })

    package static let listTasks: AdminOperation<Void, TaskDocument.Page> = .init(
        "GET /tasks?limit&after", access: .scope(.read)
    ) { .limits(try tasks(named: nil, $0)) }

    package static let showTask: AdminOperation<Void, TaskDocument> = .init(
        "GET /tasks/{name}", access: .scope(.read)
    ) { .limits(try tasks(named: String($0.encoded("name")), $0)) }

    static let all: [AdminDefinition] = [
        list.definition, show.definition, override.definition, reset.definition, listTasks.definition,
        showTask.definition,
    ]

    /// Returns the `after` parameter, and rejects unknown parameters.
    private static func cursor(in query: Substring) throws(ActorError) -> ActorAddress? {
        var after: ActorAddress?
        for pair in query.split(separator: "&") {
            let name = pair.prefix { $0 != "=" }
            let value = pair.dropFirst(name.count + 1)
            switch name {
            case "after": after = value.isEmpty ? nil : try address(ofLimit: value, field: "after")
            case "limit", "access_token": continue
            default: throw .badRequest("unknown parameter \"\(name.prefix(40))\"; expected after or limit")
            }
        }
        return after
    }

    private static func address(in arguments: AdminArguments) throws(ActorError) -> ActorAddress {
        try address(ofLimit: arguments.encoded("key"), field: "key")
    }

    private static func address(ofLimit text: Substring, field: String) throws(ActorError) -> ActorAddress {
        guard let address = text.percentDecoded.flatMap(ActorAddress.init(limit:)) else {
            let message = "a limit key must be 1 to \(ActorKey.partBytesMax) bytes of percent-encoded UTF-8"
            throw .validation(message, field: field)
        }
        return address
    }

    /// Selects one task, or a page of tasks if `name` is missing or empty.
    private static func tasks(
        named name: String?, _ arguments: AdminArguments
    ) throws(ActorError) -> LimitOperation {
        let after: ActorAddress? = try address(ofTask: arguments.parameters["after"])
        let limit: Int = try arguments.limit(default: 100)
        guard let task = try address(ofTask: name) else { return .listTasks(after: after, limit: limit) }
        return .showTask(task)
    }

    private static func address(ofTask name: String?) throws(ActorError) -> ActorAddress? {
        guard let name, !name.isEmpty else { return nil }
        if let address = ActorAddress(task: name) { return address }
        throw .validation("a task name must be \(Lease.nameRule)", field: "name")
    }
}
