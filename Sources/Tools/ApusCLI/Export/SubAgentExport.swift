import ApusBase
import ApusProtocol
import ApusTransport

/// Exports the actors of a selection by key, and then the sub-agents that they have created.
struct SubAgentExport {
    private struct Exported: Sendable {
        let line: Payload
        let links: Result<SubAgentLinks, any Error>
    }

    private let folder: ExportFolder
    /// The exported actors that could be sub-agents, because their keys have one part.
    private var exported: Set<ActorAddress> = []
    private var linked: Set<ActorAddress> = []
    private var shared: Set<ActorAddress> = []

    init(to folder: ExportFolder) { self.folder = folder }

    /// Whether an export with this filter includes sub-agents.
    static func applies(to filter: ActorFilter) -> Bool {
        !filter.keyPatterns.isEmpty && filter == ActorFilter(keyPatterns: filter.keyPatterns)
    }

    mutating func run(_ scan: ActorScan) async throws {
        var subAgents: Set<ActorAddress>?
        repeat {
            try await scan.run(subAgents: subAgents, fields: ExportFolder.fields) { [folder] actor in
                try await Self.export(actor, to: folder)
            } accept: { address, result in
                try accept(result, of: address)
            }
            subAgents = exchange(&linked, with: []).subtracting(exported)
        } while subAgents?.isEmpty == false
        SubAgentLinks.warn(ofShared: shared.subtracting(exported))
    }

    private static func export(_ actor: any SelectedActor, to folder: ExportFolder) async throws -> Exported {
        let line: Payload = try await folder.export(actor)
        do {
            return Exported(line: line, links: .success(try await SubAgentLinks(of: actor)))
        } catch {
            return Exported(line: line, links: .failure(error))
        }
    }

    /// Adds an actor to the export, and returns the reason if its sub-agents may be missing.
    private mutating func accept(_ result: Exported, of address: ActorAddress) throws -> String? {
        try folder.add(result.line)
        if address.key.parts.count == 1 { exported.insert(address) }
        switch result.links {
        case .success(let links):
            linked.formUnion(links.dedicated)
            shared.formUnion(links.shared)
        case .failure(OperatorFailure.refused(let error)) where error.is(.actorNotFound): break
        case .failure(OperatorFailure.refused(let error)) where error.is(.forbidden):
            Console.printError("warning: cannot look for sub-agents of \(address): \(error.message)")
        case .failure(let error): return "cannot look for its sub-agents: \(error)"
        }
        return nil
    }
}
