import ApusClusterCore
import CApusLibUV
import Synchronization

/// One TCP connection of a `MeshTransport`, with optional TLS. It is used only on the event loop's thread.
final class MeshConnection {
    enum State {
        case connecting, securing, open
        case closing
    }

    /// The link ID, which is set once `MeshCore` has accepted the connection.
    var id = LinkID(rawValue: 0)
    /// The owning transport. It is set to nil when the socket has closed, which breaks the reference cycle.
    private var transport: MeshTransport?
    private var socket: TCPSocket?
    private let buffers: SharedBuffers
    private(set) var state = State.connecting
    private let session: TLSSession?
    /// The number of plaintext bytes in the pending socket write.
    private var unsentPlainBytes = 0
    /// Whether the connection is in the transport's flush list.
    var isFlushScheduled = false

    /// Creates a connection with an unconnected socket. Pass nil for `context` to disable TLS.
    init(
        of transport: MeshTransport, context: TLSContext?, isDialler: Bool, buffers: SharedBuffers
    ) throws(CertificateError) {
        self.transport = transport
        self.buffers = buffers
        if let context {
            guard let made = TLSSession(context.handle, isDialler: isDialler) else {
                throw .takeOpenSSLError("starting TLS")
            }
            session = made
        } else {
            session = nil
        }
        socket = TCPSocket(on: transport.loop.thread, for: self)
    }

    private func report(_ input: MeshInput) { transport?.assumeIsolated { $0.handle(input) } }

    // MARK: Opening

    func dial(_ address: MeshAddress, from source: SocketAddress?) {
        socket?.dial(address, from: source)
    }

    /// Accepts the listener's next pending connection, and returns whether it succeeded.
    func accept(from listener: UnsafeMutablePointer<uv_stream_t>) -> Bool {
        socket?.accept(from: listener) ?? false
    }

    var peerAddress: String { socket?.peerAddress.map { "\($0)" } ?? "an unknown address" }

    /// Starts the TLS handshake once TCP is connected. Without TLS, the connection opens immediately.
    func startHandshake() {
        socket?.setSocketOptions()
        state = .securing
        setReading(true)
        guard session != nil else {
            state = .open
            report(.secured(id, nil))
            return
        }
        continueHandshake()
    }

    private func continueHandshake() {
        guard let session else { return }
        let progress = session.handshake()
        sendOutput(of: session, plainBytes: 0)
        switch progress {
        case .waiting: break
        case .failed: fail(TLSFailure.message(session.handle), isTLSError: true)
        case .done:
            guard state == .securing else { return }
            guard let identity = Certificate.identity(ofPeerIn: session) else {
                return fail(
                    """
                    the peer's certificate has no cluster and node identity; it needs a certificate from \
                    this cluster
                    """,
                    isTLSError: true)
            }
            state = .open
            report(.secured(id, identity))
        }
    }

    /// Starts or stops reading. While reading is stopped, TCP flow control slows the peer.
    func setReading(_ isReading: Bool) { socket?.setReading(isReading) }

    // MARK: Writing

    /// Whether the socket can accept a write now.
    var canWrite: Bool { state == .open && socket?.canWrite == true }

    /// Writes `bytes`, and returns true if the socket accepted all of them immediately. After a partial
    /// write, buffers the rest and later notifies the transport. An error closes the connection.
    func write(_ bytes: UnsafeRawBufferPointer) -> Bool {
        guard let session else { return send(bytes, plainBytes: bytes.count) }
        guard session.write(bytes) else {
            fail("TLS encryption failed")
            return false
        }
        return sendOutput(of: session, plainBytes: bytes.count)
    }

    @discardableResult
    private func sendOutput(of session: TLSSession, plainBytes: Int) -> Bool {
        let output = session.output
        // While a socket write is pending, leave the ciphertext in the TLS session. Close the connection if
        // too much accumulates there.
        guard !output.isEmpty, socket?.isWriting == false, state != .closing else {
            if output.count > SharedBuffers.unsentBytesMax { fail("the peer is not reading TLS responses") }
            return output.isEmpty
        }
        defer { session.clearOutput() }
        return send(output, plainBytes: plainBytes)
    }

