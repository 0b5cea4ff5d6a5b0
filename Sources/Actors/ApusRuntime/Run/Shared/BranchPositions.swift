import ApusWorkflowCore
import Synchronization

/// The deterministic time and input digest of each branch. Workflow code reads them synchronously from any
/// thread.
struct BranchPositions: ~Copyable, Sendable {
    typealias Position = (time: UInt64, inputDigest: InputDigest)

    private let rootTime = Atomic<UInt64>(0)
    private let rootDigest = Atomic<UInt64>(0)
    private let branches = Mutex<[WorkflowCore.Node: Position]>([:])

    func position(of branch: WorkflowCore.Node) -> Position {
        if branch != .root, let position = branches.withLock({ $0[branch] }) { return position }
        return (rootTime.load(ordering: .relaxed), InputDigest(rawValue: rootDigest.load(ordering: .relaxed)))
    }

    func set(_ position: Position, of branch: WorkflowCore.Node) {
        guard branch == .root else {
            branches.withLock { $0[branch] = position }
            return
        }
        rootTime.store(position.time, ordering: .relaxed)
        rootDigest.store(position.inputDigest.rawValue, ordering: .relaxed)
    }

    func remove(_ closed: [WorkflowCore.Node]) {
        branches.withLock { positions in
            for branch in closed { positions[branch] = nil }
        }
    }

    func removeBranches() { branches.withLock { $0 = [:] } }
}
