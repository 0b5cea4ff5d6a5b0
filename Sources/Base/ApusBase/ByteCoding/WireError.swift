/// An error in decoding binary data. Decoding never traps or reads out of bounds.
@usableFromInline
package enum WireError: Error, Hashable, Sendable, CustomStringConvertible {
    /// The bytes end inside a value.
    case truncated
    /// A length or count exceeds its limit or the remaining input.
    case tooLong(what: String, count: UInt64, limit: UInt64)
    /// A counter is implausibly large and could overflow.
    case tooLarge(what: String, value: UInt64, limit: UInt64)
    /// A variable-length integer has more than 64 bits.
    case integerOverflow
    /// Text that is not UTF-8.
    case notUTF8
    /// A tag, kind or flag is unknown to this version.
    case unknown(what: String, value: UInt64)
    /// The record was written by a newer version of this program.
    case version(what: String, found: UInt64, newest: UInt64)
    /// The checksum does not match, so the data is corrupt.
    case checksum(what: String)
    /// Bytes are left over after the value.
    case trailing(count: Int)
    /// A value violates a constraint, such as a key with nine parts.
    case invalid(String)

    @usableFromInline package var description: String {
        switch self {
        case .truncated: "the data ends in the middle of a value"
        case .tooLong(let what, let count, let limit):
            "\(what) has length \(count), but the limit is \(limit)"
        case .tooLarge(let what, let value, let limit): "\(what) is \(value), but the limit is \(limit)"
        case .integerOverflow: "an integer has more than 64 bits"
        case .notUTF8: "a string is not valid UTF-8"
        case .unknown(let what, let value): "unknown \(what) \(value)"
        case .version(let what, let found, let newest):
            "\(what) has version \(found), but this program supports versions up to \(newest)"
        case .checksum(let what): "the checksum of \(what) does not match: the data is damaged"
        case .trailing(let count): "\(count) unexpected trailing bytes"
        case .invalid(let reason): reason
        }
    }

    /// Whether the bytes use a version or a tag that this program does not know. If their checksum is valid,
    /// a newer release wrote them.
    package var isUnknownFormat: Bool {
        switch self {
        case .version(_, let found, let newest): found > newest
        case .unknown: true
        default: false
        }
    }
}
