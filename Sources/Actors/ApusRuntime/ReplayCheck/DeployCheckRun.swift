import Apus
import ApusActorCore
import ApusActorData
import ApusBase
import ApusStorage
import Foundation

/// Performs one batch of a deploy check in the program under test.
struct DeployCheckRun {
    /// The number of actors that are read from a state file at a time.
    private static let pageSize: Int = 32

    private(set) var check: DeployCheck
    private let kinds: [any ActorKindDefinition]
    private let selectedKinds: Set<String>
    /// The identities of the findings for which a sample has been written.
    private var sampled: Set<String> = []
    private var sampleCount: Int = 0
    /// The reasons that have failed an earlier batch. More samples of them would only load the nodes.
    private let confirmedReasons: Set<String>

    init(_ check: DeployCheck, kinds: [any ActorKindDefinition]) {
        self.check = check
        self.kinds = kinds
        confirmedReasons = Set(check.problems.map(\.reason))
        selectedKinds = Set(
            check.kinds.map { name in kinds.first { $0.storedNames.label == name }?.name ?? name })
    }

    private func isSelected(_ address: ActorAddress) -> Bool {
        hasSelectedKind(address) && check.selectedActors?.contains(address.description) != false
    }

    private func hasSelectedKind(_ address: ActorAddress) -> Bool {
        !address.isLimit && (selectedKinds.isEmpty || selectedKinds.contains(address.kind.name))
    }

    /// Checks every actor and every message in transit in the state files.
    mutating func checkStateFiles() async throws {
        guard let cluster = ClusterID(check.cluster) else {
            throw StoreError.damaged(what: "the deploy check", detail: "its cluster ID is invalid")
        }
        let checker = try ReplayChecker(kinds, cluster: cluster)
        let families: FileHandle? = try check.familyRuns.map {
            try FileHandle(forWritingTo: URL(filePath: $0))
        }
        defer { try? families?.close() }
        try families?.seekToEnd()
        for path in check.files {
            let file = try StateStoreCopy(path: path)
            var last: ActorAddress?
            repeat {
                let page = try file.actors(limit: Self.pageSize, after: last)
                last = page.last?.address
                for actor in page where !actor.isTombstone && !actor.address.isLimit {
                    let copy = ActorCopy(actor, cluster: cluster, read: file.reader(of: actor.id))
                    if let families { try Self.saveIfInFamily(copy, to: families) }
                    guard isSelected(actor.address) else { continue }
                    var found = try await checker.findings(of: copy)
                    if let kind = kinds.first(where: { $0.name == actor.address.kind.name }) {
                        found += InterruptedActions(of: actor.id, in: file).findings(in: kind)
                    }
                    if !file.version.supports(.branchRoles), check.isRollback != true {
                        // The replay reports unreadable data.
                        found += (try? ReversedScopes.findings(in: copy)) ?? []
                    }
                    check.actorCount += 1
                    try add(found, of: actor.address) { try DeploySample(copy) }
                }
            } while last != nil
            for message in try Self.messagesInTransit(in: file) where hasSelectedKind(message.target) {
                try add(Self.findings(of: message, kinds), of: message.target) { DeploySample(message) }
            }
        }
    }

    mutating func checkSavedRuns(in path: String) async throws {
        try await SavedRunFile(path: path).forEach(with: kinds) { run, checker in
            let found: [DeployFinding] = try await checker.findings(of: run)
            check.actorCount += 1
            try add(found, of: run.address) { try DeploySample(run) }
        }
    }

    /// Saves a run for `checkReversibleChildren`, because its parent or its child can be in another batch.
    private static func saveIfInFamily(_ copy: ActorCopy, to families: FileHandle) throws {
        // The check of the actor reports unreadable data.
        guard copy.row.run != nil, (try? copy.familyMember) != nil else { return }
        var run = SavedRun(copy.row, copy.clusterID)
        run.history = try copy.items(in: .history).map { Data($0.body) }
        try families.write(contentsOf: try run.jsonLine() + [UInt8(ascii: "\n")])
    }

