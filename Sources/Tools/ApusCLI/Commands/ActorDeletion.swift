import ApusBase
import ApusProtocol
import Foundation

/// Deletes the selected actors or, in a preview, predicts the outcome for each actor.
struct ActorDeletion: Sendable {
    enum Outcome: Sendable {
        case deleted(status: String, detail: String, consequences: [String] = [])
        case kept
        /// The actor has been deleted or modified since it was listed.
        case changed
        case rejected(String)
    }

    let node: NodeConnection
    let filter: ActorFilter
    let includesKept: Bool
    let isPreview: Bool
    /// The rollbacks that the deletion may discard.
    let options: Steering.Options
    /// The options that select the node in a suggested command.
    let connectionArguments: [String]

    private func delete(_ target: ActorSelection.Target) async throws(OperatorFailure) -> Outcome {
        guard !isPreview else { return try await predictOutcome(target) }
        let filter: ActorFilter = target.delegator == nil ? filter : ActorFilter()
        let condition = CommandCondition(
            run: target.run, filter: filter, skipsKept: !includesKept, options: options)
        let json = try await node.perform(.delete(condition), on: target.address, key: UUID().uuidString)
        let outcome: SteeringOutcome = try node.decode(from: json)
        return outcome.changed
            ? .deleted(status: target.status ?? "unknown", detail: outcome.detail)
            : outcome == .kept ? .kept : .changed
    }

    /// Fetches the actor and returns the outcome that deleting it would have, without deleting it.
    private func predictOutcome(_ target: ActorSelection.Target) async throws(OperatorFailure) -> Outcome {
        let actor: ActorDocument = try node.decode(from: await node.perform(.describe, on: target.address))
        if actor.kept == true, !includesKept { return .kept }
        let status = actor.run?.status.rawValue ?? "unknown"
        let listed = target.status ?? "unknown"
        let hasSameStatus: Bool =
            ActorFilter.statuses(equivalentTo: [listed]).contains(status)
            || actor.run?.isPausedForDeletion == true
        let isSame: Bool = actor.run?.id == target.run && hasSameStatus
        let skipsHook = ["parked", "quarantined"].contains(status)
        let detail = skipsHook ? "deleted without calling onDestroy" : "deleted"
        guard isSame else { return .changed }
        return .deleted(status: status, detail: detail, consequences: try await consequences(for: target))
    }

    private func consequences(for target: ActorSelection.Target) async throws(OperatorFailure) -> [String] {
        guard isPreview else { return [] }
        do throws(OperatorFailure) {
            let (plan, _) = try await node.read(ReadDeletionPlan(), of: target.address)
            let needs: Acceptance = missingOptions(for: plan)
            return plan.consequences + (needs.isEmpty ? [] : ["needs \(needs.flags)"])
        } catch .refused(let error) {
            return ["its unfinished work is unknown: \(error.message)"]
        }
    }

    private func missingOptions(for plan: ReadDeletionPlan.Output) -> Acceptance {
        var needs: Acceptance = plan.needs ?? Acceptance()
        if options.contains(.noRollback) { needs.noRollback = false }
        if options.contains(.abandon) { needs.abandon = false }
        return needs
    }

    /// Throws if a node would refuse one of the deletions (W300). The rollback of a run that survives can
    /// depend on any other target, and the run would react to the deletion of its children.
    func requireAcceptance(for listed: [ActorSelection.Target], includingSubAgents: Bool) async throws {
        guard !isPreview, !options.isSuperset(of: [.noRollback, .abandon]) else { return }
        let targets: [ActorSelection.Target] =
            includingSubAgents ? try await addingSubAgents(to: listed) : listed
        var refused: [ActorAddress] = []
        var all = Acceptance()
        try await ActorBatches.forEach(of: targets.map(\.address)) { address in
            try await missingOptions(toDelete: address)
        } receive: { address, needs in
            if !needs.isEmpty { refused.append(address) }
            if needs.noRollback { all.noRollback = true }
            if needs.abandon { all.abandon = true }
        }
        guard !refused.isEmpty else { return }
        throw OperatorFailure.ended(
            """
            nothing was changed, because these actors have rollbacks or unsettled operations that would be \
            lost: \(refused.sorted().abridgedNames)
            To list them, repeat the command with --preview.
            To roll unfinished runs back first, use `apus runs cancel --rollback` with the same filter.
            To accept the loss, repeat the command with \(all.flags).
            """)
    }

    private func addingSubAgents(to listed: [ActorSelection.Target]) async throws -> [ActorSelection.Target] {
        var search = SubAgentErasure(for: self)
        var known: Set<ActorAddress> = Set(listed.map(\.address))
        var targets: [ActorSelection.Target] = listed
        var generation: [ActorSelection.Target] = listed
        while !generation.isEmpty {
            let found: [ActorSelection.Target] = try await search.findSubAgents(of: generation).map(\.target)
            generation = found.filter { known.insert($0.address).inserted }
            targets += generation
        }
        return targets
    }

    private func missingOptions(toDelete address: ActorAddress) async throws(OperatorFailure) -> Acceptance {
        do throws(OperatorFailure) {
            let (plan, _) = try await node.read(ReadDeletionPlan(), of: address)
            let needs: Acceptance = missingOptions(for: plan)
            if needs.isEmpty || includesKept { return needs }
            let actor: ActorDocument = try node.decode(from: await node.perform(.describe, on: address))
            return actor.kept == true ? Acceptance() : needs
        } catch .refused(let error) where !error.isOutage {
            // The deletion itself reports an actor that is missing or unreadable.
            return Acceptance()
        }
    }

    /// - Parameter stopsAtOutage: Whether to throw if the nodes cannot serve a deletion. Otherwise, that
    ///   deletion is reported as rejected.
    func delete(
        _ targets: [ActorSelection.Target], stopsAtOutage: Bool = false, _ report: inout DeletionReport
    ) async throws {
        try await ActorBatches.forEach(of: targets) { (target) async throws -> Outcome in
            do throws(OperatorFailure) {
                return try await delete(target)
            } catch {
                guard case .refused(let cause) = error else { throw error }
                if stopsAtOutage, cause.isOutage { throw error }
                if cause.is(.actorNotFound) { return .changed }
                return .rejected(cause.addingToChoices(connectionArguments).message)
            }
        } receive: { target, outcome in
            report.add(outcome, of: target)
        }
    }
}
