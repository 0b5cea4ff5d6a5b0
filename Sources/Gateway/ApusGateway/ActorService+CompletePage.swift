import ApusBase
import ApusProtocol

extension ActorService {
    /// Returns a page of actors, limits or tasks from all partitions.
    func completePage(
        kind: String?, after: ActorAddress?, limit: Int
    ) async throws(ActorError) -> ActorPage {
        try ActorPage(await list(kind: kind, after: after, limit: limit)).requiringAllPartitions()
    }
}
