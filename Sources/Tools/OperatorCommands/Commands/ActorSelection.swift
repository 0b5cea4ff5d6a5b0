import ArgumentParser
import ClientProtocol
import Identifiers

/// Names the actors that a command concerns: one, or all that fit.
struct ActorSelection: ParsableArguments {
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

    func validate() throws {
        if actorKind != nil {
            guard kind == nil, status.isEmpty, older == nil else {
                throw ValidationError("name one actor, or many by --kind, --status and --older, not both")
            }
            do throws(AddressError) { _ = try only } catch {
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

    /// The actor, if the arguments name a single one.
    var only: ActorAddress? {
        get throws(AddressError) {
            guard let actorKind else { return nil }
            return try ActorAddress(kind: actorKind, words: key)
        }
    }

    /// Does something with each actor that fits.
    /// - Parameter usual: the statuses to pick from, unless the arguments name some.
    func forEach(
        at node: NodeConnection, usual: [String], _ body: (ActorAddress, RunDocument?) async throws -> Void
    ) async throws {
        try await node.forEachActor(kind: kind, statuses: status.isEmpty ? usual : status, older: older, body)
    }
}
