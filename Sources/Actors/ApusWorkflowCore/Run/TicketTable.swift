/// A dictionary by ticket that stores one entry inline.
///
/// Most runs execute one step at a time. They need no hashing and no separate allocation, which would
/// usually be a cache miss after a commit.
package struct TicketTable<Value> {
    package typealias Entry = (key: RunCore.Ticket, value: Value)

    /// The ticket of `inline`. It is never a key of `others`.
    private var inlineTicket: RunCore.Ticket = 0
    private var inline: Value?
    private var others: [RunCore.Ticket: Value] = [:]

    package init() {}

    package var isEmpty: Bool { count == 0 }
    package var count: Int { others.count + (inline == nil ? 0 : 1) }

    package subscript(ticket: RunCore.Ticket) -> Value? {
        get { ticket == inlineTicket ? inline : others[ticket] }
        _modify {
            if ticket != inlineTicket, isEmpty { inlineTicket = ticket }
            if ticket == inlineTicket { yield &inline } else { yield &others[ticket] }
        }
    }

    package mutating func removeValue(forKey ticket: RunCore.Ticket) -> Value? { self[ticket].take() }
}

extension TicketTable: Sequence {
    package struct Iterator: IteratorProtocol {
        var inline: Entry?
        var others: [RunCore.Ticket: Value].Iterator

        package mutating func next() -> Entry? { inline.take() ?? others.next() }
    }

    /// Iterates over the entries in no particular order.
    package func makeIterator() -> Iterator {
        Iterator(inline: inline.map { (inlineTicket, $0) }, others: others.makeIterator())
    }
}

extension TicketTable: Sendable where Value: Sendable {}
