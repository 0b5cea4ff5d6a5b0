import Apus
import ApusActorCore
import ApusBase
import ApusStorage
import Foundation

extension DeployCheck {
    /// The number of actors that are read from a state file at a time.
    private static let pageSize: Int = 32

    /// Checks every actor and every message in transit in `files`, and adds the results to this value.
    package mutating func run(with registry: some Registry) async throws {
        let definitions = try RegistryReader.kinds(of: registry)
        guard let cluster = ClusterID(cluster) else {
            throw StoreError.damaged(what: "the deploy check", detail: "its cluster ID is invalid")
        }
        let selected = Set(
            kinds.map { name in definitions.first { $0.storedNames.label == name }?.name ?? name })
        ignoredDeclarations = NearMisses.warnings(in: registry, kinds: definitions)
        let checker = try ReplayChecker(definitions, cluster: cluster)
        for path in files {
            let file = try StateStoreCopy(path: path)
            let isSelected = { (address: ActorAddress) in
                !address.isLimit && (selected.isEmpty || selected.contains(address.kind.name))
            }
            var last: ActorAddress?
            repeat {
                let page = try file.actors(limit: Self.pageSize, after: last)
                last = page.last?.address
                for actor in page where !actor.isTombstone && isSelected(actor.address) {
                    let found = try await checker.findings(of: actor) {
                        space, first, last throws(StoreError) in
                        try file.items(of: actor.id, space: space, from: first, through: last)
                    }
                    actorCount += 1
                    add(found, of: actor.address)
                }
            } while last != nil
            for message in try Self.messagesInTransit(in: file) where isSelected(message.target) {
                add(Self.findings(of: message, definitions), of: message.target)
            }
        }
    }

    private static func messagesInTransit(in file: StateStoreCopy) throws -> [ActorMessage] {
        // Skip items that do not decode as messages, such as the outbox's watermarks.
        try [ItemSpace.outbox, .call].flatMap { try file.items(of: .partition, space: $0) }
            .compactMap { try? ActorMessage.decode($0.body) }.filter { !$0.isResponse }
    }

    private static func findings(
        of message: ActorMessage, _ kinds: [any ActorKindDefinition]
    ) -> [DeployFinding] {
        let name = message.target.kind.name
        guard let kind = kinds.first(where: { $0.name == name }) else {
            return [ReplayChecker.missingKind(name)]
        }
        return PendingWork(message)?.findings(in: kind, failure: "a message in transit cannot be delivered")
            ?? []
    }

    private mutating func add(_ findings: [DeployFinding], of actor: ActorAddress) {
        var problems: [String] = []
        var undecided: [String] = []
        var warnings: [String] = []
        let remedy: String = "; to avoid this, let the work end first, or fix the later release instead"
        for finding in isRollback == true ? findings.map(\.inRollback) : findings {
            switch finding.severity {
            case .problem: problems.append(finding.reason)
            case .undecided(let name) where accepted?.contains(name) != true:
                let reason: String = finding.reason + (isRollback == true ? remedy : "")
                undecided.append("undecided: \(reason); if this is harmless, pass --accept '\(name)'")
            case .undecided, .warning: warnings.append(finding.reason)
            case .compatible: break
            }
        }
        add(problems: problems, undecided: undecided, warnings: warnings, of: actor)
    }
}

extension ReplayChecker {
    /// Runs the JSON-encoded `DeployCheck` at `path`, and writes the result to `path` plus `.result`.
    package static func performCheck(in path: String, with registry: some Registry) async throws {
        var check = try JSONDecoder().decode(DeployCheck.self, from: Data(contentsOf: URL(filePath: path)))
        try await check.run(with: registry)
        check.files = []
        try JSONEncoder().encode(check).write(to: URL(filePath: path + ".result"))
    }
}