    /// Replays the rollback of each ended child in a file of saved runs, if a run in that file can still
    /// begin it.
    mutating func checkReversibleChildren(in path: String) async throws {
        let file = SavedRunFile(path: path)
        var children = ReversibleChildren()
        try await file.forEach(with: kinds) { run, _ in
            if let member = try run.familyMember { children.add(member, at: run.address) }
        }
        var unchecked: Set<String> = children.addresses
        guard !unchecked.isEmpty else { return }
        try await file.forEach(with: kinds) { run, checker in
            let address: ActorAddress = run.address
            // A repeated batch saves its runs again.
            guard unchecked.remove(address.description) != nil, isSelected(address),
                try run.familyMember?.awaitsParent == true
            else { return }
            let reopened: ActorCopy = try run.rolledBackByParent()
            let reported: Set<DeployFinding> = Set(try await checker.findings(of: run))
            let found: [DeployFinding] = try await checker.findings(of: reopened).filter {
                !reported.contains($0)
            }
            try add(found, of: address) { try DeploySample(reopened) }
        }
    }

    private static func messagesInTransit(in file: StateStoreCopy) throws -> [ActorMessage] {
        // Skip items that do not decode as messages, such as the outbox's watermarks.
        try [ItemSpace.outbox, .call].flatMap { try file.items(of: .partition, space: $0) }
            .compactMap { try? ActorMessage.decode($0.body) }.filter { !$0.isResponse }
    }

    static func findings(
        of message: ActorMessage, _ kinds: [any ActorKindDefinition]
    ) -> [DeployFinding] {
        let name = message.target.kind.name
        guard let kind = kinds.first(where: { $0.name == name }) else {
            return [ReplayChecker.missingKind(name)]
        }
        return PendingWork(message)?.findings(in: kind, failure: "a message in transit cannot be delivered")
            ?? []
    }

    /// Adds the verdicts of one actor or message. Writes a sample if the deployed program could show that a
    /// failing finding is not new.
    private mutating func add(
        _ findings: [DeployFinding], of actor: ActorAddress, sample makeSample: () throws -> DeploySample
    ) throws {
        var problems: [String] = []
        var undecided: [String] = []
        var warnings: [String] = []
        var failing: [String?] = []
        let isRollback: Bool = check.isRollback == true
        let remedy: String = "; to avoid this, let the work end first, or fix the later release instead"
        for original in findings {
            let finding: DeployFinding = isRollback ? original.inRollback : original
            let identity: String? = original.digest(in: actor)
            let isDeployed: Bool = identity.flatMap { check.deployedFindings?.contains($0) } ?? false
            switch finding.severity {
            case .problem where isDeployed, .undecided where isDeployed:
                guard original.severity != .compatible() else { continue }
                warnings.append("as in the deployed program, \(finding.reason)")
            case .problem:
                problems.append(finding.reason)
                failing.append(identity)
            case .undecided(let name) where check.accepted?.contains(name) != true:
                let reason: String = finding.reason + (isRollback ? remedy : "")
                undecided.append("undecided: \(reason); if this is harmless, pass --accept '\(name)'")
                failing.append(identity)
            case .undecided, .warning: warnings.append(finding.reason)
            case .compatible: break
            }
        }
        check.add(problems: problems, undecided: undecided, warnings: warnings, of: actor)

        guard !confirmedReasons.isSuperset(of: problems + undecided) else { return }
        let identities: [String] = failing.compactMap(\.self)
        guard let folder = check.sampleFolder, !sampled.isSuperset(of: identities) else { return }
        let sample: DeploySample = try makeSample()
        // A node declines a halted actor, so another actor with the same finding still needs a sample.
        if !sample.isHalted { sampled.formUnion(identities) }
        sampleCount += 1
        try JSONEncoder().encode(sample).write(to: URL(filePath: "\(folder)/\(sampleCount)"))
    }
}

extension DeployCheck {
    /// Checks the data that this document names, and adds the results to it.
    package mutating func run(with registry: some Registry) async throws {
        let kinds = try RegistryReader.kinds(of: registry)
        if let samples {
            var found: Set<String> = []
            for path in samples {
                let sample = try JSONDecoder().decode(
                    DeploySample.self, from: Data(contentsOf: URL(filePath: path)))
                found.formUnion(try await sample.identities(in: kinds))
            }
            deployedFindings = found
            return
        }
        if savedRuns == nil { ignoredDeclarations = NearMisses.warnings(in: registry, kinds: kinds) }
        ReflectionChecks.printWarnings()
        var run = DeployCheckRun(self, kinds: kinds)
        if let savedRuns {
            try await run.checkSavedRuns(in: savedRuns)
            try await run.checkReversibleChildren(in: savedRuns)
        } else if let familyRuns, files.isEmpty {
            try await run.checkReversibleChildren(in: familyRuns)
        } else {
            try await run.checkStateFiles()
        }
        self = run.check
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
