/// Parses the JSON body of a queue request.
enum MessageMembers {
    private static let knownNames = ["body", "wait", "timeoutMs", "delayMs", "priority", "dedupKey"]
    /// Maps commonly mistaken JSON member names to the correct names.
    private static let corrections = [
        "delay": "delayMs", "timeout": "timeoutMs", "dedup": "dedupKey", "deduplicationKey": "dedupKey",
        "deduplication_key": "dedupKey", "message": "body", "prio": "priority",
    ]

    static func operation(_ arguments: OperationArguments) throws(ActorError) -> ActorRequest.Operation {
        try rejectTypos(arguments.members().keys)
        guard let body = try arguments.members()["body"], let queue = arguments.urlValues["name"] else {
            throw .validation("the request's JSON object has no member \"body\"", field: "body")
        }
        let options = try MessageOptions(
            delayMillis: arguments.integer("delayMs") ?? 0,
            priority: UInt8(clamping: arguments.integer("priority") ?? 0),
            deduplicationKey: arguments.string("dedupKey"))
        let timeout = try arguments.integer("timeoutMs")
        return try arguments.flag("wait") == true
            ? .request(queue: queue, body: body, timeoutMillis: timeout, options: options)
            : .send(queue: queue, body: body, options: options)
    }

    /// Rejects an unknown member that resembles a known one, because it is probably a typo. Other unknown
    /// members are ignored.
    private static func rejectTypos(_ names: some Collection<String>) throws(ActorError) {
        // Skip the spelling check for large objects, which are unlikely to be typed by hand.
        guard names.count <= 20 else { return }
        for name in names.sorted() where !knownNames.contains(name) {
            guard let near = corrections[name] ?? Spelling.nearest(to: name, among: knownNames),
                !names.contains(near)
            else { continue }
            throw .validation("unknown member \"\(name)\"; did you mean \"\(near)\"?", field: name)
        }
    }
}
