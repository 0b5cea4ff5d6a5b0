import Foundation

/// Detects that open files were deleted or replaced. Writes to such a file still succeed, but are lost when
/// the process ends (D106).
package struct WatchedFiles: Sendable {
    private struct File: Sendable {
        let path: String
        let inode: ino_t
    }

    private let files: [File]

    /// Watches the files that exist now. They must stay open, so that no other file can get their inodes.
    package init(_ paths: [String]) {
        files = paths.compactMap { path in
            var status = stat()
            return stat(path, &status) == 0 ? File(path: path, inode: status.st_ino) : nil
        }
    }

    /// Returns the path of a file that is known to be deleted or replaced.
    package func firstLostPath() -> String? {
        let lost: File? = files.first { file in
            var status = stat()
            guard stat(file.path, &status) == 0 else { return errno == ENOENT }
            return status.st_ino != file.inode
        }
        return lost?.path
    }

    package static let lossDetail: String = "it was deleted or replaced while the node was running"
}
