import ApusBase
import ApusProtocol

/// The place from which `apus sql` and `apus actors export` read the actors that a filter selects.
protocol ActorSource {
    /// Calls `body` with a few matching actors at a time.
    /// - Parameter fields: The members that `SelectedActor.description` needs.
    /// - Returns: The reasons why matching actors may be missing.
    func forEachBatch(
        matching filter: ActorFilter, fields: Set<String>, _ body: ([any SelectedActor]) async throws -> Void
    ) async throws -> [String]

    /// Like `forEachBatch(matching:fields:_:)`, for those of the sub-agents that exist and can be reached.
    func forEachBatch(
        ofSubAgents addresses: Set<ActorAddress>, fields: Set<String>,
        _ body: ([any SelectedActor]) async throws -> Void
    ) async throws -> [String]
}

/// An actor on a node or in a backup. No method wakes it.
protocol SelectedActor: Sendable {
    var address: ActorAddress { get }
    func description() throws -> Payload
    /// Runs read-only SQL, or returns nil if the actor has no database and the SQL does not read its state.
    func query(_ sql: String) async throws -> DatabaseDocuments.Result?
    func databaseChunk(at place: DatabaseDocuments.ChunkRequest) async throws -> DatabaseDocuments.Chunk
    /// Returns the output of `ExportContents`.
    func contents(after cursor: String?) async throws -> Payload
    func blobChunk(of id: String, at offset: Int) async throws -> [UInt8]
}
