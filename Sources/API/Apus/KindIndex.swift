import ApusBase
import ApusProtocol

/// Searches the actors of one kind from a step or an asynchronous action, without waking them.
///
/// ```swift
/// let tickets = workflow.index(of: \Desk.ticket, under: workflow.key)
/// let open = try await workflow.step("count") {
///     try await tickets.count(ActorFilter(attributes: [AttributeCondition("status", "open")]))
/// }
/// ```
///
/// A search throws while a partition has no owner, so a step retries it.
public struct KindIndex: Sendable {
    /// One page of search results, sorted by actor key.
    public struct Page: Codable, Hashable, Sendable {
        /// The keys on this page.
        public var keys: [ActorKey]
        /// The value to pass as `after` to get the next page, or `nil` on the last page.
        public var next: String?
    }

    private let kind: Result<String, ActorError>
    private let permission: SearchPermission
    private let perform: @Sendable (ActorSearch) async throws -> SearchResult

    fileprivate init<R: Registry, Other: DurableActor>(
        _ kind: KeyPath<R, Other>, _ root: [any ActorKeyConvertible],
        perform: @escaping @Sendable (ActorSearch) async throws -> SearchResult
    ) {
        self.kind = Result { () throws(ActorError) in try RegistryTable<R>.shared.name(of: kind) }
        permission = root.isEmpty ? .all : .keys(under: ActorKey(joining: root))
        self.perform = perform
    }

    /// Returns a page of up to `limit` matching keys. The limit is from 1 to 1,000.
    public func keys(
        _ filter: ActorFilter = ActorFilter(), limit: Int = 100, after: String? = nil
    ) async throws -> Page {
        var search = ActorSearch(filter, limit: limit)
        if let after { try search.set("after", to: after) }
        let result = try await result(of: search)
        return Page(keys: result.hits.map(\.position.address.key), next: result.nextPosition?.description)
    }

    /// Returns the number of matching actors.
    public func count(_ filter: ActorFilter = ActorFilter()) async throws -> Int {
        try await result(of: ActorSearch(filter, groupings: [])).count
    }

    private func result(of search: ActorSearch) async throws -> SearchResult {
        var search = search
        search.filter.kinds = [try kind.get()]
        search.filter.fields = ["key"]
        try search.validate()
        search.keyPatterns = try permission.patterns(within: [])
        let result = try await perform(search)
        guard result.isComplete else { throw ActorError.moved }
        return result
    }
}

extension Workflow {
    /// Returns a kind's search index for use in steps. Pass `key` to search only keys with that prefix.
    public func index<R: Registry, Other: DurableActor>(
        of kind: KeyPath<R, Other>, under key: any ActorKeyConvertible...
    ) -> KindIndex {
        KindIndex(kind, key) { [driver] search in
            guard StepAttempt.current != nil else { throw ActorError.searchOutsideStep }
            return try await driver.search(search)
        }
    }
}

extension ActionContext {
    /// Returns a kind's search index. Pass `key` to search only keys with that prefix.
    public func index<R: Registry, Other: DurableActor>(
        of kind: KeyPath<R, Other>, under key: any ActorKeyConvertible...
    ) -> KindIndex {
        KindIndex(kind, key) { [driver] in try await driver.search($0) }
    }
}

extension ActorError {
    fileprivate static let searchOutsideStep: ActorError = .badRequest(
        "a search can have another result on replay; move it into a step")
}
