import Foundation

/// Reads a file on a disk that may be failing. Missing and unreadable bytes are returned as zeros, which no
/// checksum accepts.
final class RawFile {
    private static let blockBytes: Int = 4_096

    /// The size of the file, or 0 if it does not exist.
    let byteCount: Int
    private let descriptor: Int32
    private let path: String

    init(path: String) throws(StoreError) {
        let opened: Int32 = open(path, O_RDONLY | O_CLOEXEC)
        guard opened >= 0 || errno == ENOENT || errno == EIO else {
            throw .io(operation: "opening", path: path, reason: String(cString: strerror(errno)))
        }
        var status = stat()
        byteCount = opened >= 0 && fstat(opened, &status) == 0 ? Int(status.st_size) : 0
        descriptor = opened
        self.path = path
    }

    deinit { if descriptor >= 0 { close(descriptor) } }

    /// Reads one block at a time, so that a bad sector costs only its block.
    func read(_ range: Range<Int>) throws(StoreError) -> [UInt8] {
        var bytes: [UInt8] = Array(repeating: 0, count: range.count)
        var offset: Int = range.lowerBound
        let end: Int = min(range.upperBound, byteCount)
        while offset < end {
            let wanted: Int = min(Self.blockBytes - offset % Self.blockBytes, end - offset)
            let count: Int = bytes.withUnsafeMutableBytes { buffer in
                pread(
                    descriptor, buffer.baseAddress?.advanced(by: offset - range.lowerBound), wanted,
                    off_t(offset))
            }
            guard count >= 0 || errno == EIO else { throw StoreFile.errnoError("reading", path) }
            offset += count > 0 ? count : wanted
        }
        return bytes
    }

    /// Writes a copy without a sync. The copy is writable even if the original is not.
    func copy(to target: String) throws(StoreError) {
        let chunkBytes: Int = 1 << 20
        let copy: Int32 = try StoreFile.open(target, O_WRONLY | O_CREAT | O_TRUNC | O_CLOEXEC)
        defer { StoreFile.close(copy) }
        for start in stride(from: 0, to: byteCount, by: chunkBytes) {
            try StoreFile.writeAll(
                copy, read(start..<min(start + chunkBytes, byteCount)), at: start, path: target)
        }
    }
}

extension [UInt8] {
    /// Returns the big-endian number at `offset`, or nil if it is out of bounds.
    func bigEndian(at offset: Int, count: Int) -> Int? {
        guard offset >= 0, offset + count <= self.count else { return nil }
        return self[offset..<offset + count].reduce(0) { $0 << 8 | Int($1) }
    }
}
