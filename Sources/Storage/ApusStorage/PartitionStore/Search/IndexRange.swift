import ApusBase

/// A range of terms in a partition's search index.
///
/// The index is a sorted set of terms, each of which points to one actor. A term has the layout `field u8 |
/// kind, 0 | qualifier | value | key`.
///
/// All terms of a range share its `prefix`: the field, the kind and the qualifier. They are ordered by their
/// suffix: the value and the key.
package struct IndexRange: Hashable, Sendable {
    package enum Field: UInt8, Sendable {
        /// All actors, including tombstones. These terms are not stored, because the `actor` table is already
        /// indexed by key.
        case key = 0
        /// Actors by run status. The qualifier is the status.
        case status
        /// Actors by the time at which their runs entered a status. The qualifier is the status.
        case since
        /// Actors by creation time.
        case created
        /// Actors by current step. The qualifier is the step's name.
        case step
        /// Runs that have an error.
        case error
        /// Child runs by parent. The qualifier is the parent's address.
        case parent
        /// Actors by search attribute. If the qualifier is only the attribute's name, the range covers all
        /// values in order. If an `AttributeValue` follows the name, the range covers only that value.
        case attribute
        /// Actors by `AttributeRecord.signature`. The qualifier is the signature.
        case signature
        /// Actors with queued messages.
        case queued
        /// Actors that need attention. The qualifier is the name of an `AttentionReason`.
        case attention
        /// Closed runs that have an error. They are not among those of `error`.
        case closedError
    }

    /// An upper bound that sorts after every value and every key.
    package static let end: [UInt8] = [0xFF]

    package let field: Field
    package let kind: String
    package let prefix: [UInt8]
    /// Whether each term has a sort value, such as a time, between the range's prefix and the actor's key.
    package let hasValue: Bool
    /// The inclusive lower bound of the suffixes.
    package private(set) var lower: [UInt8] = []
    /// The exclusive upper bound of the suffixes.
    package private(set) var upper = IndexRange.end

    private init(_ field: Field, _ kind: String, _ qualifier: [UInt8] = [], hasValue: Bool = false) {
        self.field = field
        self.kind = kind
        self.hasValue = hasValue
        var writer = ByteWriter(capacity: kind.utf8.count + qualifier.count + 2)
        writer.byte(field.rawValue)
        writer.raw(kind.utf8)
        writer.byte(0)
        writer.raw(qualifier)
        prefix = writer.bytes
    }

    package static func keys(of kind: String) -> Self { Self(.key, kind) }
    package static func errors(of kind: String) -> Self { Self(.error, kind) }
    package static func closedErrors(of kind: String) -> Self { Self(.closedError, kind) }
    package static func queued(of kind: String) -> Self { Self(.queued, kind) }
    package static func attention(_ itemID: [UInt8], of kind: String) -> Self {
        Self(.attention, kind, itemID + [0])
    }
    package static func creationTimes(of kind: String) -> Self { Self(.created, kind, hasValue: true) }
    package static func status(_ name: String, of kind: String) -> Self {
        Self(.status, kind, name.utf8 + [0])
    }
    package static func statusTimes(_ status: String, of kind: String) -> Self {
        Self(.since, kind, status.utf8 + [0], hasValue: true)
    }
    package static func step(_ name: String, of kind: String) -> Self {
        Self(.step, kind, AttributeValue(.string(name)).bytes)
    }
    package static func parent(_ address: String, of kind: String) -> Self {
        Self(.parent, kind, AttributeValue(.string(address)).bytes)
    }
    package static func attribute(_ name: String, is value: AttributeValue? = nil, of kind: String) -> Self {
        Self(.attribute, kind, name.utf8 + [0] + (value?.bytes ?? []), hasValue: value == nil)
    }
    package static func signature(_ signature: UInt64, of kind: String) -> Self {
        Self(.signature, kind, TurnOperation.itemID(signature))
    }

    /// Encodes a time as the value part of a term.
    package static func value(ofTime micros: UInt64) -> [UInt8] {
        TurnOperation.itemID(min(micros, UInt64(Int64.max)))
    }

    /// The part of the range whose suffixes are at least `lower` and less than `upper`.
    package func clipped(from lower: [UInt8] = [], to upper: [UInt8] = IndexRange.end) -> Self {
        var range = self
        if self.lower.lexicographicallyPrecedes(lower) { range.lower = lower }
        if upper.lexicographicallyPrecedes(self.upper) { range.upper = upper }
        return range
    }

    package var isEmpty: Bool { !lower.lexicographicallyPrecedes(upper) }

    package func contains(suffix: some Sequence<UInt8>) -> Bool {
        !suffix.lexicographicallyPrecedes(lower) && suffix.lexicographicallyPrecedes(upper)
    }

    /// Extracts the encoded actor key from a term's suffix.
    package func key(in suffix: [UInt8]) -> ArraySlice<UInt8> {
        guard hasValue else { return suffix[...] }
        return suffix.dropFirst(field == .attribute ? AttributeValue.length(in: suffix, at: 0) : 8)
    }
}

/// An index entry found in an `IndexRange`: the term without the range's prefix, and the actor to which it
/// points.
package struct Posting: Hashable, Sendable {
    package var suffix: [UInt8]
    package var actor: ActorID

    package init(suffix: [UInt8], actor: ActorID) {
        self.suffix = suffix
        self.actor = actor
    }
}
