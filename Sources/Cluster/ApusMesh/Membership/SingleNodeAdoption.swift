import ApusBase
import ApusStorage
import Foundation

/// Turns a stopped single node's data directory into that of a new cluster's first member (D321).
///
/// The member's files are first built in the folder `adoption.incomplete`, while the single node's files stay
/// untouched. Replacing the `identity` file then commits the adoption: no release starts a single node on a
/// member's identity. The remaining steps exchange the other files, and the next start repeats them after a
/// crash. The caller must hold the directory's lock.
package struct SingleNodeAdoption: Sendable {
    /// Stages the single node's data and tokens in `target`, as a restore does. It throws if any are lost.
    package typealias Stager = @Sendable (_ lock: DirectoryLock, _ target: String) throws -> Void

    /// One change of the data directory. Each can be repeated.
    enum Step: Hashable {
        case commit
        /// Deletes a path below the data directory.
        case delete(String)
        /// Moves one of the member's folders into the data directory.
        case install(String)
    }

    private static let folderName: String = "adoption.incomplete"
    private static let memberFolders: [String] = ["lanes", "parts", "control", "cluster"]

    private let dataPath: String
    private var folder: String { dataPath + "/" + Self.folderName }

    package init(of directory: String) { dataPath = directory }

    /// Whether the directory has its new identity, but may still contain files of the single node.
    package var isUnfinished: Bool {
        guard let new = try? PartitionStore.storedIdentity(in: folder),
            let current = try? PartitionStore.storedIdentity(in: dataPath)
        else { return false }
        return current.store == new.store
    }

    /// Whether the directory belongs to a single node.
    var isPossible: Bool { (try? PartitionStore.storedIdentity(in: dataPath))?.role == .alone }

    /// Finishes an interrupted adoption if it was committed, and otherwise deletes its files.
    package func resolveInterruption() throws(MembershipError) {
        guard StoreFile.exists(folder) else { return }
        if isUnfinished {
            try mappingStoreError(StoreFile.syncDirectory(dataPath))
            for step in stepsAfterCommit() { try perform(step) }
        } else if isPossible {
            try perform(.delete(Self.folderName))
        }
    }

    /// Lets `build` write a member's data directory to the path that it receives, and returns the steps that
    /// put those files in place.
    func prepare(_ build: (_ target: String) throws -> Void) throws(MembershipError) -> [Step] {
        try requireOneVolume()
        do {
            try build(folder)
        } catch {
            // The next attempt or start deletes any files that remain.
            try? perform(.delete(Self.folderName))
            throw .adoptionFailed(directory: dataPath, reason: "\(error)")
        }
        return [.commit] + stepsAfterCommit()
    }

    private func stepsAfterCommit() -> [Step] {
        // While a folder has not been installed, the one in the data directory is the single node's.
        let pending: [String] = Self.memberFolders.filter { StoreFile.exists(folder + "/" + $0) }
        let exchanges: [Step] = pending.flatMap { [Step.delete($0), Step.install($0)] }
        let leftovers: [String] = ["identity.copy", "access", Self.folderName + "/restore", Self.folderName]
        return exchanges + leftovers.map { .delete($0) }
    }

    func perform(_ step: Step) throws(MembershipError) {
        switch step {
        case .commit:
            guard let identity = try mappingStoreError(StoreFile.read(folder + "/identity")) else {
                throw .adoptionFailed(directory: dataPath, reason: "\(folder)/identity is missing")
            }
            try mappingStoreError(StoreFile.replace(dataPath + "/identity", with: identity))
        case .delete(let name):
            try MemberFiles(dataPath).removeIfPresent(dataPath + "/" + name)
            try mappingStoreError(StoreFile.syncDirectory(dataPath))
        case .install(let name):
            try mappingStoreError(StoreFile.rename(folder + "/" + name, to: dataPath + "/" + name))
            for path in [dataPath, folder] { try mappingStoreError(StoreFile.syncDirectory(path)) }
        }
    }

    /// Rejects links and mount points, which the steps after the commit could not replace.
    private func requireOneVolume() throws(MembershipError) {
        var root = stat()
        guard stat(dataPath, &root) == 0 else { throw .store(StoreFile.errnoError("examining", dataPath)) }
        for name in Self.memberFolders + ["lanes/0"] {
            var status = stat()
            guard lstat(dataPath + "/" + name, &status) == 0 else { continue }
            guard status.st_mode & S_IFMT == S_IFDIR, status.st_dev == root.st_dev else {
                throw .adoptionFailed(
                    directory: dataPath,
                    reason: """
                        its folder \(name) is a link or a mount point; stop the node, copy its data to a new \
                        directory with `apus salvage --resume`, and bootstrap the cluster there
                        """)
            }
        }
    }
}
