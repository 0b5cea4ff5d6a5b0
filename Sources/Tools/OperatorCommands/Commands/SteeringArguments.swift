import ArgumentParser
import ClientProtocol
import Foundation
import Identifiers
import NIOHTTP1

/// Names the actors that a command steers: one, or all that fit.
struct SteeringArguments: ParsableArguments {
    @Argument(
        help: "The kind of the actor, or KIND/KEY as in lists; none if --kind or --status name the actors.")
    var actorKind: String?

    @Argument(help: "The key of the actor, a word for each of its parts.")
    var key: [String] = []

    @Option(help: "All actors of this kind.")
    var kind: String?

    @Option(
        help: ArgumentHelp(
            "All actors whose runs are at this status, such as failed. May be given several times."))
    var status: [String] = []

    @Option(
        help: ArgumentHelp(
            "Of these, only runs that have been at their status for so long, such as 90s, 15m, 1h or 2d.",
            valueName: "age"))
    var older: Age?

    @Option(
        help: ArgumentHelp("Who gives the command; the actor keeps it. Else it is $USER.", valueName: "name"))
    var by: String?

    /// What runs are at that neither stand still nor have ended.
    static let going = ["pending", "running", "sleeping", "waiting", "retrying"]

    func validate() throws {
        if let actorKind {
            guard kind == nil, status.isEmpty, older == nil else {
                throw ValidationError("name one actor, or many by --kind, --status and --older, not both")
            }
            do throws(AddressError) { _ = try address(actorKind) } catch {
                throw ValidationError(error.description)
            }
        } else {
            guard kind != nil || !status.isEmpty else {
                throw ValidationError("name an actor as KIND KEY, or many by --kind and --status")
            }
            if let kind, (try? ActorKind(kind)) == nil { throw ValidationError("\"\(kind)\" is no kind") }
        }
        try Self.check(status)
    }

    static func check(_ statuses: [String]) throws {
        do throws(ActorError) { for status in statuses { _ = try ActorFilter.status(status) } } catch {
            throw ValidationError(error.message)
        }
    }

    private func address(_ kind: String) throws(AddressError) -> ActorAddress {
        try ActorAddress(kind: kind, words: key)
    }

    /// Whoever asks, as it stands in the actor's document.
    static func person(_ named: String?) -> String {
        named ?? ProcessInfo.processInfo.environment["USER"] ?? ""
    }

    /// Gives the command to each of the actors, one after the other, and says what came of it.
    /// - Parameter usual: the statuses of actors that many are picked from, unless the arguments name some.
    func steer(_ command: Steering.Command, usual: [String], _ common: CommonOptions) async throws {
        let steering = Steering(command, by: Self.person(by))
        if let actorKind {
            let address = try address(actorKind)
            return try await common.perform { node in
                let document = try await node.steer(address, steering)
                let outcome: OutcomeDocument = try node.decode(from: document)
                if common.json { return Console.print(json: document) }
                Console.print("\(address)  \(Phrases.oneLine(outcome.detail))")
            }
        }
        var counts = (changed: 0, same: 0, refused: 0)
        try await common.perform { node in
            let statuses = status.isEmpty ? usual : status
            try await node.forEachActor(kind: kind, statuses: statuses, older: older) { actor, _ in
                try await steer(actor, steering, node, common, &counts)
            }
        }
        let summary = "\(counts.changed) changed, \(counts.same) left as they are, \(counts.refused) refused"
        if common.json { Console.complain(summary) } else { Console.print(summary) }
        if counts.refused > 0 { throw ExitCode(1) }
    }

    private func steer(
        _ address: ActorAddress, _ steering: Steering, _ node: NodeConnection, _ common: CommonOptions,
        _ counts: inout (changed: Int, same: Int, refused: Int)
    ) async throws {
        let said: String
        do throws(OperatorFailure) {
            let outcome: OutcomeDocument = try node.decode(from: await node.steer(address, steering))
            if outcome.changed { counts.changed += 1 } else { counts.same += 1 }
            said = outcome.detail
        } catch {
            guard case .refused = error else { throw error }
            counts.refused += 1
            said = "refused: \(error)"
        }
        guard common.json else { return Console.print("\(address)  \(Phrases.oneLine(said))") }
        let line = SteeredLine(kind: address.kind.name, key: address.key.parts, detail: said)
        Console.print(json: Array(try JSONEncoder().encode(line)))
    }
}

/// What a node answers to a command.
private struct OutcomeDocument: Decodable, Sendable {
    var changed: Bool
    var detail: String
}

private struct SteeredLine: Encodable {
    var kind: String
    var key: [String]
    var detail: String
}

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
            let page: ActorPage = try decode(from: await get(path.description))
            for actor in page.actors {
                isNone = false
                // A run has the age that it had when the page was made.
                if let older, let run = actor.run, .now - run.since < older.seconds { continue }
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

extension NodeConnection {
    func steer(_ address: ActorAddress, _ steering: Steering) async throws(OperatorFailure) -> [UInt8] {
        try await send(.POST, "/actors/\(address)/\(steering.name)", steering.document.bytes)
    }
}
