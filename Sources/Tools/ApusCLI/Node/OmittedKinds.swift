import ApusTransport
import Synchronization

/// Warns about the kinds that a node has left out of a result. Each kind is reported once for each command.
final class OmittedKinds: Sendable {
    private let reported: Mutex<Set<String>> = Mutex([])
    private let hasReportedRestriction: Atomic<Bool> = Atomic(false)
    private let hasUnindexedActors: Atomic<Bool> = Atomic(false)

    var isRestricted: Bool { hasReportedRestriction.load(ordering: .relaxed) }

    /// Notes the number of actors that a filter by attribute could not examine.
    func note(unindexedCount: Int) {
        if unindexedCount > 0 { hasUnindexedActors.store(true, ordering: .relaxed) }
    }

    /// Throws if a command that works on all matching actors has missed some, as its warnings explain.
    func requireCompleteSelection() throws(OperatorFailure) {
        let hasOmittedKinds: Bool = reported.withLock { !$0.isEmpty }
        guard hasOmittedKinds || hasUnindexedActors.load(ordering: .relaxed) else { return }
        throw .ended("the command is incomplete, because it could not list all matching actors")
    }

    static func explanation(of kinds: some Sequence<String>) -> String {
        """
        the result omits the kinds \(kinds.sorted().joined(separator: ", ")), which this token may not list; \
        use a token with the operate scope, or select kinds with --kind
        """
    }

    /// Warns if the token's own restriction to kinds or keys may have narrowed a filter by key.
    func report(restricted: Bool?) {
        guard restricted == true, !hasReportedRestriction.exchange(true, ordering: .relaxed) else { return }
        Console.printError(
            "warning: this token is restricted to some kinds or keys, so --key may match further actors")
    }

    func report(_ kinds: [String]?) {
        let unreported: [String] = reported.withLock { reported in
            (kinds ?? []).filter { reported.insert($0).inserted }
        }
        if !unreported.isEmpty { Console.printError("warning: \(Self.explanation(of: unreported))") }
    }
}
