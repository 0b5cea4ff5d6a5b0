import ApusBase
import ApusProtocol
import ApusStorage
import ApusWorkflowCore

/// A search filter compiled for one kind. It tests whether an actor matches, and provides the index ranges
/// that contain all matches.
package struct KindFilter {
    package let kind: String
    package let schema: AttributeSchema
    private let filter: ActorFilter
    /// The keys that the caller may list; empty for all keys.
    private let allowedKeys: [KeyPattern]
    /// The keys that the filter selects; empty for all keys.
    private let selectedKeys: [KeyPattern]
    private let predicates: [AttributePredicate]
    /// The attributes that the search uses. An actor does not match until all of them are indexed.
    private let requiredAttributes: [String]
    /// The range of matching status change times, including `from` and excluding `to`.
    private let statusChangeTimes: (from: UInt64, to: UInt64)
    private let creationTimes: (from: UInt64, to: UInt64)
    private let keyPrefix: [UInt8]
    private let error: [UInt8]?
    private let text: FreeText?

    /// Compiles the filter. Returns nil if it uses an attribute that the kind does not declare.
    package init?(_ search: ActorSearch, kind: String, _ schema: AttributeSchema) throws(ActorError) {
        let filter = search.filter
        let now = search.now
        self.kind = kind
        self.schema = schema
        self.filter = filter
        allowedKeys = search.keyPatterns
        selectedKeys = try filter.parsedKeyPatterns()
        var tests: [AttributePredicate] = []
        for name in Set(filter.attributes.map(\.name)).sorted() {
            guard let attribute = schema[name] else { return nil }
            tests += try AttributePredicate.compile(
                filter.attributes.filter { $0.name == name }, attribute, of: kind)
        }
        for name in filter.missingAttributes {
            guard let attribute = schema[name] else { return nil }
            tests += try AttributePredicate.compile(
                [AttributeCondition(name: name, text: "")], attribute, of: kind)
        }
        self.predicates = tests
        requiredAttributes = search.attributeNames.filter { schema[$0] != nil }
        func ago(_ seconds: UInt64) -> UInt64 { now - min(now / 1_000_000, seconds) * 1_000_000 }
        // Treat a minimum age of zero as unbounded, so that clock skew cannot exclude recent runs.
        statusChangeTimes = (
            filter.newerSeconds.map { ago($0) + 1 } ?? 0,
            filter.olderSeconds.flatMap { $0 > 0 ? ago($0) + 1 : nil } ?? .max
        )
        creationTimes = (
            filter.createdAfter?.resolved(now: now) ?? 0, filter.createdBefore?.resolved(now: now) ?? .max
        )
        keyPrefix = Self.encode(keyPrefix: filter.keyPrefix ?? "")
        error = filter.error.map { Array($0.lowercased().utf8) }
        text = filter.text.map { FreeText($0, kind: kind, schema) }
    }

    /// Converts a key prefix in path form to the corresponding prefix of encoded keys.
    static func encode(keyPrefix text: String) -> [UInt8] {
        let parts = text.utf8.split(separator: UInt8(ascii: "/"), omittingEmptySubsequences: false)
            .map(Substring.init).map { $0.percentDecoded ?? String($0) }
        return KeyCoding.encode(ActorKey(unchecked: parts)).dropLast()
    }

    // MARK: Matching

    package func includes(status: String) -> Bool {
        filter.statuses.isEmpty || filter.statuses.contains(status)
    }

    package func matches(_ entry: IndexEntry) -> Bool {
        guard matches(entry.run), entry.createdAt >= creationTimes.from, entry.createdAt < creationTimes.to,
            keyPrefix.isEmpty || entry.address.key.hasPrefix(keyPrefix),
            entry.address.key.isCovered(by: allowedKeys), entry.address.key.isCovered(by: selectedKeys)
        else { return false }
        let record = entry.attributes.flatMap { schema.isSource(of: $0) ? $0 : nil }
        return requiredAttributes.allSatisfy { record?.contains($0) == true }
            && predicates.allSatisfy { $0.matches(record) }
            && text?.matches(entry, record) != false
    }

    private func matches(_ run: RunFacts) -> Bool {
        func isMet(_ wanted: String?, by text: String?) -> Bool {
            wanted?.utf8.elementsEqual((text ?? "").utf8) ?? true
        }
        if !run.step.isEmpty, filter.missing.contains("step") { return false }
        if run.error?.type.isEmpty == false, filter.missing.contains("errorType") { return false }
        return includes(status: run.status) && run.statusChangedAt >= statusChangeTimes.from
            && run.statusChangedAt < statusChangeTimes.to
            && isMet(filter.step, by: run.step) && isMet(filter.errorType, by: run.error?.type)
            && isMet(filter.parent, by: run.parent)
            && filter.isFailing.map { $0 == run.isFailing } != false
            && error.map { run.error?.contains(lowercased: $0) == true } != false
    }

    // MARK: Ranges

    /// Returns alternative sets of index ranges, each of which contains all matches. The first is likely to
    /// be the smallest. The result is empty if the filter restricts only keys.
    /// - Parameter statuses: The statuses that occur among the kind's actors in the partition.
    package func selections(statuses: [String]) -> [[IndexRange]] {
        var byKey = predicates.compactMap(\.equalRanges)
        if let parent = filter.parent { byKey.append([.parent(parent, of: kind)]) }
        if filter.isFailing == true {
            byKey.append([.errors(of: kind)])
        } else if error != nil || filter.errorType?.isEmpty == false {
            byKey.append([.errors(of: kind), .closedErrors(of: kind)])
        }
        if let step = filter.step, !step.isEmpty { byKey.append([.step(step, of: kind)]) }
        if let text { byKey.append(text.ranges) }
        var all = byKey.map(withinKeys) + predicates.compactMap(\.valueRange).map { [$0] }
        if statusChangeTimes != (0, .max) { all.append(sinceRanges(statuses)) }
        if !statuses.allSatisfy(includes) { all.append(withinKeys(statusRanges(statuses))) }
        if creationTimes != (0, .max) { all.append([createdRange]) }
        return all
    }

    /// Returns index ranges that contain all matches and are sorted by `field`.
    package func ranges(orderedBy field: ActorSort.Field, statuses: [String]) -> [IndexRange] {
        switch field {
        case .key:
            return selections(statuses: statuses).first { !$0.contains(where: \.hasValue) } ?? keyRanges
        case .created: return [createdRange]
        case .since: return sinceRanges(statuses)
        case .attribute(let name):
            guard let whole = schema[name]?.range(of: kind) else { return [] }
            return [predicates.compactMap(\.valueRange).first { $0.prefix == whole.prefix } ?? whole]
        }
    }

    /// Whether scanning in `field` order reads no more candidates than any of the `selections`. This is
    /// possible only for `since`, whose index is split by status and so filters by both status and time.
    package func isNarrowest(
        _ field: ActorSort.Field, among selections: [[IndexRange]], statuses: [String]
    ) -> Bool {
        guard field == .since, !restrictsKeys else { return false }
        return selections.allSatisfy([sinceRanges(statuses), statusRanges(statuses)].contains)
    }

    package var keyRanges: [IndexRange] { withinKeys([.keys(of: kind)]) }
    package var restrictsKeys: Bool { !keyPrefix.isEmpty || !allowedKeys.isEmpty || !selectedKeys.isEmpty }

    private func withinKeys(_ ranges: [IndexRange]) -> [IndexRange] {
        guard restrictsKeys else { return ranges }
        let literals = (selectedKeys.isEmpty ? allowedKeys : selectedKeys).map {
            String(decoding: $0.description.utf8.prefix { $0 != 0x2A }, as: UTF8.self)
        }
        let prefixes = literals.isEmpty ? [keyPrefix] : literals.map(Self.encode)
        return ranges.flatMap { range in
            prefixes.map { range.keys(withPrefix: $0).keys(withPrefix: keyPrefix) }.filter { !$0.isEmpty }
        }
    }

    private var createdRange: IndexRange { IndexRange.creationTimes(of: kind).clippedToTimes(creationTimes) }

    private func statusRanges(_ statuses: [String]) -> [IndexRange] {
        statuses.filter(includes).map { .status($0, of: kind) }
    }

    private func sinceRanges(_ statuses: [String]) -> [IndexRange] {
        statuses.filter(includes).map {
            IndexRange.statusTimes($0, of: kind).clippedToTimes(statusChangeTimes)
        }
    }
}

