import ApusBase
import ApusExecutor
import ApusProtocol

extension Shard {
    /// Performs a cluster-wide search on behalf of user code.
    func search(_ search: ActorSearch) async throws -> SearchResult {
        let (service, now) = await executor.run { (self.courier.service(), self.reading.wall.rawValue) }
        guard let service else { throw ActorError.stopping }
        var search = search
        search.now = now
        // Search in a detached task, because the caller's executor stops running jobs if its code is
        // abandoned.
        let task = Task.detached { [search] in try await service.searchIndex.search(search) }
        return try await task.value.requiringAllPartitions()
    }
}
