import Foundation

/// A file that only occupies space, and is deleted to let a node start on a full disk (D114).
struct Ballast {
    let configuration: StoreConfiguration

    private var path: String { configuration.directory + "/ballast" }

    /// Deletes the file if the disk is nearly full, and creates it if there is ample space. A node can run
    /// without the file, so failures are ignored.
    func adjust() {
        let byteCount = 8 << 20
        guard configuration.keepsBallast, let disk = configuration.diskSpace(configuration.directory) else {
            return
        }
        if disk.freeBytes < byteCount {
            try? StoreFile.remove(path)
        } else if disk.freeBytes > 8 * byteCount {
            allocate(byteCount)
        }
    }

    private func allocate(_ byteCount: Int) {
        let descriptor = open(path, O_WRONLY | O_CREAT | O_CLOEXEC, FileMode.file)
        guard descriptor >= 0 else { return }
        defer { close(descriptor) }
        #if os(Linux)
        _ = posix_fallocate(descriptor, 0, off_t(byteCount))
        #else
        _ = write(descriptor, [UInt8](repeating: 0, count: byteCount), byteCount)
        #endif
    }
}
