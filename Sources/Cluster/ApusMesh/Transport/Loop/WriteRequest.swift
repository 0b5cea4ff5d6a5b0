import CApusLibUV

/// A pending socket write. It owns a copy of the bytes until libuv reports completion.
final class WriteRequest {
    private let request = UnsafeMutablePointer<uv_write_t>.allocate(capacity: 1)
    private let bytes: UnsafeMutableRawBufferPointer
    private var completion: ((CInt) -> Void)?

    init(_ bytes: UnsafeRawBufferPointer) {
        self.bytes = .allocate(byteCount: bytes.count, alignment: 1)
        self.bytes.copyMemory(from: bytes)
    }

    deinit {
        request.deallocate()
        bytes.deallocate()
    }

    func submit(on stream: UnsafeMutablePointer<uv_stream_t>?, _ whenDone: @escaping (CInt) -> Void) {
        self.completion = whenDone
        request.pointee.data = Unmanaged.passRetained(self).toOpaque()
        var buffer = uv_buf_init(bytes.baseAddress?.assumingMemoryBound(to: CChar.self), UInt32(bytes.count))
        let code = uv_write(request, stream, &buffer, 1) { request, status in
            guard let data = request?.pointee.data else { return }
            Unmanaged<WriteRequest>.fromOpaque(data).takeRetainedValue().complete(status)
        }
        guard code < 0 else { return }
        // The write did not start, so its callback will never run. Release the reference that was retained
        // for it.
        Unmanaged.passUnretained(self).release()
        complete(code)
    }

    private func complete(_ status: CInt) {
        let callback = completion
        completion = nil
        callback?(status)
    }
}
