import CApusOpenSSL

/// The TLS state of one connection. It performs no I/O: the caller moves ciphertext to and from the socket.
/// It is not thread-safe.
package final class TLSSession {
    package enum Progress {
        case waiting
        case done
        /// The handshake failed. The cause is in the thread's OpenSSL error queue and the verification result
        /// of `handle`.
        case failed
    }

    /// The OpenSSL `SSL` object, for inspecting the peer and errors.
    package let handle: OpaquePointer
    private let incoming = CiphertextQueue()
    private let outgoing = CiphertextQueue()
    package private(set) var isEstablished = false

    /// Creates a session from an `SSL_CTX`. Returns nil if allocation fails.
    package init?(_ context: OpaquePointer, isDialler: Bool) {
        guard let made = SSL_new(context) else { return nil }
        let (reader, writer) = (incoming.makeBIO(), outgoing.makeBIO())
        // The `SSL` object takes ownership of both BIOs.
        SSL_set_bio(made, reader, writer)
        guard reader != nil, writer != nil else {
            SSL_free(made)
            return nil
        }
        handle = made
        if isDialler { SSL_set_connect_state(handle) } else { SSL_set_accept_state(handle) }
    }

    deinit { SSL_free(handle) }

    /// Buffers ciphertext received from the peer.
    package func receive(_ bytes: UnsafeRawBufferPointer) { incoming.append(bytes) }

    /// Advances the handshake as far as the buffered input allows.
    package func handshake() -> Progress {
        clearErrors()
        let code = SSL_do_handshake(handle)
        guard code != 1 else {
            isEstablished = true
            return .done
        }
        return wouldBlock(code) ? .waiting : .failed
    }

    package enum ReadResult {
        case bytes(Int)
        case nothing
        case closed
        /// Decryption failed. The cause is in the thread's OpenSSL error queue.
        case failed
    }

    /// Decrypts at most one record of the buffered input.
    package func read(into buffer: UnsafeMutableRawBufferPointer) -> ReadResult {
        // Return early, because OpenSSL allocates a record buffer even when there is no input.
        if incoming.bytes.isEmpty, SSL_has_pending(handle) == 0 { return .nothing }
        clearErrors()
        let count = SSL_read(handle, buffer.baseAddress, Int32(buffer.count))
        if count > 0 { return .bytes(Int(count)) }
        if SSL_get_error(handle, count) == SSL_ERROR_ZERO_RETURN { return .closed }
        return wouldBlock(count) ? .nothing : .failed
    }

    /// Encrypts all of the bytes into TLS records of up to 16 KiB, and returns whether it succeeded.
    package func write(_ bytes: UnsafeRawBufferPointer) -> Bool {
        clearErrors()
        return SSL_write(handle, bytes.baseAddress, Int32(bytes.count)) == Int32(bytes.count)
    }

    /// Queues a `close_notify` alert for the peer.
    package func shutdown() {
        clearErrors()
        if isEstablished { _ = SSL_shutdown(handle) }
    }

    /// The ciphertext to send to the peer. It is retained until `clearOutput()`.
    package var output: UnsafeRawBufferPointer { outgoing.bytes }

    package func clearOutput() { outgoing.removeAll() }

    /// Clears this thread's OpenSSL error queue, so that `SSL_get_error` does not report errors of other
    /// connections. Peeking first is cheaper than always clearing.
    private func clearErrors() { if ERR_peek_error() != 0 { ERR_clear_error() } }

    private func wouldBlock(_ code: Int32) -> Bool {
        let error = SSL_get_error(handle, code)
        return error == SSL_ERROR_WANT_READ || error == SSL_ERROR_WANT_WRITE
    }
}
