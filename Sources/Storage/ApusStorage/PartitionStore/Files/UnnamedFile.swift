import CApusVFS
import Foundation

/// A temporary file without a name, which disappears however its process ends (A403).
package struct UnnamedFile {
    /// The open file, which the caller must close.
    package let descriptor: Int32
    /// Stands for the file while `descriptor` is open. Only the verifying VFS of this process can open it,
    /// and `unnamed.h` defines its form.
    package let path: String

    /// Creates an empty file on the disk of `directory`.
    package init(in directory: String) throws(StoreError) {
        var opened: Int32 = -1
        guard apus_scratch_open(directory, &opened) == 0 else {
            throw StoreFile.errnoError("creating a temporary file in", directory)
        }
        var status = stat()
        guard fstat(opened, &status) == 0 else {
            defer { StoreFile.close(opened) }
            throw StoreFile.errnoError("creating a temporary file in", directory)
        }
        descriptor = opened
        path = "\(directory)/.apus-unnamed-\(opened)-\(status.st_ino)"
    }
}