    private func send(_ bytes: UnsafeRawBufferPointer, plainBytes: Int) -> Bool {
        transport?.writtenByteCount.add(UInt64(bytes.count), ordering: .relaxed)
        guard let socket, !socket.write(bytes) else { return true }
        unsentPlainBytes = plainBytes
        return false
    }

    /// Shuts down the write side once all data is sent. Reading continues until the peer closes.
    func finish() {
        guard canFinish else { return }
        if let session {
            session.shutdown()
            sendOutput(of: session, plainBytes: 0)
        }
        socket?.finish()
    }

    private var canFinish: Bool { state == .open && socket?.isFinishing == false }

    // MARK: Closing

    /// Closes the connection and notifies the transport. `message` is the error message, or nil if the peer
    /// closed it.
    private func fail(_ message: String?, isTLSError: Bool = false) {
        guard state != .closing, let transport else { return }
        close()
        var input: MeshInput = .ended(id, failure: message)
        if isTLSError, let message { input = .tlsFailed(id, message) }
        transport.assumeIsolated { [id, input] in $0.handleDisconnect(id, input) }
    }

    func close() {
        guard state != .closing else { return }
        state = .closing
        socket?.close()
    }
}

extension MeshConnection: TCPSocketOwner {
    func socketConnected() {
        guard state == .connecting else { return }
        report(.connected(id))
        if state == .connecting { startHandshake() }
    }

    func socketReadBuffer() -> UnsafeMutableRawBufferPointer { buffers.incoming }

    func socketEnded() { fail(nil) }

    func socketFailed(_ message: String) { fail(message) }

    func socketReceived(_ bytes: UnsafeRawBufferPointer) {
        guard let session else {
            transport?.linkReceived(id, bytes)
            return
        }
        session.receive(bytes)
        if state == .securing { continueHandshake() }
        while state == .open {
            switch session.read(into: buffers.decrypted) {
            case .bytes(let count):
                transport?.linkReceived(id, UnsafeRawBufferPointer(rebasing: buffers.decrypted[..<count]))
            case .nothing:
                // Reading may produce output, such as the response to a TLS key update.
                sendOutput(of: session, plainBytes: 0)
                return
            case .closed: return fail(nil)
            case .failed:
                let message = TLSFailure.message(session.handle)
                sendOutput(of: session, plainBytes: 0)
                return fail(message, isTLSError: true)
            }
        }
    }

    func socketWrote() {
        let plainBytes = unsentPlainBytes
        unsentPlainBytes = 0
        if let session { sendOutput(of: session, plainBytes: 0) }
        // Notify the transport even if only TLS protocol data was written, because queued frames may be
        // waiting for the socket to become writable.
        transport?.assumeIsolated { [id] in $0.handleWrite(id, plainBytes) }
    }

    func socketClosed() {
        let transport = transport
        self.transport = nil
        socket = nil
        transport?.assumeIsolated { $0.handleReleased() }
    }
}

/// Scratch buffers that all connections of a transport share. Their contents are valid only within one
/// callback.
final class SharedBuffers {
    /// The maximum number of bytes that a connection buffers while its socket is blocked.
    static let unsentBytesMax = 256 << 10
    /// The number of bytes encrypted per batch, which is four TLS records. Larger batches are not faster, and
    /// each TLS session keeps a buffer of this size.
    static let encryptionBatchBytes = 64 << 10

    let incoming = UnsafeMutableRawBufferPointer.allocate(byteCount: 256 << 10, alignment: 64)
    let decrypted = UnsafeMutableRawBufferPointer.allocate(byteCount: 32 << 10, alignment: 64)
    let outgoing = UnsafeMutableRawBufferPointer.allocate(byteCount: unsentBytesMax, alignment: 64)

    deinit {
        incoming.deallocate()
        decrypted.deallocate()
        outgoing.deallocate()
    }
}
