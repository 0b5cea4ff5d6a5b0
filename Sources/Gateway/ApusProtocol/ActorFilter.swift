import ApusBase

/// Selects actors for a list, a count or a bulk command. An actor must meet all conditions.
///
/// ```swift
/// ActorFilter(statuses: ["failed"], step: "charge", attributes: [AttributeCondition("customer", "c-42")])
/// ```
public struct ActorFilter: Hashable, Sendable {
    /// All run statuses, as they appear in actor lists and descriptions.
    public static let statusNames = [
        "pending", "running", "sleeping", "waiting", "retrying", "rollingBack", "paused", "stalled",
        "completed", "failed", "cancelled", "quarantined", "parked",
    ]

    /// Returns the canonical spelling of a case-insensitive status name.
    /// - Throws: A validation error if the status is unknown.
    public static func status(_ text: String) throws(ActorError) -> String {
        let known = statusNames.first { $0.lowercased() == text.lowercased() }
        if let known { return known }
        let names = statusNames.joined(separator: ", ")
        throw .validation("unknown status \"\(text.prefix(40))\"; expected one of: \(names)", field: "status")
    }

    /// The statuses of a run that is in progress and not blocked.
    public static let going = ["pending", "running", "sleeping", "waiting", "retrying"]

    /// Returns `statuses`, plus all in-progress statuses if at least one is present. They count as equivalent
    /// because a run in progress keeps switching between them.
    package static func statuses(equivalentTo statuses: Set<String>) -> Set<String> {
        statuses.isDisjoint(with: going) ? statuses : statuses.union(going)
    }

    /// Parses an age such as `90s`, `15m`, `1h` or `2d` into seconds. Returns `nil` if it is invalid or
    /// ambiguous, like `6M`.
    public static func seconds(ofAge text: String) -> UInt64? { try? Quantity.seconds(text) }

    /// The JSON members of an actor's description that `fields` can select. `kind` and `key` are always
    /// returned.
    private static let fieldNames = [
        "createdAt", "awake", "state", "input", "run", "queues", "undelivered",
        "schedules", "attributes", "parent", "callers", "problems",
    ]

    /// Parses a comma-separated list of field names.
    /// - Throws: A validation error if a field is unknown.
    public static func fields(_ text: String) throws(ActorError) -> [String] {
        let names = text.split(separator: ",").map(String.init)
        for name in names where !(["kind", "key"] + fieldNames).contains(name) {
            let known = fieldNames.joined(separator: ", ")
            throw .validation(
                "unknown field \"\(name.prefix(40))\"; expected one of: \(known)", field: "fields")
        }
        return names
    }

    /// The statuses to select, from `statusNames`; empty for all statuses.
    public var statuses: Set<String>
    /// The fields to return for each actor in addition to its address; empty for all fields.
    public var fields: Set<String>
    /// Selects runs that have had their status for at least this many seconds.
    public var olderSeconds: UInt64?

    /// Selects runs that have had their status for less than this many seconds.
    public var newerSeconds: UInt64?
    /// The names of the kinds to select; empty for all kinds.
    public var kinds: Set<String> = []
    /// Selects actors whose slash-separated key starts with this text, such as `org-1/`.
    public var keyPrefix: String?
    /// Selects actors whose key matches any of these patterns, which have the syntax of a token's keys.
    ///
    /// `org-1/%` selects the key `org-1` and all keys below it, but not `org-10`. To select below a key that
    /// can contain any text, use ``keyPattern(under:)``.
    public var keyPatterns: Set<String> = []
    /// Selects runs whose current or failed step has this name.
    public var step: String?
    /// Selects runs whose error type or error message contains this text, ignoring case.
    public var error: String?
    /// Selects runs whose error has exactly this type name.
    public var errorType: String?
    /// Selects runs with (`true`) or without (`false`) an error. A run has an error if it has failed, is
    /// retrying a step, has a failed branch, or is stalled or parked. The error of a closed run does not
    /// count.
    public var isFailing: Bool?
    /// Selects actors that need attention for this reason: `failedAnswer`, `approval`, `deadLetters`,
    /// `backlog`, `fullQueue`, `failedSchedule`, `undelivered`, `owedRollback` or `setAsideValues`.
    public var attention: String?
    /// Selects actors that were created at or after this time.
    public var createdAfter: SearchTime?
    /// Selects actors that were created before this time.
    public var createdBefore: SearchTime?
    /// Selects the child runs of the actor with this address, written as `kind/key`.
    public var parent: String?
    /// Conditions on search attributes.
    public var attributes: [AttributeCondition] = []
    /// Selects actors that have no value for these properties. Each is `step`, `errorType` or `attr.NAME`.
    public var missing: Set<String> = []
    /// Free text that matches a key prefix, an attribute value, the step name or part of the error.
    public var text: String?

