/// Parses the JSON body of a queue request.
enum MessageMembers {
    static let knownNames = ["body", "wait", "timeoutMs", "delayMs", "priority", "dedupKey"]
    /// Maps commonly mistaken JSON member names to the correct names.
    private static let corrections = [
        "delay": "delayMs", "timeout": "timeoutMs", "dedup": "dedupKey", "deduplicationKey": "dedupKey",
        "deduplication_key": "dedupKey", "message": "body", "prio": "priority",
    ]

    static func operation(_ arguments: OperationArguments) throws(ActorError) -> ActorRequest.Operation {
        try arguments.rejectTypos(of: knownNames, corrections: corrections)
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
}
