import ApusIdentifiers

/// A page of actors as a client reads it that asks for their runs alone, so that an actor with an unusual
/// state holds up nobody.
package struct RunsDocument<Run: Decodable & Sendable>: Decodable, Sendable {
    package struct Actor: Decodable, Sendable {
        private var kind: String
        private var key: [String]
        package var run: Run?

        package var address: ActorAddress {
            get throws { try ActorAddress(kind: ActorKind(kind), key: ActorKey(key)) }
        }
    }

    package var actors: [Actor]
    /// The age that the node has obeyed; an earlier node ignores the filters that it does not know.
    package var olderSeconds: UInt64?
    private var more: Bool
    private var next: String?

    /// What the next page follows; nil after the last one.
    package var following: String? {
        get throws { more ? try next ?? actors.last?.address.description : nil }
    }
}
