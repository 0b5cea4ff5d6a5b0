import Identifiers

/// A page of actors as a host lists them: `{"actors": [...], "more": ...}`, in the order of their addresses.
package struct ActorPage {
    package var actors: [(address: ActorAddress, description: Payload)] = []
    package var hasMore = false
    /// What the next page follows, on a page that a filter has picked: it may come after the last actor.
    package var next: ActorAddress?
    /// The age that the filter has obeyed; earlier nodes ignore one.
    package var olderSeconds: UInt64?

    package init() {}

    /// Reads a page of a host, which has neither `next` nor an age.
    /// - Throws: for what no host writes.
    package init(_ document: Payload) throws {
        let bytes = document.bytes
        let members = try JSONSlice.members(of: bytes.span)
        guard let list = members["actors"], let more = members["more"]?.boolean(in: bytes.span) else {
            throw ActorError.internalError
        }
        hasMore = more
        for place in try JSONScanner.elements(bytes.span, in: list.place) {
            let description = JSONSlice(place: place).payload(in: bytes.span)
            actors.append((try Self.address(description), description))
        }
    }

    private static func address(_ description: Payload) throws -> ActorAddress {
        let bytes = description.bytes
        let members = try JSONSlice.members(of: bytes.span)
        guard let kind = members["kind"]?.string(in: bytes.span),
            let key = members["key"]?.strings(in: bytes.span)
        else { throw ActorError.internalError }
        return ActorAddress(kind: try ActorKind(kind), key: try ActorKey(key))
    }

    /// The first actors of several pages that have no actor in common.
    package init(merging pages: [ActorPage], limit: Int) {
        var all = pages.flatMap(\.actors).sorted { $0.address < $1.address }
        // What follows on a page that goes on may come before what others have.
        let horizon = pages.filter(\.hasMore).compactMap(\.actors.last?.address).min()
        if let horizon { all.removeAll { $0.address > horizon } }
        actors = Array(all.prefix(limit))
        hasMore = all.count > limit || pages.contains { $0.hasMore }
    }

    package var document: Payload {
        var json = JSONText()
        json.object { json in
            json.member("actors") { json in
                json.array { json in
                    for actor in actors { json.element { $0.raw(actor.description.bytes) } }
                }
            }
            json.member("more") { $0.raw(hasMore ? "true" : "false") }
            if let next { json.member("next") { $0.string(next.description) } }
            if let olderSeconds { json.member("olderSeconds") { $0.raw("\(olderSeconds)") } }
        }
        return Payload(json.bytes)
    }
}