/// A free-text query. It matches a key prefix, an attribute value, a step name or part of an error.
private struct FreeText {
    let ranges: [IndexRange]
    private let text: String
    private let lowercased: [UInt8]
    private let keyPrefix: [UInt8]
    private let values: [(name: String, value: AttributeValue)]

    init(_ text: String, kind: String, _ schema: AttributeSchema) {
        self.text = text
        lowercased = Array(text.lowercased().utf8)
        keyPrefix = KindFilter.encode(keyPrefix: String(text.trimmingPrefix(kind + "/")))
        values = schema.attributes.compactMap { attribute in
            attribute.type.value(of: text).flatMap { attribute.isExact($0) ? (attribute.name, $0) : nil }
        }
        let keys: IndexRange = IndexRange.keys(of: kind).keys(withPrefix: keyPrefix)
        let runs: [IndexRange] = [.step(text, of: kind), .errors(of: kind), .closedErrors(of: kind)]
        ranges = [keys] + runs + values.map { .attribute($0, is: $1, of: kind) }
    }

    func matches(_ entry: IndexEntry, _ record: AttributeRecord?) -> Bool {
        entry.address.key.hasPrefix(keyPrefix) || entry.run.step.utf8.elementsEqual(text.utf8)
            || values.contains { record?[$0].contains($1) == true }
            || entry.run.error?.contains(lowercased: lowercased) == true
    }
}

extension ActorSearch {
    /// The attributes by which the search filters, sorts or groups.
    package var attributeNames: [String] {
        var names = filter.attributes.map(\.name) + filter.missingAttributes
        if case .attribute(let name) = sort.field { names.append(name) }
        for case .attribute(let name) in groupings?.filter({ $0 != .target }) ?? [] { names.append(name) }
        return names
    }
}

extension IndexRange {
    fileprivate func keys(withPrefix prefix: [UInt8]) -> Self { clipped(from: prefix, to: prefix + Self.end) }

    fileprivate func clippedToTimes(_ times: (from: UInt64, to: UInt64)) -> Self {
        clipped(
            from: Self.value(ofTime: times.from),
            to: times.to == .max ? Self.end : Self.value(ofTime: times.to))
    }
}

extension ActorKey {
    fileprivate func isCovered(by patterns: [KeyPattern]) -> Bool {
        patterns.isEmpty || patterns.contains { $0.matches(self) }
    }

    fileprivate func hasPrefix(_ prefix: [UInt8]) -> Bool {
        let bytes = KeyCoding.encode(self)
        // Reject a match at the end of the key (`a/` needs a second part) or inside an escaped zero (0x00
        // 0xFF).
        return bytes.starts(with: prefix) && (bytes.dropFirst(prefix.count).first ?? 0xFF) != 0xFF
    }
}

extension FailureRecord {
    fileprivate func contains(lowercased part: [UInt8]) -> Bool {
        Array("\(type): \(message)".lowercased().utf8).firstRange(of: part) != nil
    }
}
