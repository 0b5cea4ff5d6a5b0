import ClientProtocol
import Foundation
import Identifiers
import NIOHTTP1

extension NodeConnection {
    /// Does something with each actor that fits, one after the other; not with those that are gone by then.
    func forEachActor(
        kind: String?, statuses: [String], older: Age? = nil,
        _ body: (ActorAddress, RunDocument?) async throws -> Void
    ) async throws {
        var next: String? = ""
        var isNone = true
        while let after = next {
            let path = ActorsPath(kind: kind, statuses: statuses, fields: "run", after: after, limit: 100)
            let page: ActorPage = try decode(from: await insist(.GET, path.description))
            for actor in page.actors {
                isNone = false
                // A run has the age that it had when the page was made.
                if let older, actor.run.map({ max(0, .now - $0.since) < older.seconds }) ?? true { continue }
                do {
                    let address = try ActorAddress(kind: ActorKind(actor.kind), key: ActorKey(actor.key))
                    try await body(address, actor.run)
                } catch OperatorFailure.refused(let error)
                    where ["not_found", "kind_not_found"].contains(error.code)
                { continue }
            }
            next = page.more ? page.next ?? page.actors.last.map(ActorText.name) : nil
        }
        guard isNone, let kind else { return }
        let status: StatusDocument = try decode(from: await get("/status"))
        if !status.kinds.contains(kind) {
            throw OperatorFailure.refused(.kindNotFound(kind, known: status.kinds))
        }
    }
}

/// As much of `ListDocument` as is needed here, so that an actor with an unusual document holds up nobody.
private struct ActorPage: Decodable, Sendable {
    struct Actor: Decodable, Sendable {
        var kind: String
        var key: [String]
        var run: RunDocument?
    }
    var actors: [Actor]
    var more: Bool
    var next: String?
}

extension ActorText {
    fileprivate static func name(_ actor: ActorPage.Actor) -> String { name(kind: actor.kind, actor.key) }
}

/// The path at which a node lists actors.
struct ActorsPath: CustomStringConvertible {
    var kind: String?
    var statuses: [String] = []
    /// Names with commas between them; empty: all. Earlier nodes tell all anyway.
    var fields = ""
    /// An address as in lists; empty: from the first.
    var after = ""
    var limit: Int

    var description: String {
        var path = "/actors?limit=\(limit)"
        if !fields.isEmpty { path += "&fields=\(fields)" }
        if let kind { path += "&kind=\(kind)" }
        for status in statuses { path += "&status=\(status)" }
        // An address for a query: its percent signs are escaped once more.
        if !after.isEmpty { path += "&after=\(after.replacing("%", with: "%25"))" }
        return path
    }
}
