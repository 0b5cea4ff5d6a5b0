import CApusOpenSSL

/// Buffers ciphertext between OpenSSL and a socket, in one direction.
///
/// It replaces OpenSSL's memory BIO, which zeroes memory on every write and reset. Ciphertext is not secret,
/// so that cost is unnecessary.
final class CiphertextQueue {
    private var storage = UnsafeMutableRawBufferPointer(start: nil, count: 0)
    private var unreadRange = 0..<0

    deinit { storage.deallocate() }

    /// The unread bytes. The pointer is valid until the queue changes.
    var bytes: UnsafeRawBufferPointer { UnsafeRawBufferPointer(rebasing: storage[unreadRange]) }

    func append(_ more: UnsafeRawBufferPointer) {
        if more.count > storage.count - unreadRange.upperBound {
            let larger = UnsafeMutableRawBufferPointer.allocate(
                byteCount: (unreadRange.count + more.count) * 3 / 2, alignment: 16)
            larger.copyMemory(from: bytes)
            storage.deallocate()
            storage = larger
            unreadRange = 0..<unreadRange.count
        }
        UnsafeMutableRawBufferPointer(rebasing: storage[unreadRange.upperBound...]).copyMemory(from: more)
        unreadRange = unreadRange.lowerBound..<unreadRange.upperBound + more.count
    }

    /// Moves as many unread bytes as fit into `target`, and returns the number of bytes moved.
    func take(into target: UnsafeMutableRawBufferPointer) -> Int {
        let taken = UnsafeRawBufferPointer(rebasing: bytes.prefix(target.count))
        target.copyMemory(from: taken)
        unreadRange = taken.count == unreadRange.count ? 0..<0 : unreadRange.dropFirst(taken.count)
        return taken.count
    }

    func removeAll() { unreadRange = 0..<0 }

    // MARK: For OpenSSL

    /// Creates a `BIO` that reads and writes this queue and must not outlive it. Returns nil if allocation
    /// fails.
    func makeBIO() -> OpaquePointer? {
        guard let method = Self.method, let bio = BIO_new(method) else { return nil }
        BIO_set_data(bio, Unmanaged.passUnretained(self).toOpaque())
        BIO_set_init(bio, 1)
        return bio
    }

    private static func fromHandle(_ bio: OpaquePointer?) -> CiphertextQueue {
        Unmanaged<CiphertextQueue>.fromOpaque(BIO_get_data(bio)).takeUnretainedValue()
    }

    /// `nonisolated(unsafe)`: OpenSSL only reads the method table after initialization.
    private nonisolated(unsafe) static let method: OpaquePointer? = {
        guard let method = BIO_meth_new(BIO_TYPE_SOURCE_SINK, "ciphertext") else { return nil }
        BIO_meth_set_write(method) { bio, bytes, count in
            CiphertextQueue.fromHandle(bio).append(UnsafeRawBufferPointer(start: bytes, count: Int(count)))
            return count
        }
        BIO_meth_set_read(method) { bio, bytes, count in
            let retry = BIO_FLAGS_READ | BIO_FLAGS_SHOULD_RETRY
            let target = UnsafeMutableRawBufferPointer(start: bytes, count: Int(count))
            let taken = CiphertextQueue.fromHandle(bio).take(into: target)
            if taken > 0 {
                BIO_clear_flags(bio, retry)
            } else {
                BIO_set_flags(bio, retry)
            }
            return taken > 0 ? Int32(taken) : -1
        }
        // A source/sink BIO must return 0 for an unknown command (BIO_ctrl(3)).
        BIO_meth_set_ctrl(method) { _, command, _, _ in command == BIO_CTRL_FLUSH ? 1 : 0 }
        return method
    }()
}
