import ApusBase
import CApusVFS
import Foundation

/// An anonymous temporary file, which disappears when it is released or the process exits.
final class ScratchFile {
    private let descriptor: Int32
    private let directory: String

    init(in directory: String) throws(DatabaseError) {
        var opened: Int32 = -1
        let code = apus_scratch_open(directory, &opened)
        guard code == 0 else { throw Self.error(code, in: directory) }
        descriptor = opened
        self.directory = directory
    }

    deinit { apus_scratch_close(descriptor) }

    /// Fills `bytes` from the file. Ranges that were never written read as zeros.
    func read(into bytes: UnsafeMutableRawBufferPointer, at offset: Int) throws(DatabaseError) {
        var isShort: Int32 = 0
        try check(apus_scratch_read(descriptor, bytes.baseAddress, bytes.count, Int64(offset), &isShort))
    }

    func read(_ count: Int, at offset: Int) throws(DatabaseError) -> [UInt8] {
        var bytes = [UInt8](repeating: 0, count: count)
        var isShort = Int32(0)
        try check(apus_scratch_read(descriptor, &bytes, count, Int64(offset), &isShort))
        return bytes
    }

    func write(_ bytes: UnsafeRawBufferPointer, at offset: Int) throws(DatabaseError) {
        try check(apus_scratch_write(descriptor, bytes.baseAddress, bytes.count, Int64(offset)))
    }

    func write(_ bytes: [UInt8], at offset: Int) throws(DatabaseError) {
        try check(apus_scratch_write(descriptor, bytes, bytes.count, Int64(offset)))
    }

    /// Throws unless the disk has room for `count` more bytes. Skips the check below 16 MiB.
    func requireSpace(for count: Int) throws(DatabaseError) {
        if count >= 16 << 20 { try check(apus_scratch_check_space(descriptor, Int64(count))) }
    }

    private func check(_ code: Int32) throws(DatabaseError) {
        if code != 0 { throw Self.error(code, in: directory) }
    }

    /// Converts an `errno` value into a `DatabaseError`.
    static func error(_ code: Int32, in directory: String) -> DatabaseError {
        DatabaseError(
            .unavailable, "cannot use a temporary file in \(directory): \(String(cString: strerror(code)))")
    }
}
