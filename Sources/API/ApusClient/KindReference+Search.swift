import Apus
import ApusBase
import ApusProtocol
import Foundation

/// One page of the actors that match a filter.
public struct SearchPage<State: Decodable & Sendable>: Sendable {
    /// A snapshot of one matching actor.
    public struct Actor: Sendable {
        /// The actor's key.
        public var key: ActorKey
        /// The actor's state, or `nil` if the stored state does not decode as `State`.
        public var state: State?
        /// A summary of the actor's workflow run, if any.
        public var run: ActorSnapshot<State>.Run?
    }

    /// The actors on this page.
    public var actors: [Actor]
    /// The value to pass as `after` to get the next page, or `nil` on the last page.
    public var next: String?
    /// The number of actors that the search cannot match yet, because their attributes are being backfilled.
    public var unindexed: Int
}

/// The number of actors that match a filter, in total and for each of the largest groups.
public struct ActorCounts: Sendable {
    /// The actors that have the same value for each grouping.
    public struct Group: Sendable {
        /// The group's value for each grouping, as text that you can use in a filter. A grouping is absent if
        /// the actors have no value for it.
        public var values: [ActorGrouping: String]
        /// The number of actors in the group.
        public var count: Int
        /// The number of undelivered messages in a group by `target`, and otherwise `nil`.
        public var messages: Int?
    }

    /// The number of matching actors.
    public var count: Int
    /// The groups, largest first.
    public var groups: [Group]
    /// Whether smaller groups were omitted.
    public var hasMoreGroups: Bool
    /// The number of actors that the search cannot match yet, because their attributes are being backfilled.
    public var unindexed: Int
}

extension KindReference {
    /// Returns a page of the actors of this kind that match a filter, without waking them.
    ///
    /// ```swift
    /// let filter = ActorFilter(attributes: [AttributeCondition("customer", "c-42")])
    /// let page = try await client.order.list(filter, sort: ActorSort(.created, descending: true))
    /// ```
    /// - Parameters:
    ///   - filter: The conditions. Its `kinds` and `fields` are ignored.
    ///   - sort: The order.
    ///   - limit: The maximum number of actors, from 1 to 1,000. A page of large states may have fewer.
    ///   - after: The `next` of the previous page.
    public func list(
        _ filter: ActorFilter = ActorFilter(), sort: ActorSort = ActorSort(), limit: Int = 100,
        after: String? = nil
    ) async throws -> SearchPage<Definition.State> {
        var search = try makeSearch(filter, sort: sort, limit: limit)
        if let after { try search.set("after", to: after) }
        return try Self.page(await connection.get(search.path), of: search)
    }

    /// Returns the first page of a search, and a new page whenever the result changes.
    ///
    /// The client repeats the search every `interval`, or less often if the node is slow, and continues after
    /// an outage. Cancel the task or leave the loop to stop.
    ///
    /// ```swift
    /// for try await page in client.ticket.watch() { show(page.actors) }
    /// ```
    public func watch(
        _ filter: ActorFilter = ActorFilter(), sort: ActorSort = ActorSort(), limit: Int = 100,
        every interval: Duration = .seconds(1)
    ) -> AsyncThrowingStream<SearchPage<Definition.State>, any Error> {
        let poller = SearchPoller(connection, interval: interval)
        return AsyncThrowingStream(unfolding: {
            let search = try makeSearch(filter, sort: sort, limit: limit)
            return try await poller.nextChange(at: search.path).map { try Self.page($0, of: search) }
        })
    }

    private func makeSearch(_ filter: ActorFilter, sort: ActorSort, limit: Int) throws -> ActorSearch {
        ActorSearch(try restrictedToKind(filter, fields: ["state", "run"]), sort: sort, limit: limit)
    }

    private static func page(
        _ document: [UInt8], of search: ActorSearch
    ) throws -> SearchPage<Definition.State> {
        let page = try JSONDecoder().decode(RunsDocument<Run>.self, from: Data(document))
        let actors = zip(page.actors, try ActorPage(Payload(document)).actors).map { listed, actor in
            let state = try? ReceivedJSON.decode(
                ListedState<Definition.State>.self,
                from: StateCoding.migratingState(Definition.State.self, in: actor.description.bytes))
            return SearchPage.Actor(key: actor.address.key, state: state?.state, run: listed.run)
        }
        return SearchPage(
            actors: actors, next: try page.nextCursor?.description, unindexed: page.unindexed ?? 0)
    }

    /// Returns the number of actors of this kind that match a filter.
    public func count(_ filter: ActorFilter = ActorFilter()) async throws -> Int {
        try await count(filter, by: []).count
    }

    /// Counts the actors of this kind that match a filter, in groups.
    ///
    /// ```swift
    /// try await client.order.count(ActorFilter(statuses: ["failed"]), by: [.step, .errorType])
    /// ```
    /// - Parameters:
    ///   - filter: The conditions. Its `kinds` and `fields` are ignored.
    ///   - groupings: The properties whose values define the groups.
    ///   - limit: The maximum number of groups, from 1 to 1,000.
    public func count(
        _ filter: ActorFilter = ActorFilter(), by groupings: [ActorGrouping], limit: Int = 100
    ) async throws -> ActorCounts {
        let search = ActorSearch(try restrictedToKind(filter, fields: []), limit: limit, groupings: groupings)
        let document = try JSONDecoder().decode(
            CountsDocument.self, from: Data(await connection.get(search.path)))
        let groups = document.groups.map { group in
            let values = groupings.compactMap { key in
                group.values["\(key)"].flatMap { $0 == .null ? nil : (key, $0.text) }
            }
            return ActorCounts.Group(
                values: Dictionary(values) { first, _ in first }, count: group.count, messages: group.messages
            )
        }
        return ActorCounts(
            count: document.count, groups: groups, hasMoreGroups: document.more,
            unindexed: document.unindexed ?? 0)
    }

    private typealias Run = ActorSnapshot<Definition.State>.Run

    func restrictedToKind(_ filter: ActorFilter, fields: Set<String>) throws(ActorError) -> ActorFilter {
        var filter = filter
        filter.kinds = [try kind.get().name]
        filter.fields = fields
        return filter
    }
}

private struct ListedState<State: Decodable>: Decodable { var state: State }

extension JSONValue {
    fileprivate var text: String {
        if case .large(let number) = self {
            "\(number)"
        } else {
            string ?? Payload(encoding: self).text
        }
    }
}
