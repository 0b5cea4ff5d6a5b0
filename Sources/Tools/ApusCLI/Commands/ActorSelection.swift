import ApusBase
import ApusProtocol
import ArgumentParser
import Foundation

/// The arguments that select a command's targets: one actor, or all actors that match a filter.
struct ActorSelection: ParsableArguments {
    @Argument(
        help: "The actor's kind, or KIND/KEY as shown in lists. Omit it when you use a filter.")
    var actorKind: String?

    @Argument(help: "The actor's key, one argument per key part.")
    var key: [String] = []

    @OptionGroup(title: "Filter") var selection: FilterOptions

    func validate() throws {
        let filter = try selection.filter
        do throws(ActorError) {
            try filter.validateForCommand()
        } catch {
            throw ValidationError(error.message)
        }
        guard actorKind != nil else {
            if filter.isSelective { return }
            throw ValidationError(
                "specify an actor as KIND KEY, or select actors with a filter such as --kind or --status")
        }
        guard filter == ActorFilter() else {
            throw ValidationError("specify either one actor or a filter, not both")
        }
        do throws(AddressError) {
            _ = try singleAddress
        } catch {
            throw ValidationError(error.usage)
        }
    }

    /// The actor named by the KIND and KEY arguments, or nil if a filter is used instead.
    var singleAddress: ActorAddress? {
        get throws(AddressError) {
            guard let actorKind else { return nil }
            return try ActorAddress(kind: actorKind, words: key)
        }
    }

    /// A selected actor, with its run ID and run status at the time of selection.
    struct Target: Sendable {
        var address: ActorAddress
        var run: String?
        var status: String?
        /// Set for a sub-agent that does not match the filter, but was created by this selected actor.
        var delegator: ActorAddress?
    }

    /// Returns all selected actors. Commands fetch the whole list before they change any actor, so that
    /// actors created in the meantime are not affected.
    func targets(at node: NodeConnection, defaultStatuses: [String]) async throws -> [Target] {
        if let address = try singleAddress {
            let run = try node.decode(ActorDocument.self, from: await node.perform(.describe, on: address))
                .run
            return [Target(address: address, run: run?.id, status: run?.status.rawValue)]
        }
        let now: UInt64 = UInt64(Date().timeIntervalSince1970) * 1_000_000
        for cutoff in try selection.filter.cutoffs(now: now) { Console.printError("cutoff: \(cutoff)") }
        var targets: [Target] = []
        try await node.forEachActor(selection.filter, defaultStatuses: defaultStatuses) {
            targets.append(Target(address: $0, run: $1?.id, status: $1?.status.rawValue))
        }
        return targets
    }
}
