import ApusProtocol

/// The input of the request that reads a stream.
package struct StreamRequest: Hashable, Sendable {
    package var name: String
    package var position: StreamPosition
    /// Whether to wait for a stream that does not exist yet.
    package var waitsForCreation: Bool

    package init(name: String, position: StreamPosition = .beginning, waits: Bool = true) {
        self.name = name
        self.position = position
        self.waitsForCreation = waits
    }

    /// Parses `{"name": …, "from": …, "wait": …}`.
    /// - Parameter resumed: the offset of the last event that the reader has, which overrides `from`.
    package init(_ document: Payload, after resumed: String? = nil) throws(ActorError) {
        let arguments = OperationArguments(document)
        guard let name = try? arguments.string("name") else {
            throw .validation("the input must be an object with the stream's name", field: "name")
        }
        try StreamRegistry.check(name: name)
        let requested = try arguments.string("from")
        let from = resumed ?? requested ?? "beginning"
        guard let position = StreamPosition(from) else {
            throw .validation(
                "\"\(from.prefix(64))\" is not an offset, \"beginning\", \"oldest\" or \"latest\"",
                field: "from")
        }
        self.init(name: name, position: position, waits: try arguments.flag("wait") ?? true)
    }

    package var document: Payload {
        .object(["name": name, "from": position.description, "wait": waitsForCreation])
    }
}
