import ApusBase

/// A condition on a search attribute.
///
/// A filter combines its conditions with AND, except that `equal` conditions on the same attribute are
/// combined with OR.
public struct AttributeCondition: Hashable, Sendable {
    /// The comparison of an actor's value with the value of the condition.
    public enum Comparison: String, CaseIterable, Sendable {
        case equal = "eq"
        case greater = "gt"
        case greaterOrEqual = "gte"
        case less = "lt"
        case lessOrEqual = "lte"
        /// The actor's string begins with the value.
        case prefix
    }

    /// The name of the search attribute.
    public var name: String
    /// The comparison that the attribute must satisfy.
    public var comparison: Comparison
    /// The value as text, which the node reads as the attribute's type. With `equal`, empty text also
    /// matches actors that have no value, but a bulk command rejects it.
    public var text: String

    /// Creates a condition whose value is given as text.
    public init(name: String, _ comparison: Comparison = .equal, text: String) {
        (self.name, self.comparison, self.text) = (name, comparison, text)
    }

    /// Returns whether `name` is a valid attribute name. The rules are the same as for kind names.
    package static func isValid(name: String) -> Bool { (try? ActorKind(name)) != nil }

    /// Reads the parameter `attr.NAME` or `attr.NAME.COMPARISON`, without its `attr.`.
    init(parameter: Substring, text: String) throws(ActorError) {
        let pieces = parameter.split(separator: ".", maxSplits: 1, omittingEmptySubsequences: false)
        let (name, field) = (String(pieces[0]), "attr.\(parameter.prefix(80))")
        guard Self.isValid(name: name) else {
            throw .validation("\"\(name.prefix(80))\" is not a valid attribute name", field: field)
        }
        guard let comparison = pieces.count > 1 ? Comparison(rawValue: String(pieces[1])) : .equal else {
            let known = Comparison.allCases.map(\.rawValue).joined(separator: ", ")
            throw .validation("unknown comparison in \"\(field)\"; expected one of: \(known)", field: field)
        }
        guard comparison == .equal || !text.isEmpty else {
            throw .validation("\(field): expected a value that is not empty", field: field)
        }
        guard
            text.utf8.count
                <= (comparison == .prefix ? AttributeValue.stringBytesMax : AttributeValue.exactBytesMax)
        else {
            throw .validation(
                """
                only the first \(AttributeValue.stringBytesMax) bytes of a value are indexed; search for \
                those with attr.\(name).prefix
                """, field: field)
        }
        self.init(name: name, comparison, text: text)
    }

    var parameter: String { comparison == .equal ? "attr.\(name)" : "attr.\(name).\(comparison.rawValue)" }
}

extension AttributeType {
    /// Reads a value as users type it; nil if the text is not a value of this type.
    package func value(of text: String) -> AttributeValue? {
        let plain = text.trimmed
        let content: AttributeValue.Content? =
            switch self {
            case .string: .string(text)
            case .uuid: .string(plain.uppercased())
            case .integer: Int64(plain).map { .integer($0) }
            case .number where Int64(plain).map({ Double(exactly: $0) == nil }) == true: nil
            case .number: Double(plain).flatMap { $0.isFinite ? .number($0) : nil }
            case .boolean: Bool(plain.lowercased()).map { .boolean($0) }
            case .date: SearchTime.millis(of: plain).map { .date($0) }
            }
        return content.map { AttributeValue($0) }
    }
}

extension AttributeValue.Content {
    /// The text that `AttributeType.value(of:)` reads back.
    package var text: String {
        switch self {
        case .string(let text): text
        case .integer(let number): "\(number)"
        case .number(let number): "\(number)"
        case .boolean(let flag): "\(flag)"
        case .date(let millis): DateText.text(millis: Int(millis), alwaysWithMillis: true) ?? "\(millis)"
        }
    }
}

extension AttributeValue {
    var json: JSONValue {
        switch content {
        case .string, .date: .string(content.text)
        case .integer, .number, .boolean: .encoded(Array(content.text.utf8))
        }
    }
}

extension AttributeRecord {
    /// An object with a member for each attribute.
    package var json: JSONValue {
        let values: [JSONValue] = attributes.map {
            $0.isList ? .array($0.values.map(\.json)) : $0.values.first?.json ?? .null
        }
        return .ordered(JSONMembers(pairs: zip(attributes, values).map { ($0.name, $1) }))
    }
}

extension String {
    /// The text without the white space at its ends.
    var trimmed: String {
        var rest = drop(while: \.isWhitespace)
        while rest.last?.isWhitespace == true { rest.removeLast() }
        return String(rest)
    }
}
