import ApusBase
import ApusMesh
import ApusProtocol
import ApusStorage
import Foundation

/// The result of `apus doctor`. It has a fault if a node would refuse or repair any part of the directory.
struct DirectoryDiagnosis {
    /// The output of `apus doctor --json`. It omits the facts that are unknown.
    struct Report: Encodable {
        var faults: [String] = []
        var advice: [String]
        var onHold: Bool?
        /// Only a cluster member has this ID and the next one.
        var node: UInt64?
        var cluster: String?
        var actors: Int?
        var setAside: [String]?
        var uncertain: [String]?
    }

    private let directory: String
    private let store: StoreExamination
    private let member: MemberExamination
    /// The reason why the node will not start, apart from the faults of its store.
    private var startBlocker: String?
    private var replicationAdvice: String?

    init(of directory: String) throws {
        self.directory = directory
        store = try StoreExamination(of: directory)
        member = try MemberExamination(of: directory, identity: store.identity)
        switch member {
        case .cannotStart(let reason): startBlocker = reason
        case .notMember: startBlocker = Self.tokenFault(in: directory)
        case .intact: replicationAdvice = MemberExamination.replicationAdvice(for: directory)
        case .needsRebuild: break
        }
    }

    private static func tokenFault(in directory: String) -> String? {
        do {
            _ = try AccessTokenFile(directory: directory).read()
            return nil
        } catch {
            return error.description
        }
    }

    var faults: [String] {
        var faults: [String] = store.faults
        if case .needsRebuild(let reason) = member { faults.append(reason) }
        if let startBlocker { faults.append(startBlocker) }
        if member == .intact, store.identity == nil, faults.isEmpty {
            faults.append("the identity file is missing")
        }
        return faults
    }

    var lines: [String] {
        guard !store.hasNewerFormat else { return store.faults + [Self.newerFormatAdvice] }
        let errors: [String] = faults.map { "ERROR       \($0)" }
        guard let identity = store.identity else { return errors + holdLines + adviceWithoutIdentity }
        return summary(identity) + errors + holdLines + advice
    }

    var report: Report {
        guard !store.hasNewerFormat else {
            return Report(faults: store.faults, advice: [Self.newerFormatAdvice])
        }
        guard let identity = store.identity else {
            return Report(faults: faults, advice: adviceWithoutIdentity, onHold: store.isOnHold)
        }
        var report = Report(faults: faults, advice: advice, onHold: store.isOnHold)
        if identity.role == .member {
            report.node = UInt64(identity.node.rawValue)
            report.cluster = "\(identity.cluster)"
        }
        report.actors = store.actorCount
        report.setAside = try? store.setAsidePaths()
        report.uncertain = try? store.tailPaths()
        return report
    }

    private var holdLines: [String] { store.isOnHold ? ["hold        \(HoldAPI.notice)"] : [] }

    private func summary(_ identity: StoreIdentity) -> [String] {
        let isMember: Bool = identity.role == .member
        let nonMember: String = isKeptCopy ? "a member that kept this copy of a partition" : "a single node"
        let owner =
            isMember ? "node \(identity.node.rawValue) of cluster \(identity.cluster)" : nonMember
        var lines = [
            "belongs to  \(owner)",
            """
            journal     \(Phrases.bytes(UInt64(store.journalBytes))), \(store.unappliedCount) records not \
            yet applied to the state store
            """,
            """
            state store \(store.stateStoreCount) of \(identity.ring.partitionCount) partitions, \
            \(Phrases.bytes(UInt64(store.stateStoreBytes)))
            """,
            "actors      \(store.actorCount)",
        ]
        if store.uncheckedStoreCount > 0 {
            lines.append("checksums   not yet added to \(store.uncheckedStoreCount) state stores")
        }
        if store.hasInterruptedInstall {
            lines.append("snapshots   transfers were interrupted and will resume at the next start")
        }
        do {
            for path in try store.setAsidePaths() {
                lines.append(
                    "set aside   \(path) may have data that the cluster lacks; use `apus salvage --hold`")
            }
        } catch {
            lines.append("set aside   unknown: \(error)")
        }
        do {
            for path in try store.tailPaths() {
                lines.append("uncertain   \(path) has changes that the cluster continued without")
            }
        } catch {
            lines.append("uncertain   unknown: \(error)")
        }
        return lines
    }

    private var adviceWithoutIdentity: [String] {
        guard faults.isEmpty else { return advice }
        guard store.hasStagedRestore else { return ["no node has used this directory yet"] }
        if let share = store.stagedShare {
            return ["contains \(share); \(BackupCommand.Restore.nextStep(withShareIn: directory))"]
        }
        let nextStep: String = BackupCommand.Restore.nextStep(in: directory)
        return ["contains a restored backup; \(nextStep)"]
    }

    private var isKeptCopy: Bool { OldCopies.partition(ofCopy: directory) != nil }

    private var advice: [String] {
        if isKeptCopy { return [Self.keptCopyAdvice] }
        if faults.isEmpty {
            return ["No problems found. You can start the node.", replicationAdvice].compactMap { $0 }
        }
        if store.hasUnfinishedRestore { return [Self.unfinishedRestoreAdvice] }
        if startBlocker != nil { return ["The node will not start until you have corrected this error."] }
        let isMember: Bool = member != .notMember
        if faults.count == store.damagedPartitions.count {
            let partial: String = "You can start the node, but it will not serve the damaged partitions."
            return [partial, isMember ? Self.partitionRebuildAdvice : Self.salvageAdvice]
        }
        return [isMember ? Self.nodeRebuildAdvice : Self.salvageAdvice]
    }

    private static let newerFormatAdvice: String =
        "Check this directory with the `apus` tool of the release that wrote it."
    private static let unfinishedRestoreAdvice: String = """
        The node will not start until a restore, salvage or recovery into this directory has finished. If \
        you have only written a plan here, restore one of its shares with --plan and --share.
        """
    private static let keptCopyAdvice: String = """
        Do not start a node on this copy. Read it with `apus salvage`, and add --hold, because its runs \
        would resume and call your services.
        """
    private static let partitionRebuildAdvice: String =
        "The cluster rebuilds each one that has an intact replica."
    private static let nodeRebuildAdvice: String = """
        Start the node. If the other nodes have all acknowledged data, they rebuild it; otherwise it stops \
        and keeps its files.
        """
    private static let salvageAdvice: String = """
        Keep this directory. Copy its readable data to a new one with `apus salvage`, which can fill gaps \
        from `apus backup restore`.
        """
}