    /// Whether the filter restricts the status or the minimum age.
    package var leavesOut: Bool { !statuses.isEmpty || olderSeconds != nil }

    /// Creates a filter with the given statuses and fields.
    public init(statuses: Set<String> = [], fields: Set<String> = []) {
        (self.statuses, self.fields) = (statuses, fields)
    }

    /// Creates a filter with the most common conditions. Set the other conditions through their properties.
    @_disfavoredOverload
    public init(
        statuses: Set<String> = [], keyPrefix: String? = nil, step: String? = nil, error: String? = nil,
        older: Duration? = nil, attributes: [AttributeCondition] = []
    ) {
        self.init(statuses: statuses, fields: [])
        (self.keyPrefix, self.step, self.error, self.attributes) = (keyPrefix, step, error, attributes)
        olderSeconds = older.map { UInt64(clamping: $0.components.seconds) }
    }

    /// Creates a filter that selects the actors whose key matches any of the patterns.
    public init(keyPatterns: Set<String>) {
        self.init(statuses: [], fields: [])
        self.keyPatterns = keyPatterns
    }

    /// Returns the element of ``keyPatterns`` that selects a key and all keys below it. Wildcards and slashes
    /// in the key's parts are escaped.
    public static func keyPattern(under key: any ActorKeyConvertible...) -> String {
        "\(ActorKey(joining: key))/%"
    }

    /// Distinguishes a search attribute from a built-in property in filters, sorts and groupings.
    package static let attributePrefix: String = "attr."

    package var missingAttributes: [String] {
        let properties: Set<String> = missing.filter { $0.hasPrefix(Self.attributePrefix) }
        return properties.map { String($0.trimmingPrefix(Self.attributePrefix)) }.sorted()
    }

    /// Throws if an attribute condition has an empty value. Lists and counts use such a condition to select
    /// actors without the attribute, but bulk commands must use `missing` explicitly.
    package func validateForCommand() throws(ActorError) {
        guard let name = attributes.first(where: \.text.isEmpty)?.name else { return }
        throw .validation(
            "attribute \"\(name)\" needs a value; to select actors without one, use missing=attr.\(name)",
            field: "attr.\(name)")
    }

    /// Whether the filter has a condition other than an age or a creation time. Bulk commands require such a
    /// condition, because time conditions could match every actor.
    package var isSelective: Bool {
        var times = ActorFilter(fields: fields)
        (times.olderSeconds, times.newerSeconds) = (olderSeconds, newerSeconds)
        (times.createdAfter, times.createdBefore) = (createdAfter, createdBefore)
        return self != times
    }

    /// Reduces a description to the address and `fields`. An empty set keeps all fields.
    package static func project(_ description: Payload, to fields: Set<String>) -> Payload {
        guard !fields.isEmpty else { return description }
        var names: [String] = ["kind", "key"] + fieldNames.filter(fields.contains)
        if fields.contains("schedules") { names.append("failedSchedules") }
        return .object(description.members(names))
    }

    /// Returns up to `limit` actors of a page with the selected fields, and the cursor for the next page.
    package func project(_ page: ActorPage, limit: Int) -> ActorPage {
        var projected = ActorPage()
        projected.actors = page.actors.prefix(limit).map { ($0, Self.project($1, to: fields)) }
        projected.hasMore = page.hasMore || page.actors.count > limit
        if projected.hasMore, let last = projected.actors.last {
            projected.nextCursor = SearchPosition(address: last.address)
        }
        return projected
    }
}
