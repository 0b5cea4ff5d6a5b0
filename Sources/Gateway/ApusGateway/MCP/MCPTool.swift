import ApusBase
import ApusProtocol

/// One operation of a kind, presented as a Model Context Protocol tool.
package struct MCPTool: Sendable {
    package enum Operation: Hashable, Sendable {
        case action(String, isQuery: Bool)
        /// Sends a message to a queue. If `awaitsReply` is `true`, the tool also waits for the message's
        /// reply.
        case send(queue: String, awaitsReply: Bool)
        case startRun
        case awaitRun
    }

    /// The default time for which a tool call waits, in seconds. It is shorter than the 30- or 60-second
    /// timeout of common MCP clients.
    package static let waitSecondsDefault: UInt64 = 20
    package static let waitSecondsMax: UInt64 = 300

    package var name: String
    package let kind: ActorKind
    package let operation: Operation
    /// The part of the tool's original name after the kind, by which an operator selects the tool.
    package let operationName: String
    private let description: String
    private let inputSchema: [UInt8]?
    private let outputSchema: [UInt8]?

    /// Creates a tool for one operation of an actor kind.
    ///
    /// - Parameters:
    ///   - kind: The actor kind.
    ///   - operation: The operation that the tool performs.
    ///   - summary: The author's description, which precedes the generated description.
    ///   - input: The JSON Schema of the input, or `nil` if there is no input.
    ///   - output: The JSON Schema of an action's output, or `nil` if there is no output.
    package init(
        kind: ActorKind, _ operation: Operation, summary: String? = nil, input: [UInt8]? = nil,
        output: [UInt8]? = nil
    ) {
        self.kind = kind
        self.operation = operation
        inputSchema = input
        outputSchema = output
        let (suffix, text) =
            switch operation {
            case .action(let action, true): (action, "Reads `\(action)` from one `\(kind)` actor.")
            case .action(let action, false): (action, "Calls the action `\(action)` of one `\(kind)` actor.")
            case .send(let queue, let awaitsReply):
                (
                    "send_" + queue,
                    "Sends a message to the queue `\(queue)` of one `\(kind)` actor."
                        + (awaitsReply
                            ? " The status `timedOut` means that it is stored but has no reply yet." : "")
                )
            case .startRun:
                ("start_run", "Creates one `\(kind)` actor and starts its run, unless the key exists.")
            case .awaitRun:
                (
                    "await_run",
                    "Waits for the output of one `\(kind)` run. Call again if the status is `timedOut`."
                )
            }
        operationName = suffix
        name = "\(kind)_\(suffix)"
        description = summary.map { "\($0)\n\n\(text)" } ?? text
    }

    private var isReadOnly: Bool {
        if case .action(_, let isQuery) = operation {
            isQuery
        } else {
            operation == .awaitRun
        }
    }

    private var awaitsCompletion: Bool {
        if case .send(_, let awaitsReply) = operation {
            awaitsReply
        } else {
            operation == .awaitRun
        }
    }

    // MARK: Definition

    /// Whether the caller's token allows the tool's kind and operation.
    func isListed(for caller: Caller) -> Bool {
        let required: AccessRequest.Operation =
            switch operation {
            case .action(let name, _): .action(name)
            case .send(let queue, _): .send(queue: queue)
            case .startRun: .create
            case .awaitRun: .awaitRun
            }
        return caller.covers(kind: kind.name) && caller.mayCall(required)
    }

    /// The names and JSON schemas of the tool's arguments other than `input`.
    private func options(keyRule: String? = nil) -> [(name: String, schema: String)] {
        let sentences = ["Identifies the actor. Use an array for a key with several parts.", keyRule]
        let description = Payload(encoding: sentences.compactMap { $0 }.joined(separator: " "))
        let key = """
            {"description":\(description.text),\
            "anyOf":[{"type":"string"},{"type":"array","items":{"type":"string"}}]}
            """
        let identity = """
            {"description":"A unique string for this call. Repeating the call with the same string has no \
            further effect.","type":"string"}
            """
        let wait = """
            {"description":"How long to wait.","type":"integer","minimum":1,\
            "maximum":\(Self.waitSecondsMax),"default":\(Self.waitSecondsDefault)}
            """
        return [("key", key)] + (isReadOnly ? [] : [("idempotencyKey", identity)])
            + (awaitsCompletion ? [("waitSeconds", wait)] : [])
    }

    /// The tool's entry in `tools/list`.
    func definition(keyRule: String?) -> JSONMembers {
        func object(_ properties: JSONMembers) -> JSONMembers {
            ["type": "object", "properties": properties]
        }
        let properties = JSONMembers(
            pairs: options(keyRule: keyRule).map { ($0.name, Payload($0.schema).verbatim) })
        let input = object(properties + ["input": inputSchema.map { Payload($0).verbatim }])
        let required = inputSchema != nil && operation != .startRun ? ["key", "input"] : ["key"]
        return [
            "name": name, "description": description,
            "inputSchema": input + ["required": required, "additionalProperties": false],
            "outputSchema": outputSchema.map { object(["output": Payload($0).verbatim]) },
            "annotations": ["readOnlyHint": isReadOnly] as JSONMembers,
        ]
    }

    // MARK: Calls

    /// Converts the arguments of a tool call into an actor request.
    /// - Returns: The request, and the timeout that the gateway must enforce, if any.
    func request(with arguments: Payload?) throws(ActorError) -> (request: ActorRequest, timeout: Duration?) {
        guard let members = arguments == nil ? [:] : arguments?.members else {
            throw .validation("the arguments must be an object", field: "arguments")
        }
        let known = options().map(\.name) + (inputSchema == nil ? [] : ["input"])
        if let name = members.keys.filter({ !known.contains($0) }).min() {
            let list = known.joined(separator: ", ")
            throw .validation("unknown argument \"\(name.prefix(40))\"; expected \(list)", field: "arguments")
        }
        let seconds = members["waitSeconds"].map { $0.integer ?? 0 } ?? Self.waitSecondsDefault
        guard 1...Self.waitSecondsMax ~= seconds else {
            throw .validation(
                "waitSeconds must be an integer from 1 to \(Self.waitSecondsMax)", field: "waitSeconds")
        }
        let input = members["input"] ?? .null
        let chosen: ActorRequest.Operation =
            switch operation {
            case .action(let name, _): .action(name, input: input)
            case .send(let queue, false): .send(queue: queue, body: input, options: MessageOptions())
            case .send(let queue, true):
                .request(queue: queue, body: input, timeoutMillis: seconds * 1_000, options: MessageOptions())
            case .startRun: .getOrCreate(input: members["input"])
            case .awaitRun: .awaitRun
            }
        var request = ActorRequest(target: try address(members["key"]), operation: chosen)
        // Clients run a read-only tool without confirmation, and creating an actor would start its run.
        request.createsAbsentActor = !isReadOnly
        if let identity = members["idempotencyKey"] {
            guard let text = identity.string, 1...255 ~= text.utf8.count, !text.utf8.contains(0) else {
                throw .validation(
                    "idempotencyKey must be a string of 1 to 255 bytes without NUL characters",
                    field: "idempotencyKey")
            }
            request.identity = .key(text)
        }
        return (request, operation == .awaitRun ? .seconds(seconds) : nil)
    }

    private func address(_ key: Payload?) throws(ActorError) -> ActorAddress {
        // Also accept an integer, because language models often omit the quotes around a numeric key.
        let single = key?.string ?? key?.integer.map { String($0) }
        guard let parts = single.map({ [$0] }) ?? key?.strings else {
            throw .validation("key must be a string or an array of strings", field: "key")
        }
        do {
            return ActorAddress(kind: kind, key: try ActorKey(parts))
        } catch {
            throw .validation(error.description, field: "key")
        }
    }
}
