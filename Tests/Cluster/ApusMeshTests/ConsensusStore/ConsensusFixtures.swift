import ApusBase
import ApusClusterCore
import Foundation

@testable import ApusMesh

/// A temporary directory that is deleted when the test ends.
final class TempDirectory: Sendable {
    let path: String

    init() {
        path = NSTemporaryDirectory() + "apus-mesh-" + UUID().uuidString
        try! FileManager.default.createDirectory(atPath: path, withIntermediateDirectories: true)
    }

    deinit { try? FileManager.default.removeItem(atPath: path) }

    func subpath(_ name: String) -> String { path + "/" + name }

    /// Copies a subdirectory to capture the state that a crash would leave now.
    @discardableResult
    func copy(_ from: String, to: String) -> String {
        try? FileManager.default.removeItem(atPath: subpath(to))
        try! FileManager.default.copyItem(atPath: subpath(from), toPath: subpath(to))
        return subpath(to)
    }

    func bytes(_ file: String) -> [UInt8] { [UInt8](FileManager.default.contents(atPath: subpath(file))!) }
    func fileExists(_ file: String) -> Bool { FileManager.default.fileExists(atPath: subpath(file)) }
    func write(_ bytes: [UInt8], to file: String) {
        try! Data(bytes).write(to: URL(fileURLWithPath: subpath(file)))
    }
    func remove(_ file: String) { try! FileManager.default.removeItem(atPath: subpath(file)) }
}

extension ReplicaID {
    init(_ node: UInt64) {
        self.init(node: NodeID(rawValue: node), store: StoreID(high: node, low: 7))
    }
}

extension ConsensusStore.Limits {
    init(logBytesMax: Int = 4 << 20, pagesMax: Int? = nil) {
        self.init()
        self.logBytesMax = logBytesMax
        self.pagesMax = pagesMax
    }
}

extension ConsensusStore {
    func apply(_ write: Raft.Write) throws(ConsensusStoreError) { try apply([write]) }
}

let replica1 = ReplicaID(1)
let initialState = Raft.PersistentState(founding: Raft.Configuration(voters: [replica1])!, state: [1, 2, 3])

/// Opens the store in `directory` and returns its state.
func contents(
    _ directory: String, _ replica: ReplicaID = replica1
) throws(ConsensusStoreError) -> Raft.PersistentState {
    try ConsensusStore.open(directory: directory, replica: replica).state
}
