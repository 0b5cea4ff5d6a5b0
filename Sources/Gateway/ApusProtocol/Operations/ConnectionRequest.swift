/// An operation on an actor's client connections. See `docs/reference/protocol.md` for the JSON input and
/// output.
package struct ConnectionRequest: Hashable, Sendable {
    package enum Command: String, CaseIterable, Sendable {
        case connect, disconnect, signal
        case list = "connections"
        /// Closes the connections whose grace period has ended. Only the owning node sends it.
        case expire

        /// The name of the reserved action.
        package var action: String { "apus:" + rawValue }
        var definition: OperationDefinition { .named(action: action) ?? Self.disconnect.definition }
    }

    package var command: Command
    package var document: Payload

    package init(_ command: Command, _ document: Payload = .null) {
        self.command = command
        self.document = document
    }

    static let definitions: [OperationDefinition] = [
        OperationDefinition(
            "connect", nil, "Open or resume a connection", example: #"{"number":1}"#, scope: .call,
            activation: .creates, repetition: .idempotent, reply: .streamed, needsCode: true, label: "connect"
        ) { .connection(Self(.connect, $0.document)) },
        OperationDefinition(
            "disconnect", nil, "Close a connection", example: #"{"number":1}"#, scope: .call,
            activation: .wakes, repetition: .idempotent, label: "disconnect"
        ) { .connection(Self(.disconnect, $0.document)) },
        OperationDefinition(
            "signal", nil, "Send a signal to the other connections",
            example: #"{"number":1,"name":"typing","payload":true}"#, scope: .call, label: "signal"
        ) { .connection(Self(.signal, $0.document)) },
        OperationDefinition(
            "connections", "GET /connections", "List the open connections",
            example: #"{"after":0,"limit":100}"#
        ) {
            let query = Payload.object(["after": $0.urlValues["after"], "limit": $0.urlValues["limit"]])
            return .connection(Self(.list, $0.urlValues.isEmpty ? $0.document : query))
        },
    ]
}

extension ActorRequest.Operation {
    /// Whether the operation opens or resumes a connection. Such a request stays pending until the client
    /// disconnects.
    package var isConnect: Bool {
        guard case .connection(let use) = self else { return false }
        return use.command == .connect
    }
}
