import ApusIdentifiers
import ArgumentParser
import ClientProtocol

/// Names the actors that a command concerns: one, or all that fit.
struct ActorSelection: ParsableArguments {
    @Argument(
        help: "The actor's kind, or KIND/KEY as shown in lists. Omit it when you use --kind or --status.")
    var actorKind: String?

    @Argument(help: "The actor's key, one argument per key part.")
    var key: [String] = []

    @Option(help: "Select all actors of this kind.")
    var kind: String?

    @Option(
        help: ArgumentHelp(
            "Select all actors whose run has this status, such as failed. Repeat for several statuses."),
        completion: .list(ActorFilter.statusNames))
    var status: [String] = []

    @Option(
        help: ArgumentHelp(
            """
            Select only runs that have had their status for at least this long, such as 90s, 15m, 1h or \
            2d.
            """,
            valueName: "age"))
    var older: Age?

    func validate() throws {
        if actorKind != nil {
            guard kind == nil, status.isEmpty, older == nil else {
                throw ValidationError(
                    "specify either one actor or a filter (--kind, --status, --older), not both")
            }
            do throws(AddressError) { _ = try only } catch {
                throw ValidationError(error.description)
            }
        } else {
            guard kind != nil || !status.isEmpty else {
                throw ValidationError(
                    "specify an actor as KIND KEY, or select actors with --kind or --status")
            }
            if let kind, (try? ActorKind(kind)) == nil {
                throw ValidationError("\"\(kind)\" is not a valid actor kind")
            }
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
