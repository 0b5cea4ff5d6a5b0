import ApusBase

/// A condition on a search attribute.
///
/// A filter combines its conditions with AND, except that `equal` conditions on the same attribute are
/// combined with OR.
public struct AttributeCondition: Hashable, Sendable {
    /// The operator that compares an actor's attribute value with the condition's value.
    public enum Comparison: String, CaseIterable, Sendable {
        case equal = "eq"
        case greater = "gt"
        case greaterOrEqual = "gte"
        case less = "lt"
        case lessOrEqual = "lte"
        /// Matches string attributes that start with the condition's value.
        case prefix
    }

    /// The name of the search attribute.
    public var name: String
    /// The comparison that the attribute must satisfy.
    public var comparison: Comparison
    /// The value to compare with, which the node parses according to the attribute's type.
    ///
    /// With `equal`, an empty string also matches actors that have no value. Bulk commands reject an empty
    /// string.
    public var text: String

    /// Creates a condition whose value is given as text.
    public init(name: String, _ comparison: Comparison = .equal, text: String) {
        self.name = name
        self.comparison = comparison
        self.text = text
    }

    /// Returns whether `name` is a valid attribute name. The rules are the same as for kind names.
    package static func isValid(name: String) -> Bool { (try? ActorKind(name)) != nil }

    /// Parses a query parameter. `parameter` is the part of its name after `attr.`: `NAME` or
    /// `NAME.COMPARISON`.
    init(parameter: Substring, text: String) throws(ActorError) {
        let pieces = parameter.split(separator: ".", maxSplits: 1, omittingEmptySubsequences: false)
        let name = String(pieces[0])
        let field = "attr.\(parameter.prefix(80))"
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
    /// Parses user input as a value of this type. Returns `nil` if the text is invalid.
    package func value(of text: String) -> AttributeValue? {
        let plain = text.trimmed
        let content: AttributeValue.Content? =
            switch self {
            case .string: .string(text)
            case .uuid: .string(plain.uppercased())
            case .integer: Int64(plain).map { .integer($0) }
            case .number where Int64(plain).map({ Double(exactly: $0) == nil }) == true: nil
            case .number: (try? Quantity.number(plain)).map { .number($0) }
            case .boolean: Bool(plain.lowercased()).map { .boolean($0) }
            case .date: SearchTime.millis(of: plain).map { .date($0) }
            }
        return content.map { AttributeValue($0) }
    }
}

extension AttributeValue.Content {
    /// The value as text, in the format that `AttributeType.value(of:)` parses.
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
    /// The attributes as a JSON object, keyed by name.
    package var json: JSONValue {
        let values: [JSONValue] = attributes.map {
            $0.isList ? .array($0.values.map(\.json)) : $0.values.first?.json ?? .null
        }
        return .ordered(JSONMembers(pairs: zip(attributes, values).map { ($0.name, $1) }))
    }
}

extension String {
    /// The string without leading and trailing whitespace.
    var trimmed: String {
        var rest = drop(while: \.isWhitespace)
        while rest.last?.isWhitespace == true { rest.removeLast() }
        return String(rest)
    }
}
