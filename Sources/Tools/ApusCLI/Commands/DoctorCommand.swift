import ApusBase
import ApusStorage
import ArgumentParser

struct DoctorCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "doctor",
        abstract: "Check the data directory of a stopped node and suggest what to do.",
        discussion: "The command reads all data once and changes nothing.")

    @Argument(help: "The data directory.", completion: .directory) var directory: String

    func run() async throws {
        try await Self.perform {
            let found: StoreExamination
            do throws(StoreError) {
                found = try StoreExamination(of: directory)
            } catch {
                throw OperatorFailure.ended("\(error)")
            }
            Console.print(Self.lines(found))
            if !found.faults.isEmpty { throw ExitCode(1) }
        }
    }

    static func lines(_ found: StoreExamination) -> [String] {
        guard !found.hasNewerFormat else {
            return found.faults + ["Check this directory with the `apus` tool of the release that wrote it."]
        }
        guard let identity = found.identity else {
            guard found.faults.isEmpty else {
                return found.faults + [
                    "Only a cluster can rebuild this directory; see docs/operating/recovery.md."
                ]
            }
            return [
                found.hasStagedRestore
                    ? "contains a restored backup; start a single node or bootstrap a cluster with it"
                    : "no node has used this directory yet"
            ]
        }
        let isMember = identity.role == .member
        let whose =
            isMember ? "node \(identity.node.rawValue) of cluster \(identity.cluster)" : "a single node"
        var lines = [
            "belongs to  \(whose)",
            """
            journal     \(Phrases.bytes(UInt64(found.journalBytes))), \(found.unappliedCount) records not \
            yet applied to the state store
            """,
            """
            state store \(found.stateStoreCount) of \(identity.ring.partitionCount) partitions, \
            \(Phrases.bytes(UInt64(found.stateStoreBytes)))
            """,
            "actors      \(found.actorCount)",
        ]
        if found.uncheckedStoreCount > 0 {
            lines.append("checksums   not yet added to \(found.uncheckedStoreCount) state stores")
        }
        if found.hasInterruptedInstall {
            lines.append("snapshots   transfers were interrupted and will resume at the next start")
        }
        guard !found.faults.isEmpty else { return lines + ["No problems found. You can start the node."] }
        lines += found.faults.map { "ERROR       \($0)" }
        if found.faults.count == found.damagedPartitions.count {
            lines.append("You can start the node, but it will not serve the damaged partitions.")
            if isMember { return lines + ["The cluster rebuilds each one that has an intact replica."] }
        }
        return lines + [
            isMember
                ? """
                Start the node. If the other nodes have all acknowledged data, they rebuild it; otherwise \
                it stops and keeps its files.
                """
                : """
                Keep this directory. Restore the latest backup into an empty one with `apus \
                backup restore`.
                """
        ]
    }
}
