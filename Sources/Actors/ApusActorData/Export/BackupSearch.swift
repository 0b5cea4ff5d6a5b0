import ApusBase
import ApusProtocol
import ApusStorage
import Foundation

/// Applies a filter to the state stores of a backup, by the rules of a node's search.
///
/// A backup has no declarations, so the type of each search attribute is taken from its stored values.
package struct BackupSearch {
    /// The matches among the next actors of a state store.
    package struct Page: Sendable {
        package var matches: [BackedUpActor] = []
        /// The actors whose data is too damaged to test.
        package var unreadable: [ActorAddress] = []
        /// The last actor that was read, or nil at the end of the state store.
        package var last: ActorAddress?
    }

    private static let actorsPerPage: Int = 32

    private let search: ActorSearch
    private let cluster: ClusterID
    private let attention: AttentionReason?
    private var filters: [String: [AttributeSchema: KindFilter?]] = [:]
    private var seenKinds: Set<String> = []
    /// The kinds that have an actor with all attributes of the filter.
    private var indexedKinds: Set<String> = []
    /// The number of actors of each kind that lack one of those attributes.
    private var unindexedCounts: [String: Int] = [:]

    package init(_ filter: ActorFilter, cluster: ClusterID, now: Timestamp) throws(ActorError) {
        var search = ActorSearch(filter)
        search.now = now.rawValue
        self.search = search
        self.cluster = cluster
        attention = try filter.attentionReason()
        guard let attention, attention.isDerivedFromQueues else { return }
        throw .validation(
            "attention=\(attention.rawValue) depends on the program's queues, so it needs a node",
            field: "attention")
    }

    /// The selected kinds that have no actor in the state stores that were read.
    package var absentKinds: [String] { search.filter.kinds.subtracting(seenKinds).sorted() }

    /// The attributes of the filter, if no actor has all of them.
    package var absentAttributes: [String] { indexedKinds.isEmpty ? Set(search.attributeNames).sorted() : [] }

    /// The number of actors that could not be tested, because their attributes were not backfilled yet.
    package var unindexedCount: Int { indexedKinds.reduce(0) { $0 + unindexedCounts[$1, default: 0] } }

    package mutating func page(of file: StateStoreCopy, after: ActorAddress?) throws -> Page {
        let actors: [StoredActor] = try file.actors(limit: Self.actorsPerPage, after: after)
        var page = Page(last: actors.last?.address)
        let kinds: Set<String> = search.filter.kinds
        for actor in actors where !actor.isTombstone && !actor.address.isLimit {
            guard kinds.isEmpty || kinds.contains(actor.address.kind.name) else { continue }
            seenKinds.insert(actor.address.kind.name)
            guard let entry = IndexEntry(actor, attributes: try attributeItem(of: actor, in: file)) else {
                page.unreadable.append(actor.address)
                continue
            }
            guard try matches(entry), try needsAttention(actor, in: file) else { continue }
            page.matches.append(BackedUpActor(actor, in: file, of: cluster))
        }
        return page
    }

    private func attributeItem(of actor: StoredActor, in file: StateStoreCopy) throws -> [UInt8]? {
        guard !search.attributeNames.isEmpty || search.filter.text != nil else { return nil }
        let items = try file.items(of: actor.id, space: .attributes, from: AttributeRecord.itemID, limit: 1)
        return items.first?.body
    }

    private func needsAttention(_ actor: StoredActor, in file: StateStoreCopy) throws -> Bool {
        guard let id = attention?.itemID else { return true }
        return try !file.items(of: actor.id, space: .attention, from: id, through: id).isEmpty
    }

    private mutating func matches(_ stored: IndexEntry) throws(ActorError) -> Bool {
        let kind: String = stored.address.kind.name
        guard search.attributeNames.allSatisfy({ stored.attributes?.contains($0) == true }) else {
            unindexedCounts[kind, default: 0] += 1
            return false
        }
        indexedKinds.insert(kind)
        let schema = AttributeSchema((stored.attributes?.attributes ?? []).map(declaration))
        var entry: IndexEntry = stored
        entry.attributes?.signature = schema.signature
        if filters[kind]?[schema] == nil {
            filters[kind, default: [:]][schema] = .some(try KindFilter(search, kind: kind, schema))
        }
        return filters[kind]?[schema]??.matches(entry) == true
    }

    private func declaration(of attribute: AttributeRecord.Attribute) -> AttributeSchema.Attribute {
        let type: AttributeType =
            switch attribute.values.first?.content {
            case .integer: .integer
            case .number: .number
            case .boolean: .boolean
            case .date: .date
            case .string(let text): isUUID(text, in: attribute.name) ? .uuid : .string
            case nil: .string
            }
        return AttributeSchema.Attribute(
            name: attribute.name, type: type, isList: attribute.isList, version: 0)
    }

    /// A UUID is stored as an uppercase string, and matches a condition in either case.
    private func isUUID(_ text: String, in attribute: String) -> Bool {
        let conditions: [AttributeCondition] = search.filter.attributes.filter { $0.name == attribute }
        return UUID(uuidString: text)?.uuidString == text && conditions.allSatisfy { $0.comparison == .equal }
    }
}
