import ApusProtocol

extension ActorError {
    package static func connectionsUnsupported(kind: String) -> ActorError {
        ActorError(
            .connectionsUnsupported,
            """
            kind "\(kind)" does not accept connections; implement `func onConnect(_ turn: inout Turn<Self>, \
            _ connection: inout ActorConnection<Self>, parameters: Parameters) throws`
            """)
    }

    package static let connectionNeedsSession = ActorError(
        .connectionsUnsupported, "a connection needs a WebSocket session; it cannot be used over HTTP")

    package static func tooManyConnections(limit: Int) -> ActorError {
        ActorError(
            .tooManyConnections, "the actor has reached its limit of \(limit) connections",
            metadata: ["limit": String(limit)])
    }

    package static func tooManySignals(limit: Int) -> ActorError {
        ActorError(
            .tooManySignals,
            "a connection can send at most \(limit) signals a second; the signal was dropped",
            metadata: ["limit": String(limit)])
    }

    package static func signalUnknown(_ name: String, kind: String, known: Set<String>) -> ActorError {
        ActorError(
            .eventUnknown, "kind \"\(kind)\" has no signal \"\(name.prefix(64))\"",
            metadata: ["known": known.sorted().joined(separator: ", ")])
    }

    /// The error that ends a connection's old request when a new request resumes the connection. It does not
    /// use the code `moved`, because a forwarding node would then retry the old request and displace the new
    /// one.
    package static let connectionResumedElsewhere = ActorError(
        .streamInterrupted, "another request has resumed this connection")
}
