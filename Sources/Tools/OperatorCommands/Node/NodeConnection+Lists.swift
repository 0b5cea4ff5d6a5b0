import ApusIdentifiers
import ClientProtocol
import ClientRouting
import Foundation
import NIOHTTP1

extension NodeConnection {
    /// Connections to the members of the cluster that are up, or only this one for a single node.
    func members() async throws -> [NodeConnection] {
        let cluster: ClusterDocument = try decode(from: await get("/cluster"))
        guard cluster.member else { return [self] }
        let members: NodesDocument = try decode(from: await get("/cluster/nodes"))
        return try members.nodes.filter { $0.state == "up" }.compactMap { member in
            guard let other = NodeLocation(argument: member.clientAddress) else { return nil }
            // The token must not leave TLS because of an address that the user did not specify.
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

    /// Does something with each actor that fits, one after the other; not with those that are gone by then.
    func forEachActor(
        kind: String?, statuses: [String], older: Age? = nil,
        _ body: (ActorAddress, RunDocument?) async throws -> Void
    ) async throws {
        var next: String? = ""
        var isNone = true
        while let after = next {
            let path = ActorsPath(kind: kind, statuses: statuses, fields: "run", after: after)
            let page: RunsDocument<RunDocument> = try decode(from: await insist(.GET, path.description))
            for actor in page.actors {
                isNone = false
                if let older, !older.isReached(since: actor.run?.since, now: .now) { continue }
                do {
                    try await body(actor.address, actor.run)
                } catch OperatorFailure.refused(let error)
                    where ["not_found", "kind_not_found"].contains(error.code)
                { continue }
            }
            next = try page.following
        }
        guard isNone, let kind else { return }
        let status: StatusDocument = try decode(from: await get("/status"))
        if !status.kinds.contains(kind) {
            throw OperatorFailure.refused(.kindNotFound(kind, known: status.kinds))
        }
    }
}
