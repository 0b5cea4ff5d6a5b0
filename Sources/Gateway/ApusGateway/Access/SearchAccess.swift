import ApusBase
import ApusProtocol

/// Runs actor searches for one request, and restricts the results to the kinds and keys that the caller may
/// list.
struct SearchAccess {
    private let service: any ActorService
    private let policy: AccessPolicy
    private let caller: Caller
    private let view: CallerView
    private let scope: AccessScopes

    /// Authenticates the caller. Throws if authentication fails or the caller exceeds its rate limit.
    init(
        _ gateway: GatewayContext, _ credentials: ClientAuth, needing scope: AccessScopes = .read
    ) throws(ActorError) {
        service = gateway.service
        policy = gateway.access.policy
        self.scope = scope
        caller = try gateway.access.admit(credentials, for: [])
        view = CallerView(of: caller, isHTTPRequest: true, at: gateway)
    }

    private func forbidden(_ scope: AccessScopes) -> ActorError {
        policy.requiresTokens ? .outOfScope(scope, caller) : .remoteOperator
    }

    /// Returns the scope needed to list a kind without consulting `authorizeSearch`. Kinds with custom
    /// authorization require `operate`, because a listing reveals actor state.
    private func scope(for kind: String) -> AccessScopes {
        policy.authorizers[kind] == nil && policy.searchAuthorizers[kind] == nil ? scope : .operate
    }

    private var isFollower: Bool { !caller.scopes.allow(.read) }

    private func mayList(_ kind: String) -> Bool {
        caller.covers(kind: kind) && caller.scopes.allow(scope(for: kind))
    }

    /// Returns the kinds that `restricted` removes from a search although the caller's token covers them.
    /// Kinds outside the token are not named, because the caller must not learn about them.
    func omittedKinds(of filter: ActorFilter) -> [String] {
        guard filter.kinds.isEmpty else { return [] }
        let removed: [String] = service.kinds.filter { caller.covers(kind: $0) && !mayList($0) }.sorted()
        let attributes: [String] = filter.attributes.map(\.name) + filter.missingAttributes
        guard !attributes.isEmpty, let schemas = try? service.searchIndex.attributeSchemas else {
            return removed
        }
        // No actor matches a condition on an attribute that its kind does not declare.
        return removed.filter { kind in attributes.allSatisfy { schemas[kind]?[$0] != nil } }
    }

    /// Returns whether a filter by key may select actors that the token does not cover. The answer depends
    /// on no actor, so it reveals nothing.
    private func exceedsToken(_ filter: ActorFilter) throws(ActorError) -> Bool {
        guard let grant = caller.grant, !filter.keyPatterns.isEmpty else { return false }
        if !grant.kinds.isEmpty, filter.kinds.isEmpty { return true }
        let selected: [KeyPattern] = try filter.parsedKeyPatterns()
        return !grant.keys.isEmpty && !Set(selected).isSubset(of: grant.keys)
    }

    var mayReadEverything: Bool { caller.may(.read, at: nil) }

    /// Throws unless the caller may list these kinds without the permission of `authorizeSearch`.
    func requireOperator(of kinds: Set<String>) throws(ActorError) {
        guard caller.scopes.allow(scope) else { throw forbidden(scope) }
        if let kind = kinds.first(where: { !mayList($0) }) { throw forbidden(scope(for: kind)) }
    }

    /// Throws unless the caller may list this actor without the permission of `authorizeSearch`.
    func requireOperator(of actor: ActorAddress) throws(ActorError) {
        try requireOperator(of: [actor.kind.name])
        guard caller.may(scope, at: actor) else { throw forbidden(scope) }
    }

