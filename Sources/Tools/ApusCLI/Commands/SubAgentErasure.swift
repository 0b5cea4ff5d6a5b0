import ApusBase
import ApusProtocol

/// Finds the sub-agents that an erasure deletes together with the actors that created them (A79).
struct SubAgentErasure {
    typealias Target = ActorSelection.Target

    struct SubAgent {
        let target: Target
        let run: SelectedRuns.Run
    }

    private let node: NodeConnection
    private let source: NodeActorSource
    private let includesKept: Bool
    /// The actor that links to each sub-agent. It includes absent sub-agents, which a message in transit can
    /// still create.
    private var delegators: [ActorAddress: ActorAddress] = [:]
    private var shared: Set<ActorAddress> = []
    /// The actors whose links cannot be read, by the reason.
    private var unreadable: [String: [ActorAddress]] = [:]

    init(for deletion: ActorDeletion) {
        node = deletion.node
        source = NodeActorSource(deletion.node)
        includesKept = deletion.includesKept
    }

    /// Returns the existing sub-agents of the targets that will be deleted.
    mutating func findSubAgents(of targets: [Target]) async throws -> [SubAgent] {
        var linked: [ActorAddress] = []
        try await ActorBatches.forEach(of: targets.map(\.address)) { [self] address in
            try await readLinks(of: address)
        } receive: { address, result in
            switch result {
            case .success(let links):
                linked += links.dedicated
                for subAgent in links.dedicated { delegators[subAgent] = address }
                shared.formUnion(links.shared)
            case .failure(let error): unreadable[error.message, default: []].append(address)
            }
        }
        return try await existingSubAgents(among: linked)
    }

    /// Returns those of the sub-agents found so far that exist now.
    func remainingSubAgents() async throws -> [Target] {
        try await existingSubAgents(among: delegators.keys.sorted()).map(\.target)
    }

    /// Names the sub-agents that the erasure has left, or may have missed.
    func warnOfOmissions(in report: DeletionReport) {
        SubAgentLinks.warn(ofShared: shared.subtracting(report.deletedTargets.map(\.address)))
        for (reason, addresses) in unreadable.sorted(by: { $0.key < $1.key }) {
            Console.printError("warning: cannot look for sub-agents of \(addresses.abridgedNames): \(reason)")
        }
    }

    private func readLinks(of address: ActorAddress) async throws -> Result<SubAgentLinks, ActorError> {
        do {
            let links: SubAgentLinks = try await source.subAgentLinks(of: address)
            if includesKept || links.isEmpty { return .success(links) }
            let actor: ActorDocument = try node.decode(from: await node.perform(.describe, on: address))
            return .success(actor.kept == true ? SubAgentLinks() : links)
        } catch OperatorFailure.refused(let error) where !error.isOutage {
            return error.is(.actorNotFound) ? .success(SubAgentLinks()) : .failure(error)
        }
    }

    private func existingSubAgents(among addresses: [ActorAddress]) async throws -> [SubAgent] {
        var subAgents: [SubAgent] = []
        try await ActorBatches.forEach(of: addresses) { [node, source] (address) -> ActorDocument? in
            try await source.describe(subAgent: address).map { try node.decode(from: $0) }
        } receive: { address, actor in
            guard let actor else { return }
            let status: String? = actor.run?.status.rawValue
            let target = Target(
                address: address, run: actor.run?.id, status: status, delegator: delegators[address])
            subAgents.append(SubAgent(target: target, run: SelectedRuns.Run(actor)))
        }
        return subAgents
    }
}
