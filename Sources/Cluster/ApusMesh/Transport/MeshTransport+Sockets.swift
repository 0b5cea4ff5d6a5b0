import ApusClusterCore
import CApusLibUV

/// Forwards libuv's callbacks to the actor synchronously, which is safe because they run on the actor's event
/// loop thread.
extension MeshTransport {
    nonisolated func linkReceived(_ id: LinkID, _ bytes: UnsafeRawBufferPointer) {
        // Safe: the pointer is used only during this synchronous call, on the same thread.
        nonisolated(unsafe) let bytes = bytes
        assumeIsolated { $0.handleRead(id, bytes) }
    }
}

extension MeshTransport: TCPListenerOwner {
    package nonisolated func connectionArrived(
        at _: TCPListener, on stream: UnsafeMutablePointer<uv_stream_t>
    ) {
        // Safe: the pointer is used only during this synchronous call, on the same thread.
        nonisolated(unsafe) let stream = stream
        assumeIsolated { $0.acceptConnection(on: stream) }
    }

    package nonisolated func listenerClosed() { assumeIsolated { $0.handleReleased() } }
}
