import ApusBase

/// A JSON document in the client protocol. Nodes and clients use the same type to encode and decode it.
///
/// New properties must be optional, because nodes of earlier releases do not send them.
package protocol WireDocument: Codable, Hashable, Sendable {
    init()
}

extension WireDocument {
    /// Creates a document, and passes it to `fill` to set its members.
    package init(with fill: (inout Self) throws -> Void) rethrows {
        self.init()
        try fill(&self)
    }
}

/// An ad hoc JSON object, for output that has no `WireDocument` type. Members keep their order, and `nil`
/// members are omitted.
package struct JSONMembers: Encodable, ExpressibleByDictionaryLiteral {
    private var pairs: [(String, (any Encodable)?)]

    package init(pairs: [(String, (any Encodable)?)]) { self.pairs = pairs }
    package init(dictionaryLiteral pairs: (String, (any Encodable)?)...) { self.pairs = pairs }

    package static func + (first: Self, second: Self) -> Self { Self(pairs: first.pairs + second.pairs) }

    package func encode(to encoder: any Encoder) {
        guard let output = (encoder as? JSONOutputEncoder)?.output else { return }
        output.writeObject {
            for case (let name, let value?) in pairs {
                output.beginMember(name)
                try? output.write(value)
            }
        }
    }
}

extension Payload {
    /// Wraps valid JSON so that `Payload(encoding:depth:)` embeds it without re-encoding it.
    package struct Verbatim: Encodable {
        fileprivate let bytes: [UInt8]
        package func encode(to encoder: any Encoder) {
            (encoder as? JSONOutputEncoder)?.output.bytes += bytes
        }
    }

    package var verbatim: Verbatim { Verbatim(bytes: bytes) }

    /// Encodes a document, with its members in the order of their declaration.
    /// - Parameter depth: The number of containers that will enclose the value in a larger document.
    package init<Value: Encodable>(encoding value: Value, depth: Int = 0) {
        // Reserve two more levels for the frame or list that encloses the document.
        let output: JSONOutput = JSONOutput(documentDepth: depth + 2)
        if Value.self == ActorDocument.self, let actor = value as? ActorDocument {
            output.writeActor(actor)
        } else {
            try? output.write(value)
        }
        self.init(output.bytes)
    }

    package static func object(_ members: JSONMembers) -> Payload { Payload(encoding: members) }
}

extension ActorAddress {
    package var members: JSONMembers { ["kind": kind.name, "key": key.parts] }
}

extension JSONValue {
    /// Encodes `members` in order as a JSON object, to be nested one level deep in a document.
    package static func ordered(_ members: JSONMembers) -> Self {
        .encoded(Payload(encoding: members, depth: 1).bytes)
    }
}
