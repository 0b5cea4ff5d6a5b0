import ApusBase
import ApusCLI
import ApusProtocol
import NIOHTTP1

/// Makes a busy actor trap, by overflowing one of the counters that `apus-load` is using.
package struct CodeTrap: Sendable {
    private let node: NodeConnection

    package init(_ node: NodeLocation) { self.node = NodeConnection(node) }

    /// The maximum number of attempts. Three traps are enough to quarantine an actor, but requests also fail
    /// while the node is not ready.
    private static let requestsMax = 100

    /// Repeatedly makes a counter actor trap on integer overflow until the node quarantines it. Returns the
    /// actor's address.
    package func trigger() async throws -> ActorAddress {
        var found = try await findTargetCounter()
        // Retry until a counter appears. The actor list is read from the state store, which lags behind
        // commits.
        for _ in 0..<Self.requestsMax where found == nil {
            try await Task.sleep(for: .milliseconds(100))
            found = try await findTargetCounter()
        }
        guard let actor = found else {
            throw OperatorFailure.ended("no counter of a verifying load is on the node at \(node.location)")
        }
        for _ in 0..<Self.requestsMax {
            do throws(OperatorFailure) {
                _ = try await node.send(.POST, "/actors/\(actor)/actions/increment", Array("\(Int.max)".utf8))
            } catch {
                guard case .refused(let refusal) = error else { throw error }
                switch (refusal.group, refusal.code) {
                case ("actor", "quarantined"): return actor
                case ("actor", "code_trapped"): continue
                case ("node", _): try await Task.sleep(for: .milliseconds(100))
                default: throw error
                }
                continue
            }
            throw OperatorFailure.ended("\(actor) was to overflow, and did not")
        }
        throw OperatorFailure.ended("\(actor) is not quarantined after \(Self.requestsMax) requests")
    }

    /// Returns the node's `apus-load` counter with the highest value, or nil if none is positive. Only a
    /// positive value overflows when `Int.max` is added.
    private func findTargetCounter() async throws -> ActorAddress? {
        let list: ListDocument
        let routes: RoutingMap?
        do throws(OperatorFailure) {
            list = try node.decode(from: await node.get("/actors?kind=counter&limit=1000"))
            routes = try await fetchRoutes()
        } catch {
            // Let the caller retry after a node error, because partitions may still be moving.
            guard case .refused(let refusal) = error, refusal.group == "node" else { throw error }
            return nil
        }
        let counters = list.actors.compactMap { actor -> (key: [String], count: Int64)? in
            guard actor.key.first?.hasPrefix("load-") ?? false, case .object(let state)? = actor.state,
                case .integer(let count)? = state["count"], count > 0
            else { return nil }
            return (actor.key, count)
        }
        let busiestFirst: [ActorAddress] = try counters.sorted { $0.count > $1.count }.map {
            ActorAddress(kind: try ActorKind("counter"), key: try ActorKey($0.key))
        }
        guard let routes else { return busiestFirst.first }
        return Self.firstLocalActor(of: busiestFirst, in: routes)
    }

    /// Returns the node's partition map, or nil if it is a single node.
    private func fetchRoutes() async throws(OperatorFailure) -> RoutingMap? {
        let cluster: ClusterDocument = try await node.fetch(ClusterAPI.describe.request())
        guard cluster.member else { return nil }
        let bytes: [UInt8] = try await node.send(ClusterAPI.map.request())
        guard let routes = try? RoutingMap.decode(Payload(bytes)) else {
            throw .foreign(node.location, "its partition map is invalid")
        }
        return routes
    }

    /// Returns the first actor that runs on the node that sent `routes`. A list has the actors of all nodes.
    static func firstLocalActor(of actors: [ActorAddress], in routes: RoutingMap) -> ActorAddress? {
        let owned: [PartitionID] = routes.entries.filter { $0.owner == routes.sourceNode }.map(\.partition)
        return actors.first { owned.contains(routes.ring.partition(of: $0)) }
    }
}
