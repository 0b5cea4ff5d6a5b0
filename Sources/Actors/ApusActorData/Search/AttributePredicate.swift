import ApusBase
import ApusProtocol
import ApusStorage

/// A search condition on one attribute of one kind, with its values parsed as the attribute's type.
struct AttributePredicate {
    private enum Rule {
        /// Matches any of the values. If `orNone` is true, it also matches an actor that has no value.
        case anyOf([AttributeValue], orNone: Bool)
        case within(IndexRange)
    }

    private let name: String
    private let kind: String
    private let rule: Rule

    /// Compiles all conditions on one attribute.
    /// - Throws: if a value does not have the attribute's type.
    static func compile(
        _ conditions: [AttributeCondition], _ attribute: AttributeSchema.Attribute, of kind: String
    ) throws(ActorError) -> [AttributePredicate] {
        func value(_ condition: AttributeCondition) throws(ActorError) -> AttributeValue {
            if let value = attribute.type.value(of: condition.text) {
                if condition.comparison == .prefix || attribute.isExact(value) { return value }
                throw .validation(
                    "attribute \"\(attribute.name)\" of \(kind) indexes only values "
                        + "below \(Int64.max) exactly",
                    field: "attr.\(attribute.name)")
            }
            throw .validation(
                """
                attribute "\(attribute.name)" of \(kind) has type \(attribute.type.name), but the filter has \
                "\(condition.text.prefix(80))"
                """, field: "attr.\(attribute.name)")
        }
        var equal = [AttributeValue]()
        var orNone = false
        var ranges = [IndexRange]()
        let whole = attribute.range(of: kind)
        for condition in conditions {
            // Each condition on a list can be met by a different element, so do not merge the ranges.
            let range = attribute.isList || condition.comparison == .equal ? whole : ranges.popLast() ?? whole
            switch condition.comparison {
            case .equal where condition.text.isEmpty:
                orNone = true
                if attribute.type == .string { equal.append(try value(condition)) }
            case .equal: equal.append(try value(condition))
            case .greater: ranges.append(range.clipped(from: try value(condition).bytes + IndexRange.end))
            case .greaterOrEqual: ranges.append(range.clipped(from: try value(condition).bytes))
            case .less: ranges.append(range.clipped(to: try value(condition).bytes))
            case .lessOrEqual: ranges.append(range.clipped(to: try value(condition).bytes + IndexRange.end))
            case .prefix:
                guard case .string(let text) = try value(condition).content else {
                    throw .validation(
                        "attribute \"\(attribute.name)\" of \(kind) is not a string, so it has no prefix",
                        field: "attr.\(attribute.name)")
                }
                let prefix = AttributeValue.stringPrefix(text)
                ranges.append(range.clipped(from: prefix, to: prefix + IndexRange.end))
            }
        }
        let rules =
            (equal.isEmpty && !orNone ? [] : [Rule.anyOf(equal, orNone: orNone)]) + ranges.map(Rule.within)
        return rules.map { AttributePredicate(name: attribute.name, kind: kind, rule: $0) }
    }

    func matches(_ record: AttributeRecord?) -> Bool {
        let values = record?[name] ?? []
        switch rule {
        case .anyOf(let wanted, let orNone):
            return values.isEmpty ? orNone : values.contains(where: wanted.contains)
        case .within(let range): return values.contains { range.contains(suffix: $0.bytes) }
        }
    }

    /// The index ranges of an equality condition, one per value and each ordered by actor key. Nil for other
    /// conditions, and if actors without a value also match.
    var equalRanges: [IndexRange]? {
        guard case .anyOf(let values, orNone: false) = rule else { return nil }
        return values.map { .attribute(name, is: $0, of: kind) }
    }

    /// The index range of a comparison or prefix condition, ordered by value. Nil for an equality condition.
    var valueRange: IndexRange? {
        guard case .within(let range) = rule else { return nil }
        return range
    }
}

extension AttributeSchema.Attribute {
    /// Returns whether `value` is indexed exactly, without truncation or clamping.
    func isExact(_ value: AttributeValue) -> Bool {
        switch value.content {
        case .string(let text): text.utf8.count <= AttributeValue.exactBytesMax
        case .integer(let number): !isClamped || number < .max
        case .number, .boolean, .date: true
        }
    }

    /// Returns the index range of this attribute's values. It excludes values of a former type, which remain
    /// in the index until the backfill finishes.
    func range(of kind: String) -> IndexRange {
        let tag = (type == .uuid ? .string : type).rawValue
        return IndexRange.attribute(name, of: kind).clipped(from: [tag], to: [tag + 1])
    }
}
