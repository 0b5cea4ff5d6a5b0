/// A client-side copy of an actor's description and history, updated from `@changes` events.
package struct ActorMirror: Hashable, Sendable {
    /// The actor's description, or `nil` if the actor does not exist.
    package private(set) var document: Payload?
    /// The run's history entries, keyed by sequence number.
    package private(set) var entries: [UInt64: Payload] = [:]
    /// Whether more history entries will follow.
    package private(set) var isPartial = false

    package init() {}

    /// The entries in the order in which they were first recorded.
    package var history: [Payload] { entries.sorted { $0.key < $1.key }.map(\.value) }

    /// Applies a change event. A malformed event throws and changes nothing.
    package mutating func applyChange(_ event: Payload) throws(JSONError) {
        let members = try event.allMembers()
        let unreadable = JSONError(reason: .syntax, offset: 0)
        guard let actor = members["actor"], let changed = members["entries"]?.elements,
            let retained = members["retained"]?.elements
        else { throw unreadable }
        var kept = RangeSet<UInt64>()
        for ends in retained.map({ $0.elements?.compactMap(\.integer) ?? [] }) {
            guard ends.count == 2, ends[0] <= ends[1] else { throw unreadable }
            kept.insert(contentsOf: ends[0]..<ends[1] + 1)
        }
        let sequences = changed.compactMap { $0["sequence"]?.integer }
        guard sequences.count == changed.count else { throw unreadable }
        document = actor == .null ? nil : actor
        isPartial = members["more"]?.boolean ?? false
        entries = entries.filter { kept.contains($0.key) }.merging(zip(sequences, changed)) { $1 }
    }
}
