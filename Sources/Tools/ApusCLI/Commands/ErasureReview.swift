import ApusBase
import ApusProtocol
import ApusTransport

/// The actors that match a deletion's keys after the deleted actors' messages have arrived (A404).
///
/// Those messages can create a deleted actor again, as when the parent of a deleted child calls it.
struct ErasureReview {
    /// The time that messages get if the nodes cannot confirm their delivery.
    private static let unconfirmedWait: Duration = .seconds(2)

    /// The matching actors, except those that are kept or have rejected their deletion.
    let remaining: [ActorSelection.Target]
    private let recreated: [ActorAddress]
    /// The reason why further actors may still appear.
    private let doubt: String?
    private let isRestricted: Bool
    /// Whether the deployment is on hold, so that no message can be delivered.
    private let isOnHold: Bool

    init(
        of report: DeletionReport, _ selection: ActorSelection, _ subAgents: SubAgentErasure?,
        at node: NodeConnection
    ) async throws {
        doubt = try await Self.waitForMessages(at: node)
        var matches: [ActorSelection.Target] = try await selection.targets(at: node, defaultStatuses: [])
        let listed: Set<ActorAddress> = Set(matches.map(\.address))
        matches += try await subAgents?.remainingSubAgents().filter { !listed.contains($0.address) } ?? []
        remaining = matches.filter { !report.exemptAddresses.contains($0.address) }
        let deleted: Set<ActorAddress> = Set(report.deletedTargets.map(\.address))
        recreated = matches.map(\.address).filter(deleted.contains)
        isRestricted = node.omittedKinds.isRestricted
        let status: StatusDocument? = doubt == nil ? nil : try? await node.fetch(NodeAPI.status.request())
        isOnHold = status?.hold != nil
    }

    /// Waits for the messages in transit, and returns the reason if their arrival cannot be confirmed.
    static func waitForMessages(at node: NodeConnection) async throws -> String? {
        do {
            try await MessageBarrier(node: node).wait()
            return nil
        } catch let failure as OperatorFailure {
            try await Task.sleep(for: unconfirmedWait)
            return "cannot confirm that the deleted actors' messages have arrived: \(failure)"
        }
    }

    /// Throws if a deleted actor exists again. Other findings are warnings, unless `mustBeGone`.
    func conclude(mustBeGone: Bool) throws(OperatorFailure) {
        let recreatedAddresses: Set<ActorAddress> = Set(recreated)
        let others: [ActorAddress] = remaining.map(\.address).filter { !recreatedAddresses.contains($0) }
        var findings: [String] = [doubt].compactMap { $0 }
        if !others.isEmpty { findings.append("other actors match the keys now: \(others.abridgedNames)") }
        var failures: [String] = []
        if !recreated.isEmpty { failures.append("deleted actors exist again: \(recreated.abridgedNames)") }
        if mustBeGone {
            failures += findings
            if isRestricted { failures.append("this token may not list all actors with these keys") }
        } else {
            for finding in findings { Console.printError("warning: \(finding)") }
        }
        guard !failures.isEmpty else { return }
        let remedy: String =
            isOnHold
            ? "after `apus backup release`," : "stop the clients that use these keys, and"
        let advice: String = "\(remedy) repeat the command with --until-gone"
        throw .ended((["the deletion is incomplete:"] + failures + [advice]).joined(separator: "\n  "))
    }
}
