/// A dictionary keyed by ticket that stores one entry inline.
///
/// Most runs execute one step at a time. For them, this avoids hashing and a heap allocation, which would
/// usually cause a cache miss after each commit.
@usableFromInline package struct TicketTable<Value> {
    @usableFromInline package typealias Entry = (key: UInt64, value: Value)

    /// The ticket of `inline`. It is never a key of `others`.
    @usableFromInline var inlineTicket: UInt64 = 0
    @usableFromInline var inline: Value?
    @usableFromInline var others: [UInt64: Value] = [:]

    @inlinable package init() {}

    @inlinable package var isEmpty: Bool { count == 0 }
    @inlinable package var count: Int { others.count + (inline == nil ? 0 : 1) }

    @inlinable package subscript(ticket: UInt64) -> Value? {
        get { ticket == inlineTicket ? inline : others[ticket] }
        // Assignments bypass `_modify`, whose coroutine frame is allocated on the heap.
        set {
            if ticket != inlineTicket, isEmpty { inlineTicket = ticket }
            if ticket == inlineTicket {
                inline = newValue
            } else {
                others[ticket] = newValue
            }
        }
        _modify {
            if ticket != inlineTicket, isEmpty { inlineTicket = ticket }
            if ticket == inlineTicket {
                yield &inline
            } else {
                yield &others[ticket]
            }
        }
    }

    @inlinable package mutating func removeValue(forKey ticket: UInt64) -> Value? {
        ticket == inlineTicket ? inline.take() : others.removeValue(forKey: ticket)
    }
}

extension TicketTable: Sequence {
    @usableFromInline package struct Iterator: IteratorProtocol {
        var inline: Entry?
        var others: [UInt64: Value].Iterator

        @usableFromInline package mutating func next() -> Entry? { inline.take() ?? others.next() }
    }

    /// Iterates over the entries in no particular order.
    @usableFromInline package func makeIterator() -> Iterator {
        Iterator(inline: inline.map { (inlineTicket, $0) }, others: others.makeIterator())
    }
}

extension TicketTable: Sendable where Value: Sendable {}
