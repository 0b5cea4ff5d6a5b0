import ApusBase
import ApusProtocol
import ApusTransport
import Foundation
import NIOHTTP1

extension NodeConnection {
    func fetchNodes() async throws(OperatorFailure) -> [NodesDocument.Node] {
        try await fetch(ClusterAPI.nodes.request()).nodes
    }

    /// Returns a connection to each cluster member that is up. For a single node, it returns only this
    /// connection.
    package func members() async throws -> [NodeConnection] {
        let cluster: ClusterDocument = try await fetch(ClusterAPI.describe.request())
        guard cluster.member else { return [self] }
        guard cluster.isOutdated != true else { throw OperatorFailure.ended(ClusterText.unknownState) }
        return try await fetchNodes().filter { $0.state == "up" }.compactMap { member in
            guard let other = NodeLocation(argument: member.clientAddress) else { return nil }
            // If the user chose TLS, never send the token to an advertised plain-text address.
            guard other.address.isSecure || !location.address.isSecure else {
                throw OperatorFailure.ended(
                    """
                    this command contacts every node, but one advertises the plain-text address \(other); \
                    start it with --advertise-clients https://HOST:PORT, or pass an http URL to --node
                    """)
            }
            return NodeConnection(other, like: self)
        }
    }

    /// Calls `body` for each matching actor in turn, and skips actors that were deleted meanwhile.
    /// `defaultStatuses` lists the statuses to select if the filter has none.
    func forEachActor(
        _ filter: ActorFilter, defaultStatuses: [String],
        _ body: (ActorAddress, RunDocument?) async throws -> Void
    ) async throws {
        var search = ActorSearch(filter, limit: 500)
        if filter.statuses.isEmpty { search.filter.statuses = Set(defaultStatuses) }
        search.filter.fields = ["run"]
        var isNone = true
        var unindexed = 0
        var isIndexSufficient: Bool = false
        repeat {
            var page: RunsDocument<RunDocument> = try decode(from: await fetchPage(of: search))
            if search.cursor == nil, page.unindexed != nil {
                isIndexSufficient = try await IndexCoverage(of: search.filter, at: self).isComplete()
                // The result holds only for later pages, because the backfill continues.
                if isIndexSufficient { page = try decode(from: await fetchPage(of: search)) }
            }
            unindexed = max(unindexed, page.unindexed ?? 0)
            omittedKinds.report(page.omittedKinds)
            omittedKinds.report(restricted: page.restricted)
            for actor in page.actors {
                isNone = false
                do {
                    try await body(actor.address, actor.run)
                } catch OperatorFailure.refused(let error)
                    where ["not_found", "kind_not_found"].contains(error.code)
                { continue }
            }
            search.cursor = try page.nextCursor
        } while search.cursor != nil
        ActorText.warn(unindexed: unindexed)
        if !isIndexSufficient { omittedKinds.note(unindexedCount: unindexed) }
        try await checkKinds(of: filter, foundNone: isNone)
    }

    func fetchPage(of search: ActorSearch) async throws(OperatorFailure) -> [UInt8] {
        try await sendWithRetries(.GET, search.path)
    }

    /// Reports each kind of the filter that the node does not have. That is an error if no actor matched, and
    /// otherwise a warning. It is also a warning with `--json`, because scripts rely on an empty list.
    func checkKinds(of filter: ActorFilter, foundNone: Bool, isJSON: Bool = false) async throws {
        guard foundNone || filter.kinds.count > 1 else { return }
        for kind in filter.kinds.sorted().compactMap({ try? ActorKind($0) }) {
            // Look up a dummy actor to test whether the kind exists. This works even with a token that is
            // restricted to the kind.
            do throws(OperatorFailure) {
                _ = try await fetchActor(ActorAddress(kind: kind, key: ActorKey(unchecked: [""])))
            } catch {
                guard case .refused(let cause) = error, cause.is(.kindNotFound) else { continue }
                if foundNone, !isJSON { throw error }
                Console.printError("warning: \(cause.message)")
            }
        }
    }
}