    /// Limits a search to the actors that the caller may list.
    /// - Throws: if the search names a kind that the caller may not list.
    func restricted(_ search: ActorSearch) async throws(ActorError) -> ActorSearch {
        var search = search
        search.keyPatterns = caller.grant?.keys ?? []
        search.now = service.virtualTime ?? AuditTrail.now
        if scope == .read, search.filter.kinds.count == 1, let kind = search.filter.kinds.first,
            let authorizer = policy.searchAuthorizers[kind], !mayList(kind)
        {
            guard caller.covers(kind: kind), caller.scopes.allow(.follow) else { throw forbidden(.follow) }
            if isFollower { try FollowerView.check(search) }
            search.keyPatterns = try await authorizer(caller).get().patterns(within: search.keyPatterns)
            return search
        }
        guard caller.scopes.allow(scope) else {
            var error = forbidden(scope)
            if scope == .read, caller.scopes.allow(.follow) {
                error.message += "; with follow, name exactly one kind that implements `authorizeSearch`"
            }
            throw error
        }
        if let kind = search.filter.kinds.first(where: { !mayList($0) }) { throw forbidden(scope(for: kind)) }
        let granted = caller.grant?.kinds ?? []
        let guarded: [String] = Array(policy.authorizers.keys) + policy.searchAuthorizers.keys
        if search.filter.kinds.isEmpty, !granted.isEmpty || !guarded.allSatisfy(mayList) {
            search.filter.kinds = Set((granted.isEmpty ? service.kinds : granted).filter(mayList))
            guard !search.filter.kinds.isEmpty else { throw forbidden(.operate) }
        }
        return search
    }

    func page(_ asked: ActorSearch) async throws(ActorError) -> ActorPage {
        var page = try await fullPage(asked)
        page.omittedKinds = omittedKinds(of: asked.filter)
        page.isRestricted = try exceedsToken(asked.filter)
        for (index, hit) in page.actors.enumerated() {
            page.actors[index].description = await view.present(searchHit: hit.description, of: hit.address)
        }
        return page
    }

    private func fullPage(_ asked: ActorSearch) async throws(ActorError) -> ActorPage {
        let search = try await restricted(asked)
        // Read the actor list directly if the search has no filters and is ordered by key. The list is
        // already in that order, so the search index is not needed.
        guard search.isPlainListing, !search.filter.leavesOut else {
            return try await result(of: search).page(for: search)
        }
        return search.filter.project(try await scan(search), limit: search.limit)
    }

    func counts(_ asked: ActorSearch) async throws(ActorError) -> Payload {
        let search = try await restricted(asked)
        let omitted: [String] = omittedKinds(of: asked.filter)
        let counts: Payload = try await result(of: search).counts(for: search, omitting: omitted)
        return try exceedsToken(asked.filter) ? counts.setting("restricted", to: Payload("true")) : counts
    }

    func result(of search: ActorSearch) async throws(ActorError) -> SearchResult {
        try await service.searchIndex.search(search).requiringAllPartitions()
    }

    /// Reads one page of the actor list.
    private func scan(_ search: ActorSearch) async throws(ActorError) -> ActorPage {
        let filter = search.filter
        // Return no actors for an invalid or reserved kind name, for which `list` would return internal
        // entries.
        if let kind = filter.kinds.first,
            (try? ActorKind(kind)) == nil || [ActorAddress.limitKind, ActorAddress.taskKind].contains(kind)
        {
            var empty = ActorPage()
            empty.coverage = ActorPage.Coverage(listed: 0, total: 0)
            return empty
        }
        return try await service.completePage(
            kind: filter.kinds.first, after: search.cursor?.address,
            limit: search.limit)
    }

    /// The search attributes of the kinds that the caller may list.
    func attributes() throws(ActorError) -> Payload {
        guard caller.scopes.allow(scope) else { throw forbidden(scope) }
        let schemas = try service.searchIndex.attributeSchemas.filter { mayList($0.key) }
        let kinds: [(String, [JSONMembers])] = schemas.sorted { $0.key < $1.key }.map { kind, schema in
            (kind, schema.attributes.map { ["name": $0.name, "type": $0.type.name, "list": $0.isList] })
        }
        return .object(["kinds": JSONMembers(pairs: kinds.map { ($0, $1) })])
    }
}
