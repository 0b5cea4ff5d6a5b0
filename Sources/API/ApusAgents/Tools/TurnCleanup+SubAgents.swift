import Apus
import ApusBase

/// Ends the sub-agents of a chat, or of a workflow that calls `generate`, together with their caller (W287).
extension TurnCleanup: SubAgentCleanup {
    private struct Link: Decodable, Sendable {
        var id: String
        var link: SubAgentLink

        /// Whether the sub-agent was created for this task, instead of having a `key:`.
        var isDedicated: Bool { target?.key.parts == [id] }
        var target: ActorAddress? { ActorAddress(path: link.address) }
    }

    private static let pageSize: Int = 500

    package static func stopSubAgents<Definition>(in turn: inout Turn<Definition>) throws {
        for link in try links(in: turn.db) where try isUnfinished(link, in: turn.db) {
            try stop(link, in: &turn)
        }
    }

    package static func destroySubAgents<Definition>(in turn: inout Turn<Definition>) throws {
        for link in try links(in: turn.db) {
            if link.isDedicated, let target = link.target { turn.cleanUp(byDestroying: target) }
            guard try isUnfinished(link, in: turn.db) else { continue }
            if !link.isDedicated { try stop(link, in: &turn) }
            // Otherwise the task's rollback would send a request that creates the sub-agent again.
            try UsageLedger(db: turn.db).release(grant: link.id)
        }
    }

    private static func isUnfinished(_ link: Link, in db: Database) throws -> Bool {
        try UsageLedger(db: db).grantBudget(link.id) != nil
    }

    private static func stop<Definition>(_ link: Link, in turn: inout Turn<Definition>) throws {
        guard let target = link.target else { return }
        let request: SubAgentRequest = .status(id: link.id, caller: "\(try turn.address)", stops: true)
        try turn.cleanUp(with: request.call, at: target)
    }

    private static func links(in db: Database) throws -> [Link] {
        // An unreadable database must not prevent the cancellation or the deletion of a damaged actor.
        guard (try? AgentSchema.links.exists(in: db)) == true else { return [] }
        var links: [Link] = []
        var page: [Link]
        repeat {
            let last: String = links.last?.id ?? ""
            page = try db.query(
                Link.self, "SELECT id, link FROM agent_links WHERE id > \(last) ORDER BY id LIMIT \(pageSize)"
            )
            links += page
        } while page.count == pageSize
        return links
    }
}
