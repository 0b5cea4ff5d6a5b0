import ApusBase
import Testing

@testable import ApusClusterCore
@testable import ApusMesh

/// A blocking TLS client that can claim any identity. `@unchecked Sendable`: only one thread uses it at a
/// time.
final class TLSClient: @unchecked Sendable {
    private let socket: RawSocket
    private let context: TLSContext
    private let session: TLSSession

    init(_ credentials: NodeCredentials, port: UInt16) throws {
        socket = try RawSocket(port: port)
        context = try TLSContext(credentials)
        session = try #require(TLSSession(context.handle, isDialler: true))
    }

    /// Completes the TLS handshake and sends a hello frame.
    func performHandshake(as identity: NodeIdentity) throws {
        while case .waiting = session.handshake() {
            flush()
            socket.read().withUnsafeBytes { session.receive($0) }
        }
        let hello = Frame(.hello, Hello(identity, lane: .data).payload).encoded(on: .control)
        hello.withUnsafeBytes { _ = session.write($0) }
        flush()
    }

    private func flush() {
        socket.write(Array(session.output))
        session.clearOutput()
    }
}
