import ApusBase

/// A search that either lists one page of actors or counts the matching actors.
package struct ActorSearch: Hashable, Sendable {
    package static let limitMax = 1_000
    /// The maximum number of distinct groups in a count. A count with more groups fails.
    package static let groupsMax = 10_000
    package static let groupingsMax = 6
    package static let parametersMax = 256

    package var filter = ActorFilter()
    package var sort = ActorSort()
    package var cursor: SearchPosition?
    /// The maximum number of actors or groups in the response.
    package var limit = 100
    /// The properties by which to group a count, or `nil` to request a page of actors.
    package var groupings: [ActorGrouping]?
    /// The keys that the caller's token covers; empty for all keys.
    package var keyPatterns: [KeyPattern] = []
    /// The reference time for age filters, in microseconds since 1970.
    package var now: UInt64 = 0

    package init(
        _ filter: ActorFilter = ActorFilter(), sort: ActorSort = ActorSort(), after: SearchPosition? = nil,
        limit: Int = 100, groupings: [ActorGrouping]? = nil
    ) {
        self.filter = filter
        self.sort = sort
        self.cursor = after
        self.limit = limit
        self.groupings = groupings
    }

    /// Parses a query string. Throws for any unknown parameter that is not listed in `others`.
    package init(query: Substring, isCount: Bool = false, ignoring others: [String] = []) throws(ActorError) {
        groupings = isCount ? [] : nil
        let pairs = query.split(separator: "&")
        guard pairs.count <= Self.parametersMax else { throw Self.tooManyParameters }
        let own = ["limit"] + (isCount ? ["group"] : ["sort", "after", "fields"])
        var given: Set<String> = []
        for pair in pairs {
            let sides = pair.split(separator: "=", maxSplits: 1, omittingEmptySubsequences: false)
            // Decode plus signs as spaces, except in `after`, whose actor address may contain a literal plus
            // sign.
            let encoded = sides.count < 2 ? "" : sides[1]
            let text = sides[0] == "after" ? encoded : encoded.replacing("+", with: " ")
            guard let name = sides[0].percentDecoded, let value = text.percentDecoded else {
                throw .badRequest("the query is not percent-encoded UTF-8")
            }
            if own.contains(name) {
                guard given.insert(name).inserted || name == "group" || name == "fields" else {
                    throw .validation("\(name) can be given only once", field: name)
                }
                try set(name, to: value)
            } else if !others.contains(name), try !filter.set(name, to: value) {
                throw Self.unknownNameError(name, among: ActorFilter.parameterNames + own)
            }
        }
        try validatePosition()
    }

    /// Validates a programmatically built search with the rules that apply to query strings. Also normalizes
    /// the filter, for example the letter case of its statuses.
    package mutating func validate() throws(ActorError) {
        guard 1...Self.limitMax ~= limit else { throw Self.invalidLimit }
        guard parameters.count <= Self.parametersMax else { throw Self.tooManyParameters }
        var normalized = ActorFilter(fields: groupings == nil ? filter.fields : [])
        for (name, value) in filter.parameters { _ = try normalized.set(name, to: value) }
        filter = normalized
        try validatePosition()
    }

    private static let tooManyParameters: ActorError = .badRequest(
        "a search can have at most \(parametersMax) parameters")
    private static let invalidLimit: ActorError = .validation(
        "limit must be between 1 and \(limitMax)", field: "limit")

    private func validatePosition() throws(ActorError) {
        if let cursor, cursor.value.isEmpty != (sort.field == .key) {
            throw .validation("after must be the \"next\" of a page with the same sort order", field: "after")
        }
    }

    private static func unknownNameError(_ name: String, among known: [String]) -> ActorError {
        let hint =
            Spelling.nearest(to: name, among: known).map { "did you mean \"\($0)\"?" }
            ?? "expected attr.NAME for a search attribute, or one of: \(known.joined(separator: ", "))"
        return .badRequest("unknown parameter \"\(name.prefix(40))\"; \(hint)")
    }

    /// Parses and sets `fields`, `sort`, `group`, `after` or `limit`.
    package mutating func set(_ name: String, to value: String) throws(ActorError) {
        switch name {
        case "fields": filter.fields.formUnion(try ActorFilter.fields(value))
        case "sort": sort = try ActorSort(parsing: value)
        case "group":
            for text in value.split(separator: ",") {
                let grouping = try ActorGrouping(parsing: String(text).trimmed)
                if groupings?.contains(grouping) == false { groupings?.append(grouping) }
            }
            if let groupings, groupings.count > Self.groupingsMax {
                throw .validation("group by at most \(Self.groupingsMax) properties", field: "group")
            }
        case "after":
            cursor = SearchPosition(value)
            guard cursor != nil || value.isEmpty else {
                throw .validation(
                    "expected an actor address (kind/key) or the \"next\" of a page", field: name)
            }
        default:
            guard let number = Int(value), 1...Self.limitMax ~= number else { throw Self.invalidLimit }
            limit = number
        }
    }

    private var parameters: [(String, String)] {
        var pairs = [("limit", "\(limit)")]
        if let groupings {
            pairs += groupings.map { ("group", "\($0)") }
        } else {
            if !filter.fields.isEmpty {
                pairs.append(("fields", filter.fields.sorted().joined(separator: ",")))
            }
            if sort != ActorSort() { pairs.append(("sort", "\(sort)")) }
        }
        pairs += filter.parameters
        if let cursor { pairs.append(("after", "\(cursor)")) }
        return pairs
    }

    package var query: String {
        parameters.map { "\(ActorKey.percentEncoded($0))=\(ActorKey.percentEncoded($1))" }
            .joined(separator: "&")
    }

    /// The path and the query of the HTTP request.
    package var path: String { (groupings == nil ? "/actors?" : "/actors/count?") + query }

    package var groupsByTarget: Bool { groupings?.contains(.target) == true }

    /// Whether the search lists actors in key order, and selects them at most by one kind, status and age.
    package var isPlainListing: Bool {
        var basic = ActorFilter(statuses: filter.statuses, fields: filter.fields)
        basic.kinds = filter.kinds
        basic.olderSeconds = filter.olderSeconds
        return filter == basic && filter.kinds.count <= 1 && sort == ActorSort() && groupings == nil
            && keyPatterns.isEmpty
    }

    // MARK: Encoding for other nodes

    /// Swaps `missing=step` with its legacy form `step=`, and `missing=errorType` with `errorType=`. The
    /// conversion works in both directions. Nodes of every release accept the legacy forms.
    private static func translatingMissingFilters(in query: String) -> String {
        let pairs: [Substring] = ["step=", "missing=step", "errorType=", "missing=errorType"]
        return query.split(separator: "&").map { pairs.firstIndex(of: $0).map { pairs[$0 ^ 1] } ?? $0 }
            .joined(separator: "&")
    }

    package func write(to writer: inout ByteWriter) {
        writer.bool(groupings != nil)
        writer.string(Self.translatingMissingFilters(in: query))
        writer.varint(keyPatterns.count)
        for pattern in keyPatterns { writer.string(pattern.description) }
        writer.varint(now)
    }

    package init(from reader: inout ByteReader) throws(WireError) {
        let isCount = try reader.bool()
        let query = Self.translatingMissingFilters(in: try reader.string())
        do {
            try self.init(query: query[...], isCount: isCount)
        } catch {
            throw .invalid(error.message)
        }
        for _ in 0..<(try reader.count("key patterns", limit: AccessGrant.restrictionsMax)) {
            guard let pattern = KeyPattern(try reader.string()) else { throw .invalid("invalid key pattern") }
            keyPatterns.append(pattern)
        }
        now = try reader.varint()
    }
}

/// An `ActorService` that has a search index.
package protocol ActorSearching: Sendable {
    /// The search attributes of each kind.
    var attributeSchemas: [String: AttributeSchema] { get }
    /// Searches the service's partitions. The result reflects every previously acknowledged change.
    func search(_ search: ActorSearch) async throws(ActorError) -> SearchResult
}

extension ActorService {
    /// The service's search index.
    package var searchIndex: any ActorSearching {
        get throws(ActorError) {
            guard let searching = self as? any ActorSearching else { throw .internalError }
            return searching
        }
    }
}
