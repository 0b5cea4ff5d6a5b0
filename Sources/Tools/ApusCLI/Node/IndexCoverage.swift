import ApusBase
import ApusProtocol
import ApusTransport

/// Finds out whether a filter can miss any of the actors that await a backfill.
struct IndexCoverage {
    private let filter: ActorFilter
    private let node: NodeConnection

    init(of filter: ActorFilter, at node: NodeConnection) {
        self.filter = filter
        self.node = node
    }

    /// Whether the filter's attributes are indexed for every actor that meets its other conditions.
    func isComplete() async throws -> Bool {
        var others: ActorFilter = filter
        others.attributes = []
        others.missing.subtract(filter.missingAttributes.map { ActorFilter.attributePrefix + $0 })
        others.text = nil
        let candidates: Set<ActorAddress> = try await actors(matching: others)
        if candidates.isEmpty { return true }
        // Free text can match any attribute.
        guard filter.text == nil else { return false }
        for name in Set(filter.attributes.map(\.name) + filter.missingAttributes) {
            guard try await isIndexed(name, for: candidates, matching: others) else { return false }
        }
        return true
    }

    /// An indexed actor either lacks a value, or appears in a list that is sorted by the attribute.
    private func isIndexed(
        _ name: String, for candidates: Set<ActorAddress>, matching others: ActorFilter
    ) async throws -> Bool {
        let property: String = ActorFilter.attributePrefix + name
        var withoutValue: ActorFilter = others
        withoutValue.missing.insert(property)
        let remaining: Set<ActorAddress> = try await candidates.subtracting(actors(matching: withoutValue))
        if remaining.isEmpty { return true }
        do {
            let sort = try ActorSort(parsing: property)
            return try await remaining.isSubset(of: actors(matching: others, sort: sort))
        } catch OperatorFailure.refused {
            // A node cannot sort by an attribute that has several values.
            return false
        }
    }

    private func actors(
        matching filter: ActorFilter, sort: ActorSort = ActorSort()
    ) async throws -> Set<ActorAddress> {
        var search = ActorSearch(filter, sort: sort, limit: ActorSearch.limitMax)
        var found: Set<ActorAddress> = []
        repeat {
            let page: RunsDocument<RunDocument> = try node.decode(from: await node.fetchPage(of: search))
            for actor in page.actors { found.insert(try actor.address) }
            search.cursor = try page.nextCursor
        } while search.cursor != nil
        return found
    }
}
