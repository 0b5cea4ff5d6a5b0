import ApusBase
import ApusProtocol
import ArgumentParser
import Foundation
import NIOHTTP1

extension ActorsCommand {
    struct Delete: AsyncParsableCommand {
        static let configuration = CommandConfiguration(
            abstract: "Delete one actor, or all actors that match a filter, with all their data.",
            discussion: """
                Without --yes, the command only shows what would be deleted. Each actor's onDestroy hook \
                is called. Actors marked with `apus actors keep` are skipped unless you pass \
                --include-kept. A filter without --status also selects runs that have not finished.
                """)

        @OptionGroup var common: CommonOptions
        @OptionGroup var actors: ActorSelection

        @Flag(help: "Also delete actors that are marked as kept.")
        var includeKept = false

        @Flag(help: "Delete the actors instead of previewing the deletion.")
        var yes = false

        func run() async throws {
            var report = DeletionReport(isPreview: !yes, isJSON: common.json)
            try await common.perform { node in
                let deletion = ActorDeletion(
                    node: node, statuses: try actors.selection.filter.statuses, includesKept: includeKept,
                    isPreview: !yes)
                if let address = try actors.only {
                    return try report.add(await deletion.delete(address, listedAs: nil), of: address)
                }
                var batch: [(ActorAddress, String?)] = []
                try await actors.forEach(at: node, usual: []) { address, run in
                    batch.append((address, run?.status))
                    guard batch.count == ActorDeletion.batchSize else { return }
                    try await deletion.delete(exchange(&batch, with: []), &report)
                }
                try await deletion.delete(batch, &report)
            }
            report.printSummary()
            let isOnlyActorKept = try yes && actors.only != nil && report.kept > 0
            if report.rejected > 0 || isOnlyActorKept { throw ExitCode(1) }
        }
    }

    struct Keep: AsyncParsableCommand {
        static let configuration = CommandConfiguration(
            abstract: "Exempt actors from retention and from `apus actors delete`.")

        @OptionGroup var common: CommonOptions
        @OptionGroup var target: ManagementArguments

        func run() async throws { try await target.steer(.keep, common) }
    }

    struct Unkeep: AsyncParsableCommand {
        static let configuration = CommandConfiguration(
            abstract: "End the exemption that `apus actors keep` has set.")

        @OptionGroup var common: CommonOptions
        @OptionGroup var target: ManagementArguments

        func run() async throws { try await target.steer(.unkeep, common) }
    }
}

/// Deletes actors, or finds out whether they would be deleted.
private struct ActorDeletion: Sendable {
    enum Outcome: Sendable {
        case deleted(status: String)
        case kept
        /// The actor was deleted by someone else, or its status has changed since it was listed.
        case changed
        case rejected(String)
    }

    /// The number of actors to delete concurrently, which lets the deletions share commits.
    static let batchSize = 16

    let node: NodeConnection
    /// The statuses that the filter names.
    let statuses: Set<String>
    let includesKept: Bool
    let isPreview: Bool

    /// Deletes one actor. `status` is its run status when it was listed, or `nil` if it was named directly.
    func delete(_ address: ActorAddress, listedAs status: String?) async throws(OperatorFailure) -> Outcome {
        let actor: ActorDocument = try node.decode(
            from: await node.sendWithRetries(.GET, address.requestPath))
        if actor.kept == true, !includesKept { return .kept }
        // An operator may have recovered or restarted the run in the meantime.
        if let status, ["completed", "failed", "cancelled"].contains(status), status != actor.run?.status {
            return .changed
        }
        guard
            statuses.isEmpty || ActorFilter.statuses(equivalentTo: statuses).contains(actor.run?.status ?? "")
        else { return .changed }
        if !isPreview {
            _ = try await node.sendWithRetries(.DELETE, address.requestPath, key: UUID().uuidString)
        }
        return .deleted(status: actor.run?.status ?? "unknown")
    }

    func delete(_ batch: [(ActorAddress, String?)], _ report: inout DeletionReport) async throws {
        let tasks = batch.map { address, status in
            Task { () throws -> Outcome in
                do { return try await delete(address, listedAs: status) } catch OperatorFailure.refused(
                    let error)
                {
                    return error.is(.actorNotFound) ? .changed : .rejected(error.message)
                }
            }
        }
        // Report the results of all deletions before throwing the first error.
        var failure: (any Error)?
        for ((address, _), task) in zip(batch, tasks) {
            do { try report.add(await task.value, of: address) } catch { failure = failure ?? error }
        }
        if let failure { throw failure }
    }
}

/// Prints a line for each actor, and a summary.
private struct DeletionReport {
    /// A preview in text form names at most this many actors.
    private static let previewedMax = 20

    let isPreview: Bool
    let isJSON: Bool
    private var deletedByStatus: [String: Int] = [:]
    private var count = 0
    private(set) var kept = 0
    private(set) var rejected = 0

    init(isPreview: Bool, isJSON: Bool) { (self.isPreview, self.isJSON) = (isPreview, isJSON) }

    mutating func add(_ outcome: ActorDeletion.Outcome, of address: ActorAddress) throws {
        let detail: String
        switch outcome {
        case .deleted(let status):
            deletedByStatus[status, default: 0] += 1
            detail = isPreview ? "would be deleted (\(status))" : "deleted"
        case .kept:
            kept += 1
            detail = "skipped: the actor is kept; pass --include-kept to delete it"
        case .changed: detail = "skipped: the actor has changed since it was listed"
        case .rejected(let message):
            rejected += 1
            detail = "rejected: \(message)"
        }
        count += 1
        if isJSON {
            Console.print(json: Payload.object(address.members + ["detail": detail]).bytes)
        } else if !isPreview || count <= Self.previewedMax {
            Console.print("\(address)  \(Phrases.oneLine(detail))")
        }
    }

    func printSummary() {
        var lines: [String] = []
        if isPreview, !isJSON, count > Self.previewedMax {
            lines.append("and \(count - Self.previewedMax) more; pass --json to list all")
        }
        let total = deletedByStatus.values.reduce(0, +)
        let statuses = deletedByStatus.sorted { $0.key < $1.key }.map { "\($0.value) \($0.key)" }
        var summary = "\(total) \(isPreview ? "would be deleted" : "deleted")"
        if total > 0 { summary += " (\(statuses.joined(separator: ", ")))" }
        lines.append("\(summary), \(count - total - rejected) skipped, \(rejected) rejected")
        if isPreview, total > 0 { lines.append("nothing was changed; pass --yes to delete") }
        for line in lines { if isJSON { Console.printError(line) } else { Console.print(line) } }
    }
}
