import ApusClusterCore
import CApusLibUV

/// Forwards libuv's callbacks to the actor synchronously, which is safe because they run on the actor's event
/// loop thread.
extension MeshTransport {
    nonisolated func linkConnected(_ id: LinkID) { assumeIsolated { $0.handle(.connected(id)) } }

    nonisolated func linkSecured(_ id: LinkID, _ identity: CertificateIdentity?) {
        assumeIsolated { $0.handle(.secured(id, identity)) }
    }

    nonisolated func linkReceived(_ id: LinkID, _ bytes: UnsafeRawBufferPointer) {
        // Safe: the pointer is used only during this synchronous call, on the same thread.
        nonisolated(unsafe) let bytes = bytes
        assumeIsolated { $0.handleRead(id, bytes) }
    }

    nonisolated func linkWrote(_ id: LinkID, _ bytes: Int) { assumeIsolated { $0.handleWrite(id, bytes) } }

    nonisolated func linkEnded(_ id: LinkID, _ input: MeshInput) {
        assumeIsolated { $0.handleDisconnect(id, input) }
    }

    nonisolated func handleClosed() { assumeIsolated { $0.handleReleased() } }
}

extension MeshTransport: TCPListenerOwner {
    package nonisolated func connectionArrived(
        at _: TCPListener, on stream: UnsafeMutablePointer<uv_stream_t>
    ) {
        // Safe: the pointer is used only during this synchronous call, on the same thread.
        nonisolated(unsafe) let stream = stream
        assumeIsolated { $0.acceptConnection(on: stream) }
    }

    package nonisolated func listenerClosed() { handleClosed() }
}
