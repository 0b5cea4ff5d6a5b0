import ApusBase
import ApusProtocol

extension Shard {
    /// Performs a search for an actor's code, in all partitions of the cluster.
    func search(_ search: ActorSearch) async throws -> SearchResult {
        let (service, now) = await executor.run { (self.courier.service(), self.reading.wall.rawValue) }
        guard let service else { throw ActorError.stopping }
        var search = search
        search.now = now
        // The executor of an actor's code stops running its jobs when that code is abandoned.
        return try await Task.detached { [search] in try await service.searchIndex.search(search) }.value
    }
}
