import ApusBase

/// Converts a filter to and from URL query parameters.
extension ActorFilter {
    private static let textBytesMax = 4_096

    static let parameterNames = [
        "kind", "status", "prefix", "step", "error", "errorType", "failing", "older", "newer", "createdAfter",
        "createdBefore", "parent", "q", "missing", "attention", "key",
    ]

    /// Parses a query parameter and adds its condition to the filter.
    /// - Returns: `false` if `name` is not a filter parameter.
    package mutating func set(_ name: String, to value: String) throws(ActorError) -> Bool {
        guard value.utf8.count <= Self.textBytesMax else {
            throw .validation("a filter value can have at most \(Self.textBytesMax) bytes", field: "filter")
        }
        // Reject empty values, so that an unset variable in a script cannot widen the selection.
        if value.trimmed.isEmpty, Self.parameterNames.contains(name) {
            throw .validation("\(name): expected a value that is not empty", field: name)
        }
        let list = value.split(separator: ",", omittingEmptySubsequences: false).map(String.init)
        switch name {
        case "kind": kinds.formUnion(list)
        case "status": for text in list { statuses.insert(try Self.status(text.trimmed)) }
        case "missing":
            missing.formUnion(list.map(\.trimmed))
            guard
                missing.subtracting(["step", "errorType"]).count
                    == missingAttributes.count(where: AttributeCondition.isValid)
            else {
                throw .validation("missing: expected step, errorType or attr.NAME", field: name)
            }
        case "step": try Self.set(&step, name, to: value)
        case "errorType": try Self.set(&errorType, name, to: value)
        case "prefix": try Self.set(&keyPrefix, name, to: value)
        case "key":
            keyPatterns.insert(value)
            _ = try parsedKeyPatterns()
        case "error": try Self.set(&error, name, to: value)
        case "q": try Self.set(&text, name, to: value.trimmed)
        case "failing": try Self.set(&isFailing, name, to: Bool(value.lowercased()), "true or false")
        case "attention":
            let reason = AttentionReason.allCases.first {
                $0.rawValue.lowercased() == value.trimmed.lowercased()
            }
            try Self.set(&attention, name, to: reason?.rawValue, "one of: \(AttentionReason.names)")
        case "parent":
            try Self.set(
                &parent, name, to: ActorAddress(path: value)?.description, "an actor address: kind/key")
        case "older": try Self.set(&olderSeconds, name, to: Self.age(name, value))
        case "newer": try Self.set(&newerSeconds, name, to: Self.age(name, value))
        case "createdAfter": try Self.set(&createdAfter, name, to: Self.time(name, value))
        case "createdBefore": try Self.set(&createdBefore, name, to: Self.time(name, value))
        default:
            guard name.hasPrefix(Self.attributePrefix) else { return false }
            let parameter: Substring = name.dropFirst(Self.attributePrefix.count)
            attributes.append(try AttributeCondition(parameter: parameter, text: value))
        }
        return true
    }

    /// Validates and parses `keyPatterns`, which are plain strings in the public API.
    package func parsedKeyPatterns() throws(ActorError) -> [KeyPattern] {
        guard keyPatterns.count <= AccessGrant.restrictionsMax else {
            throw .validation("key can be given at most \(AccessGrant.restrictionsMax) times", field: "key")
        }
        var patterns: [KeyPattern] = []
        for text in keyPatterns.sorted() {
            guard let parsed = KeyPattern.parse(text) else {
                throw .validation(
                    """
                    key is "\(text.prefix(80))"; expected a pattern of at most \(KeyPattern.bytesMax) bytes, \
                    such as org-1, org-1/* or org-1/%, with %25 for any other percent sign
                    """, field: "key")
            }
            patterns += parsed
        }
        return patterns
    }

    /// Validates and parses `attention`, which is a plain string in the public API.
    package func attentionReason() throws(ActorError) -> AttentionReason? {
        guard let attention else { return nil }
        var parsed = ActorFilter()
        _ = try parsed.set("attention", to: attention)
        return parsed.attention.flatMap(AttentionReason.init)
    }

    private static func age(
        _ name: String, _ text: String, or other: String = ""
    ) throws(ActorError) -> UInt64 {
        do {
            return try Quantity.seconds(text)
        } catch {
            throw .validation("\(name) is \"\(text.prefix(40))\"\(other): \(error)", field: name)
        }
    }

    private static func time(_ name: String, _ text: String) throws(ActorError) -> SearchTime {
        if let time = SearchTime(text) { return time }
        let other: String = ", which is not a time such as 2026-07-01 or 2026-07-01T09:00:00Z, or an age"
        return .ago(.seconds(try age(name, text, or: other)))
    }

    /// Describes the filter's time conditions with dates, so that an operator can check a mistyped age.
    /// `now` is in microseconds since 1970.
    package func cutoffs(now: UInt64) -> [String] {
        let times: [(String, SearchTime?)] = [
            ("status unchanged since", olderSeconds.map { .ago(.seconds($0)) }),
            ("status changed after", newerSeconds.map { .ago(.seconds($0)) }),
            ("created at or after", createdAfter), ("created before", createdBefore),
        ]
        return times.compactMap { label, time in
            time.map { "\(label) \(SearchTime.at(Timestamp(rawValue: $0.resolved(now: now))).text)" }
        }
    }

    private static func set<Value: Equatable>(
        _ field: inout Value?, _ name: String, to value: Value?,
        _ expected: String = "a value that is not empty"
    ) throws(ActorError) {
        guard let value else { throw .validation("\(name): expected \(expected)", field: name) }
        guard field == nil || field == value else {
            throw .validation("\(name) can be given only once", field: name)
        }
        field = value
    }

    /// The filter's conditions as query parameter names and values.
    package var parameters: [(String, String)] {
        let single: [(String, String?)] = [
            ("older", olderSeconds.map(Self.age)), ("newer", newerSeconds.map(Self.age)),
            ("prefix", keyPrefix), ("step", step), ("error", error), ("errorType", errorType),
            ("failing", isFailing.map { "\($0)" }), ("createdAfter", createdAfter?.text),
            ("createdBefore", createdBefore?.text), ("parent", parent), ("q", text), ("attention", attention),
        ]
        var all = kinds.sorted().map { ("kind", $0) } + statuses.sorted().map { ("status", $0) }
        all += keyPatterns.sorted().map { ("key", $0) }
        all += single.compactMap { name, value in value.map { (name, $0) } }
        return all + missing.sorted().map { ("missing", $0) } + attributes.map { ($0.parameter, $0.text) }
    }

    private static func age(_ seconds: UInt64) -> String { "\(UInt32(clamping: seconds))s" }
}
