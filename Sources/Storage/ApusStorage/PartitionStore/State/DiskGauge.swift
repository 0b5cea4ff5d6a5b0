import Foundation
import Synchronization

/// The size of a disk and its free space, in bytes.
package struct DiskSpace: Sendable {
    package var freeBytes: Int
    package var totalBytes: Int

    package init(freeBytes: Int, totalBytes: Int) {
        self.freeBytes = freeBytes
        self.totalBytes = totalBytes
    }

    /// Measures the disk that contains a directory; nil if its file system reports no size.
    package init?(of directory: String) {
        var disk = statvfs()
        guard statvfs(directory, &disk) == 0, disk.f_blocks > 0 else { return nil }
        func bytes(_ blocks: some BinaryInteger) -> Int {
            let (product, overflow) = Int(clamping: blocks).multipliedReportingOverflow(
                by: Int(clamping: disk.f_frsize))
            return overflow ? .max : product
        }
        self.init(freeBytes: bytes(disk.f_bavail), totalBytes: bytes(disk.f_blocks))
    }
}

/// Tracks whether the free space of the data directory's disk is above the reserve.
final class DiskGauge: Sendable {
    private static let defaultReserveBytesMax = 1 << 30

    private let measureSpace: @Sendable () -> DiskSpace?
    private let configuredReserve: Int?
    private let free = Atomic<Int>(.max)
    private let reserve = Atomic<Int>(0)

    init(_ configuration: StoreConfiguration) {
        measureSpace = { [measure = configuration.diskSpace, path = configuration.directory] in measure(path)
        }
        configuredReserve = configuration.diskReserveBytes
        measure()
    }

    var freeBytes: Int { free.load(ordering: .relaxed) }
    var reserveBytes: Int { reserve.load(ordering: .relaxed) }

    /// Returns the free space above the reserve. The size of the unapplied records, `backlogBytes`, is
    /// deducted three times: for the journal, the state store and its write-ahead log.
    func bytesAboveReserve(backlogBytes: Int) -> Int { freeBytes - 3 * backlogBytes - reserveBytes }

    func isLow(backlogBytes: Int = 0) -> Bool {
        reserveBytes > 0 && bytesAboveReserve(backlogBytes: backlogBytes) < 0
    }

    func measure() {
        guard let space = measureSpace() else { return }
        free.store(space.freeBytes, ordering: .relaxed)
        reserve.store(
            configuredReserve ?? min(space.totalBytes / 10, Self.defaultReserveBytesMax), ordering: .relaxed)
    }
}
