import ApusBase
import ApusWorkflowCore

/// The searchable properties of one actor.
package struct IndexEntry: Hashable, Sendable {
    package var id: ActorID
    package var address: ActorAddress
    /// The actor's creation time, in microseconds since 1970.
    package var createdAt: UInt64
    package var run: RunFacts
    package var attributes: AttributeRecord?

    package init(
        id: ActorID, address: ActorAddress, createdAt: UInt64, run: RunFacts, attributes: AttributeRecord?
    ) {
        self.id = id
        self.address = address
        self.createdAt = createdAt
        self.run = run
        self.attributes = attributes
    }

    /// Creates the entry for a stored actor. Returns nil if the actor was destroyed or its run cannot be
    /// decoded.
    package init?(_ actor: StoredActor, attributes: [UInt8]?) {
        guard let run = RunFacts(stored: actor.run, createdAt: actor.createdAt) else { return nil }
        self.init(
            id: actor.id, address: actor.address, createdAt: actor.createdAt, run: run,
            attributes: attributes.flatMap { try? AttributeRecord.decode($0) })
    }

    /// The actor's search index terms, except those of the `queued` and `attention` fields.
    package var terms: [[UInt8]] {
        let terms = IndexTerms(kind: address.kind.name, key: KeyCoding.encode(address.key))
        let keyTerm: [UInt8] = IndexRange.keys(of: terms.kind).prefix + terms.key
        let runTerms: [[UInt8]] = terms.runTerms(run, createdAt: createdAt)
        return [keyTerm] + runTerms + terms.attributeTerms(attributes)
    }
}

/// Builds the search index terms of one actor. See `IndexRange` for their layout.
struct IndexTerms {
    let kind: String
    let key: [UInt8]

    var queuedTerm: [UInt8] { term(.queued(of: kind)) }

    func attentionTerm(_ itemID: [UInt8]) -> [UInt8] { term(.attention(itemID, of: kind)) }

    func runTerms(_ run: RunFacts?, createdAt: UInt64) -> [[UInt8]] {
        guard let run else { return [] }
        var terms = [
            term(.status(run.status, of: kind)),
            term(.statusTimes(run.status, of: kind), IndexRange.value(ofTime: run.statusChangedAt)),
            term(.creationTimes(of: kind), IndexRange.value(ofTime: createdAt)),
        ]
        if !run.step.isEmpty { terms.append(term(.step(run.step, of: kind))) }
        if run.error != nil {
            terms.append(term(run.isFailing ? .errors(of: kind) : .closedErrors(of: kind)))
        }
        if let parent = run.parent { terms.append(term(.parent(parent, of: kind))) }
        return terms
    }

    /// Returns the index terms for the attributes and the signature of `record`. Omits any attribute or
    /// signature that is identical in `other`.
    func attributeTerms(_ record: AttributeRecord?, excluding other: AttributeRecord? = nil) -> [[UInt8]] {
        guard let record else { return [] }
        var terms = record.signature == other?.signature ? [] : [term(.signature(record.signature, of: kind))]
        for attribute in record.attributes where attribute.values != other?[attribute.name] {
            let range = IndexRange.attribute(attribute.name, of: kind)
            for value in attribute.values { terms.append(term(range, value.bytes)) }
        }
        return terms
    }

    private func term(_ range: IndexRange, _ value: [UInt8] = []) -> [UInt8] {
        var writer = ByteWriter(capacity: range.prefix.count + value.count + key.count)
        writer.raw(range.prefix)
        writer.raw(value)
        writer.raw(key)
        return writer.bytes
    }
}

extension RunFacts {
    /// Decodes a stored run record. A missing record means that the run is pending. Returns nil if the actor
    /// was destroyed or the record is invalid.
    init?(stored: [UInt8]?, createdAt: UInt64) {
        guard let stored else {
            self.init(status: StoredRunStatus.pending.name, since: createdAt)
            return
        }
        guard let record = try? RunRecord.decode(stored), record.status != .destroyed else { return nil }
        self.init(record)
    }
}

/// The number of actors in a partition, by kind.
package struct IndexCounts: Hashable, Sendable {
    package private(set) var byStatus: [String: [String: Int]] = [:]
    /// The actor counts by kind and by `AttributeRecord.signature`.
    package private(set) var bySignature: [String: [UInt64: Int]] = [:]

    package init() {}

    package func total(of kind: String) -> Int { byStatus[kind]?.values.reduce(0, +) ?? 0 }

    package mutating func add(_ count: Int, status: String?, of kind: String) {
        if let status { Self.add(count, status, kind, to: &byStatus) }
    }

    package mutating func add(_ count: Int, signature: UInt64?, of kind: String) {
        if let signature { Self.add(count, signature, kind, to: &bySignature) }
    }

    package mutating func add(_ other: IndexCounts) {
        for (kind, counts) in other.byStatus {
            for (status, count) in counts { add(count, status: status, of: kind) }
        }
        for (kind, counts) in other.bySignature {
            for (signature, count) in counts { add(count, signature: signature, of: kind) }
        }
    }

    private static func add<Key>(_ count: Int, _ key: Key, _ kind: String, to all: inout [String: [Key: Int]])
    {
        let sum = (all[kind]?[key] ?? 0) + count
        all[kind, default: [:]][key] = sum == 0 ? nil : sum
        if sum == 0, all[kind]?.isEmpty == true { all[kind] = nil }
    }
}
