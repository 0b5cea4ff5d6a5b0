import ApusBase
import ApusProtocol
import ApusWorkflowCore

/// The unfinished runs that a deletion has selected, and their links to other runs.
///
/// A deletion affects a run in two ways. The run receives an error if it awaits the deleted actor, and it is
/// cancelled with a rollback if it ends with a deleted parent.
struct SelectedRuns {
    /// The facts that a list of actors omits.
    struct Run: Sendable {
        let parent: ActorAddress?
        let awaited: Set<ActorAddress>
        let isKept: Bool
        /// Whether a deletion has paused the run. It may have been an earlier, interrupted command.
        let isPausedForDeletion: Bool

        init(_ actor: ActorDocument) {
            parent = actor.parent.flatMap { ActorAddress(path: $0) }
            awaited = Set((actor.run?.awaits ?? []).compactMap { ActorAddress(path: $0) })
            isKept = actor.kept == true
            isPausedForDeletion = actor.run?.isPausedForDeletion == true
        }

        func mayAwait(anyOf addresses: Set<ActorAddress>) -> Bool {
            // A full list omits further runs.
            awaited.count >= RunDiagnosis.countMax || !awaited.isDisjoint(with: addresses)
        }
    }

    let node: NodeConnection
    private(set) var runs: [ActorAddress: Run] = [:]
    /// The readable ancestors of `runs` that are not among them. They can pass a cancellation on.
    private var otherAncestors: [ActorAddress: Run] = [:]
    /// The actor that created each selected sub-agent. It is ordered like a parent.
    var delegators: [ActorAddress: ActorAddress] = [:]

    init(at node: NodeConnection) { self.node = node }

    /// Describes the actors that can be read, and omits the others.
    static func read(_ addresses: [ActorAddress], at node: NodeConnection) async throws -> [ActorAddress: Run]
    {
        var runs: [ActorAddress: Run] = [:]
        try await ActorBatches.forEach(of: addresses) { (address) async throws -> Run? in
            do throws(OperatorFailure) {
                return Run(try node.decode(from: await node.perform(.describe, on: address)))
            } catch {
                guard case .refused(let cause) = error, !cause.isOutage else { throw error }
                return nil
            }
        } receive: { address, run in
            runs[address] = run
        }
        return runs
    }

    /// Adds runs, and reads their ancestors.
    mutating func add(_ added: [ActorAddress: Run]) async throws {
        runs.merge(added) { $1 }
        var generation: [ActorAddress: Run] = added
        while !generation.isEmpty {
            let unknown: Set<ActorAddress> = Set(generation.values.compactMap(\.parent)).filter {
                run(at: $0) == nil
            }
            generation = try await Self.read(unknown.sorted(), at: node)
            otherAncestors.merge(generation) { $1 }
        }
    }

    private func run(at address: ActorAddress) -> Run? { runs[address] ?? otherAncestors[address] }

    /// The actors whose deletion can cancel a selected run.
    var allAncestors: Set<ActorAddress> { Set(runs.keys.flatMap(ancestors)) }

    /// Groups the targets so that each run is in an earlier group than its parent.
    func childrenFirst(_ targets: [ActorSelection.Target]) -> [[ActorSelection.Target]] {
        let byDepth = Dictionary(grouping: targets) { ancestors(of: $0.address).count }
        return byDepth.sorted { $0.key > $1.key }.map(\.value)
    }

    private func ancestors(of address: ActorAddress) -> Set<ActorAddress> {
        var ancestors: Set<ActorAddress> = []
        var child: ActorAddress = address
        // Reused keys can link runs in a cycle.
        while let parent = run(at: child)?.parent ?? delegators[child], ancestors.insert(parent).inserted {
            child = parent
        }
        return ancestors
    }

    /// Warns of the parents that await a selected child.
    /// - Parameter paused: The runs that are paused until they are deleted, and therefore need no warning.
    func warnOfAwaitingParents(except paused: Set<ActorAddress> = []) {
        let children: Set<ActorAddress> = Set(runs.keys)
        let parents: Set<ActorAddress> = Set(runs.values.compactMap(\.parent)).subtracting(paused)
        let awaiting: [ActorAddress] = parents.sorted().filter {
            run(at: $0)?.mayAwait(anyOf: children) == true
        }
        guard !awaiting.isEmpty else { return }
        Console.printError(
            """
            warning: these parents await a selected child, and receive an error when it is deleted, so they \
            may roll back or continue with a fallback: \(awaiting.abridgedNames)
            """)
    }
}

extension ActorSelection.Target {
    /// Whether the run had ended when it was listed.
    var hasEnded: Bool { [RunStatus.completed, .failed, .cancelled].contains { $0.rawValue == status } }
}

extension [ActorAddress] {
    private static let namedCountMax: Int = 20

    /// The first addresses, and the number of further ones.
    var abridgedNames: String {
        let names: String = prefix(Self.namedCountMax).map(\.description).joined(separator: ", ")
        return count > Self.namedCountMax ? "\(names) and \(count - Self.namedCountMax) more" : names
    }
}
