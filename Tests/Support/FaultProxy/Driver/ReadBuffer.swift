/// A read buffer shared by the sockets of one loop. Its contents are valid only during a callback.
final class ReadBuffer {
    static let capacity = 64 << 10
    let storage = UnsafeMutableRawBufferPointer.allocate(byteCount: capacity, alignment: 64)

    deinit { storage.deallocate() }
}
