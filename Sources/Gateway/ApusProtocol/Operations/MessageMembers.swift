/// Parses the JSON body of a queue request.
package enum MessageMembers {
    package static let knownNames = ["body", "wait", "timeoutMs", "delayMs", "priority", "dedupKey"]
    /// Maps commonly mistaken JSON member names to the correct names.
    private static let corrections = [
        "delay": "delayMs", "timeout": "timeoutMs", "dedup": "dedupKey", "deduplicationKey": "dedupKey",
        "deduplication_key": "dedupKey", "message": "body", "prio": "priority",
    ]

    static func operation(_ arguments: OperationArguments) throws(ActorError) -> ActorRequest.Operation {
        guard (try? arguments.members()) != nil else { throw missingBody(arguments.document) }
        try arguments.rejectTypos(of: knownNames, corrections: corrections)
        guard let body = try arguments.members()["body"], let queue = arguments.urlValues["name"] else {
            throw missingBody(arguments.document)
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

    private static func missingBody(_ request: Payload) -> ActorError {
        let message = request.bytes.count <= 80 ? String(decoding: request.bytes, as: UTF8.self) : "…"
        return .validation(
            #"the request has no member "body"; send the message as {"body": \#(message)}"#, field: "body")
    }
}
