import ApusClusterCore
import CApusLibUV

/// The delegate of a `TCPSocket`. It is called on the loop's thread.
package protocol TCPSocketOwner: AnyObject {
    /// The outgoing connection is established.
    func socketConnected()
    /// Bytes have arrived. They are valid only during the call.
    func socketReceived(_ bytes: UnsafeRawBufferPointer)
    /// The peer has closed its sending half.
    func socketEnded()
    /// The connection was lost or could not be established.
    func socketFailed(_ message: String)
    /// The bytes that `write` had to buffer have been sent.
    func socketWrote()
    /// libuv has released the socket after `close`. This is the last callback.
    func socketClosed()
    /// Returns the buffer for the next read. It must not be reused until `socketReceived` returns.
    func socketReadBuffer() -> UnsafeMutableRawBufferPointer
}

/// An incoming or outgoing TCP connection. Use it only on the loop's thread.
///
/// To keep this object alive for its callbacks, libuv holds one reference from `uv_tcp_init` until the
/// `uv_close` callback, and one for each pending request.
package final class TCPSocket {
    private let handle: UnsafeMutablePointer<uv_tcp_t>
    private let thread: LoopThread
    /// The delegate. It is set to nil after `close`, which breaks the reference cycle.
    private var owner: (any TCPSocketOwner)?
    private var pendingWrite: WriteRequest?
    private var isShuttingDown = false
    private var isReading = false
    /// The host name that is being dialled. Nil for a numeric address, and once connected.
    private var hostName: String?
    /// Why the address that is being dialled may be outdated.
    private var lookupProblem: String?
    package private(set) var isClosing = false

    package init(on thread: LoopThread, for owner: any TCPSocketOwner) {
        self.thread = thread
        self.owner = owner
        handle = .allocate(capacity: 1)
        uv_tcp_init(thread.loop, handle)
        handle.pointee.data = Unmanaged.passRetained(self).toOpaque()
    }

    deinit { handle.deallocate() }

    private var stream: UnsafeMutablePointer<uv_stream_t>? { apus_stream(handle) }

    private static func fromContext(_ data: UnsafeMutableRawPointer?) -> TCPSocket? {
        data.map { Unmanaged<TCPSocket>.fromOpaque($0).takeUnretainedValue() }
    }

    // MARK: Opening

    /// Connects, and then calls `socketConnected` or `socketFailed`. `source` is the local address, or nil to
    /// let the system choose.
    package func dial(_ address: MeshAddress, from source: SocketAddress? = nil) {
        if let source {
            let code = source.withPointer { uv_tcp_bind(handle, $0, 0) }
            guard code == 0 else { return fail("connecting from \(source.address) failed: \(UVError(code))") }
        }
        if let numeric = SocketAddress(numeric: address) { return dial(numeric) }
        thread.resolver?.resolve(address) { [self] resolution in
            guard !isClosing else { return }
            guard let chosen = thread.addressRotation.choose(resolution.addresses, of: address.host) else {
                return fail(resolution.problem ?? "\(address.host) has no address")
            }
            hostName = address.host
            lookupProblem = resolution.problem
            dial(chosen)
        }
    }

    private func dial(_ address: SocketAddress) {
        let request = UnsafeMutablePointer<uv_connect_t>.allocate(capacity: 1)
        request.pointee.data = Unmanaged.passRetained(self).toOpaque()
        let code = address.withPointer { pointer in
            uv_tcp_connect(request, handle, pointer) { request, status in
                guard let request, let data = request.pointee.data else { return }
                let socket = Unmanaged<TCPSocket>.fromOpaque(data).takeRetainedValue()
                request.deallocate()
                socket.handleConnectResult(status)
            }
        }
        guard code < 0 else { return }
        // The connection attempt did not start, so its callback will never run. Release the reference that
        // was retained for it.
        Unmanaged.passUnretained(self).release()
        request.deallocate()
        failToConnect(UVError(code))
    }

    /// Fails a dial. A refusal at an outdated address says nothing about the peer, so it must not match
    /// `LinkCloseReason.isConnectionRefused`.
    private func failToConnect(_ error: UVError) {
        let message = error.connectFailureMessage
        fail(lookupProblem.map { "\($0); at its last known address, \(message)" } ?? message)
    }

    private func handleConnectResult(_ status: CInt) {
        guard !isClosing else { return }
        guard status == 0 else {
            return failToConnect(UVError(status))
        }
        hostName = nil
        owner?.socketConnected()
    }

    /// Accepts the listener's next pending connection, and returns whether it succeeded.
    package func accept(from listener: UnsafeMutablePointer<uv_stream_t>) -> Bool {
        uv_accept(listener, stream) == 0
    }

    package var peerAddress: MeshAddress? {
        SocketAddress { uv_tcp_getpeername(handle, $0, $1) }?.address
    }

    /// Disables Nagle's algorithm, and enables keepalive and a timeout for unacknowledged data.
    package func setSocketOptions() {
        uv_tcp_nodelay(handle, 1)
        uv_tcp_keepalive(handle, 1, 10)
        _ = apus_tcp_user_timeout(handle, 15_000)
    }

    // MARK: Reading

    /// Starts or stops reading. While reading is stopped, TCP flow control slows the peer.
    package func setReading(_ isReading: Bool) {
        guard !isClosing, isReading != self.isReading else { return }
        self.isReading = isReading
        guard isReading else {
            uv_read_stop(stream)
            return
        }
        uv_read_start(
            stream,
            { handle, _, buffer in
                guard let buffer,
                    let space = TCPSocket.fromContext(handle?.pointee.data)?.owner?.socketReadBuffer()
                else {
                    return
                }
                buffer.pointee = uv_buf_init(
                    space.baseAddress?.assumingMemoryBound(to: CChar.self), UInt32(space.count))
            },
            { stream, count, buffer in
                guard let socket = TCPSocket.fromContext(stream?.pointee.data), let buffer, count != 0 else {
                    return
                }
                guard count > 0 else { return socket.handleReadEnd(CInt(count)) }
                socket.owner?.socketReceived(
                    UnsafeRawBufferPointer(start: buffer.pointee.base, count: count))
            })
    }

    private func handleReadEnd(_ code: CInt) {
        guard code == UV_EOF.rawValue else { return fail("the connection was lost: \(UVError(code))") }
        // libuv stops reading at EOF, so keep this flag consistent.
        isReading = false
        uv_read_stop(stream)
        owner?.socketEnded()
    }

    // MARK: Writing

    /// Whether the socket can accept a write now.
    package var canWrite: Bool { pendingWrite == nil && !isShuttingDown && !isClosing }

    /// Whether `finish` was called.
    package var isFinishing: Bool { isShuttingDown }

    /// Whether a buffered write is pending. `socketWrote` reports its completion.
    package var isWriting: Bool { pendingWrite != nil }

    /// Writes `bytes`, and returns true if the socket accepted all of them immediately. After a partial
    /// write, buffers the rest and later calls `socketWrote`. After an error, calls `socketFailed`.
    package func write(_ bytes: UnsafeRawBufferPointer) -> Bool {
        var buffer = uv_buf_init(
            UnsafeMutablePointer(mutating: bytes.baseAddress?.assumingMemoryBound(to: CChar.self)),
            UInt32(bytes.count))
        let taken = uv_try_write(stream, &buffer, 1)
        if taken == bytes.count { return true }
        guard taken >= 0 || taken == UV_EAGAIN.rawValue else {
            fail("the connection was lost: \(UVError(taken))")
            return false
        }
        let request = WriteRequest(UnsafeRawBufferPointer(rebasing: bytes[max(0, Int(taken))...]))
        pendingWrite = request
        request.submit(on: stream) { [self] status in handleWriteResult(status) }
        return false
    }

    private func handleWriteResult(_ status: CInt) {
        pendingWrite = nil
        guard !isClosing else { return }
        guard status == 0 else { return fail("the connection was lost: \(UVError(status))") }
        owner?.socketWrote()
        if isShuttingDown { shutDownWhenSent() }
    }

    /// Shuts down the write side once all data is sent. Reading continues until the peer closes.
    package func finish() {
        guard !isShuttingDown, !isClosing else { return }
        isShuttingDown = true
        shutDownWhenSent()
    }

    private func shutDownWhenSent() {
        guard pendingWrite == nil, !isClosing else { return }
        let request = UnsafeMutablePointer<uv_shutdown_t>.allocate(capacity: 1)
        let code = uv_shutdown(request, stream) { request, _ in request?.deallocate() }
        if code < 0 { request.deallocate() }
    }

    // MARK: Closing

    private func fail(_ message: String) {
        guard !isClosing else { return }
        owner?.socketFailed(message)
    }

    package func close() {
        guard !isClosing else { return }
        isClosing = true
        // If `hostName` is still set, the connection was never established. Make the next attempt use another
        // of the host's addresses.
        if let hostName { thread.addressRotation.recordFailure(hostName) }
        uv_close(apus_handle(handle)) { TCPSocket.releaseAfterClose($0?.pointee.data) }
    }

    /// Closes the connection with a TCP reset, discarding unsent data.
    package func reset() {
        guard !isClosing else { return }
        // libuv rejects a reset after a shutdown, so fall back to a normal close. The peer has already
        // received EOF in that case.
        guard uv_tcp_close_reset(handle, { TCPSocket.releaseAfterClose($0?.pointee.data) }) == 0 else {
            return close()
        }
        isClosing = true
    }

    private static func releaseAfterClose(_ data: UnsafeMutableRawPointer?) {
        guard let data else { return }
        let socket = Unmanaged<TCPSocket>.fromOpaque(data).takeRetainedValue()
        let owner = socket.owner
        socket.owner = nil
        owner?.socketClosed()
    }
}
