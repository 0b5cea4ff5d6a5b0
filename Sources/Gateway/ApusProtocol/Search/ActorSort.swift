import ApusBase

/// The order of a list of actors. Actors with equal values are ordered by kind and key.
public struct ActorSort: Hashable, Sendable, CustomStringConvertible {
    /// The value by which actors are sorted.
    public enum Field: Hashable, Sendable {
        /// The actor's address: first its kind, then its key.
        case key
        /// The creation time.
        case created
        /// The time at which the run entered its current status.
        case since
        /// The search attribute with the given name. Actors without a value for it are omitted from the
        /// results.
        case attribute(String)
    }

    /// The field to sort by.
    public var field: Field
    /// Whether the largest value comes first.
    public var isDescending: Bool

    /// Creates a sort order, by default ascending by key.
    public init(_ field: Field = .key, descending: Bool = false) {
        self.field = field
        isDescending = descending
    }

    /// Parses `key`, `created`, `since` or `attr.NAME`. A leading `-` selects descending order.
    /// - Throws: A validation error for any other text.
    public init(parsing text: String) throws(ActorError) {
        isDescending = text.hasPrefix("-")
        switch text.dropFirst(isDescending ? 1 : 0) {
        case "key": field = .key
        case "created", "createdAt": field = .created
        case "since": field = .since
        case let other:
            guard let name = other.attributeName else {
                throw .validation(
                    "cannot sort by \"\(text.prefix(80))\"; expected key, created, since or attr.NAME",
                    field: "sort")
            }
            field = .attribute(name)
        }
    }

    public var description: String {
        let name =
            if case .attribute(let name) = field {
                "attr.\(name)"
            } else {
                "\(field)"
            }
        return isDescending ? "-" + name : name
    }

    package func precedes(_ first: SearchPosition, _ second: SearchPosition) -> Bool {
        isDescending ? second < first : first < second
    }
}

/// A property by which to group actors in a count, as with `GROUP BY` in SQL. Its `description` is the name
/// of the filter parameter for the same property, if there is one.
public enum ActorGrouping: Hashable, Sendable, CustomStringConvertible {
    case kind, status, step, errorType
    /// The message of the run's error.
    case error
    /// A search attribute. An actor with several values is counted once for each value.
    case attribute(String)

    /// The target of undelivered messages. A sender is counted once for each of its targets. The filter's
    /// `attention` must be `undelivered`.
    public static let target: ActorGrouping = .attribute(reservedTargetName)
    /// `target` is not a case, because a new case would break exhaustive switches in users' programs.
    private static let reservedTargetName: String = "apus:target"

    /// Parses `kind`, `status`, `step`, `errorType`, `error`, `target` or `attr.NAME`.
    /// - Throws: A validation error for any other text.
    public init(parsing text: String) throws(ActorError) {
        let fixed: [Self] = [.kind, .status, .step, .errorType, .error, .target]
        guard let found = fixed.first(where: { "\($0)" == text }) ?? text.attributeName.map(Self.attribute)
        else {
            throw .validation(
                """
                cannot group by "\(text.prefix(80))"; expected kind, status, step, errorType, error, \
                target or attr.NAME
                """, field: "group")
        }
        self = found
    }

    public var description: String {
        switch self {
        case .kind: "kind"
        case .status: "status"
        case .step: "step"
        case .errorType: "errorType"
        case .error: "error"
        case .attribute(Self.reservedTargetName): "target"
        case .attribute(let name): "attr.\(name)"
        }
    }
}

/// A pagination cursor for a sorted list of actors. Clients receive its `description` as the page's `next`
/// member.
package struct SearchPosition: Hashable, Comparable, Sendable, CustomStringConvertible {
    /// The value of the sort field, in an order-preserving byte encoding. Empty if the list is sorted by key.
    package var value: [UInt8]
    package var address: ActorAddress

    package init(value: [UInt8] = [], address: ActorAddress) {
        self.value = value
        self.address = address
    }

    /// Parses `KIND/KEY`, or `HEX~KIND/KEY` where `HEX` is the sort value in hexadecimal.
    package init?(_ text: String) {
        let head = text.utf8.prefix { $0 != UInt8(ascii: "/") && $0 != UInt8(ascii: "~") }
        let hasValue = text.utf8.dropFirst(head.count).first == UInt8(ascii: "~")
        let digits = hasValue ? head.compactMap { Character(Unicode.Scalar($0)).hexDigitValue } : []
        let path = String(decoding: text.utf8.dropFirst(hasValue ? head.count + 1 : 0), as: UTF8.self)
        let isHexadecimal = digits.count == head.count && digits.count.isMultiple(of: 2)
        guard !hasValue || isHexadecimal, let address = ActorAddress(path: path) else { return nil }
        let value = stride(from: 0, to: digits.count, by: 2).map { UInt8(digits[$0] << 4 | digits[$0 + 1]) }
        self.init(value: value, address: address)
    }

    package var description: String {
        let digits = value.hex
        return value.isEmpty ? "\(address)" : "\(digits)~\(address)"
    }

    package static func < (a: Self, b: Self) -> Bool {
        a.value == b.value ? a.address < b.address : a.value.lexicographicallyPrecedes(b.value)
    }
}

extension StringProtocol {
    /// `NAME` if the string has the form `attr.NAME` with a valid name, and otherwise `nil`.
    fileprivate var attributeName: String? {
        let name = String(dropFirst(5))
        return hasPrefix("attr.") && AttributeCondition.isValid(name: name) ? name : nil
    }
}
