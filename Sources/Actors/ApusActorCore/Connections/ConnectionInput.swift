import ApusProtocol

/// The input of the requests `connect`, `disconnect` and `signal`.
package struct ConnectionInput: Hashable, Sendable {
    /// Distinguishes successive connections of the same client session. See `ConnectionKey.number`.
    package var number: UInt64
    /// For `connect`: the parameters of `onConnect`.
    package var parameters = Payload.null
    /// For `connect`: whether the client receives presence updates.
    package var followsPresence = true
    /// For `signal`: the signal's name.
    package var name = ""
    package var payload = Payload.null

    package init(number: UInt64) { self.number = number }

    package init(_ document: Payload) throws(ActorError) {
        guard let members = document.members, let number = members["number"]?.integer else {
            throw .validation("the input must be an object with the connection's number", field: "number")
        }
        self.number = number
        parameters = members["parameters"] ?? .null
        try ActorError.checkSize(
            parameters.bytes.count, "the value of parameters", limit: ConnectionLimits.parametersBytesMax)
        followsPresence = try OperationArguments(document).flag("presence") ?? true
        name = members["name"]?.string ?? ""
        payload = members["payload"] ?? .null
    }

    package var document: Payload {
        .object([
            "number": number, "parameters": parameters == .null ? nil : parameters.verbatim,
            "presence": followsPresence ? nil : false, "name": name.nonEmpty,
            "payload": payload == .null ? nil : payload.verbatim,
        ])
    }
}
