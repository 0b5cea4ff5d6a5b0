import ApusBase
import ApusProtocol
import ApusTransport
import Synchronization

/// Reads actors through a node.
struct NodeActorSource: ActorSource {
    private static let batchSize: Int = 16

    private let node: NodeConnection
    private let skippedSubAgents: SkippedSubAgents = SkippedSubAgents()

    init(_ connection: NodeConnection) { node = connection }

    func forEachBatch(
        matching filter: ActorFilter, fields: Set<String>, _ body: ([any SelectedActor]) async throws -> Void
    ) async throws -> [String] {
        var search = ActorSearch(filter, limit: 500)
        search.filter.fields = fields
        var omittedKinds: Set<String> = []
        var unindexedCount: Int = 0
        var hasActors: Bool = false
        repeat {
            let json: [UInt8] = try await node.fetchPage(of: search)
            let page: RunsDocument<RunDocument> = try node.decode(from: json)
            let actors: [NodeActor]
            do throws(ActorError) {
                actors = try ActorPage(Payload(json)).actors.map {
                    NodeActor(address: $0.address, listing: $0.description, node: node)
                }
            } catch {
                throw OperatorFailure.refused(error)
            }
            node.omittedKinds.report(restricted: page.restricted)
            omittedKinds.formUnion(page.omittedKinds ?? [])
            unindexedCount = max(unindexedCount, page.unindexed ?? 0)
            for start in stride(from: 0, to: actors.count, by: Self.batchSize) {
                hasActors = true
                try await body(Array(actors[start...].prefix(Self.batchSize)))
            }
            search.cursor = try page.nextCursor
        } while search.cursor != nil
        try await node.checkKinds(of: filter, foundNone: !hasActors)
        var gaps: [String] = omittedKinds.isEmpty ? [] : [OmittedKinds.explanation(of: omittedKinds)]
        if unindexedCount > 0 { gaps.append(ActorText.unindexedMessage(unindexedCount)) }
        return gaps
    }

    func forEachBatch(
        ofSubAgents addresses: Set<ActorAddress>, fields: Set<String>,
        _ body: ([any SelectedActor]) async throws -> Void
    ) async throws -> [String] {
        let sorted: [ActorAddress] = addresses.sorted()
        var gaps: [String] = []
        for start in stride(from: 0, to: sorted.count, by: Self.batchSize) {
            let batch: [ActorAddress] = Array(sorted[start...].prefix(Self.batchSize))
            var actors: [NodeActor] = []
            try await ActorBatches.forEach(of: batch) { (address) -> Result<[UInt8]?, ActorError> in
                do throws(OperatorFailure) {
                    return .success(try await describe(subAgent: address))
                } catch .refused(let error) {
                    return .failure(error)
                }
            } receive: { address, description in
                switch description {
                case .success(nil): break
                case .success(let json?):
                    let listing: Payload = ActorFilter.project(Payload(json), to: fields)
                    actors.append(NodeActor(address: address, listing: listing, node: node))
                case .failure(let error):
                    gaps.append("cannot read the sub-agent \(address): \(error.message)")
                }
            }
            try await body(actors)
        }
        return gaps
    }

    /// Returns a sub-agent's description. Returns nil if it does not exist, and after a warning if the token
    /// or the program cannot reach it.
    func describe(subAgent address: ActorAddress) async throws(OperatorFailure) -> [UInt8]? {
        do throws(OperatorFailure) {
            return try await node.perform(.describe, on: address)
        } catch .refused(let error) where error.is(.actorNotFound) {
            return nil
        } catch .refused(let error) where error.is(.forbidden) || error.is(.kindNotFound) {
            skippedSubAgents.report(address, error)
            return nil
        } catch {
            throw error
        }
    }

    func subAgentLinks(of address: ActorAddress) async throws -> SubAgentLinks {
        try await SubAgentLinks(of: NodeActor(address: address, listing: .null, node: node))
    }
}

/// Warns once of each sub-agent that a command cannot reach.
private final class SkippedSubAgents: Sendable {
    private let reported: Mutex<Set<ActorAddress>> = Mutex([])

    func report(_ address: ActorAddress, _ error: ActorError) {
        guard reported.withLock({ $0.insert(address).inserted }) else { return }
        Console.printError("warning: the sub-agent \(address) is skipped: \(error.message)")
    }
}

private struct NodeActor: SelectedActor {
    let address: ActorAddress
    let listing: Payload
    let node: NodeConnection

    func description() throws -> Payload {
        // A node lists an actor by its address alone if it cannot decode the actor's records.
        guard (try? listing.allMembers())?["state"] != nil else {
            throw OperatorFailure.ended("its stored data cannot be decoded; see the node's log")
        }
        return listing
    }

    func query(_ sql: String) async throws -> DatabaseDocuments.Result? {
        let (result, json) = try await node.read(ExportRows(sql: sql), of: address)
        return result.columns == nil ? nil : DatabaseText.restoringReals(in: result, from: json)
    }

    func databaseChunk(at place: DatabaseDocuments.ChunkRequest) async throws -> DatabaseDocuments.Chunk {
        try await node.read(ExportDatabaseChunk(offset: place.offset, version: place.version), of: address)
            .output
    }

    func contents(after cursor: String?) async throws -> Payload {
        Payload(try await node.perform(.read(ExportContents(after: cursor)), on: address))
    }

    func blobChunk(of id: String, at offset: Int) async throws -> [UInt8] {
        let json = try await node.perform(.blob(.read(id: id, offset: offset, isBinary: false)), on: address)
        guard let bytes = Payload(json)["output"]?.string.flatMap(Base64.decode) else {
            throw OperatorFailure.foreign(node.location, "it returned a blob that is not Base64 text")
        }
        return bytes
    }
}
