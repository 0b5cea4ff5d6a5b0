import ApusMesh
import CApusLibUV

/// A control connection, which receives one command per line. The last line of each response starts with `ok`
/// or `error`. Used on the loop's thread only.
final class ControlConnection: TCPSocketOwner {
    static let lineBytesMax = 4_096
    /// The idle time after which the connection is closed.
    static let idleTimeout: Duration = .seconds(300)

    private let id: Int
    private let server: ProxyServer
    private var socket: TCPSocket?
    private var timer: LoopTimer?
    private var line: [UInt8] = []
    private let buffer: ReadBuffer

    init(_ id: Int, of server: ProxyServer, buffer: ReadBuffer) {
        self.id = id
        self.server = server
        self.buffer = buffer
        socket = TCPSocket(on: server.loop.thread, for: self)
        timer = LoopTimer(on: server.loop.thread) { [server, id] in
            server.assumeIsolated { $0.closeControl(id) }
        }
    }

    func accept(from stream: UnsafeMutablePointer<uv_stream_t>) -> Bool {
        guard let socket, socket.accept(from: stream) else { return false }
        socket.setSocketOptions()
        timer?.start(after: Self.idleTimeout)
        socket.setReading(true)
        return true
    }

    func close() { socket?.close() }

    // MARK: Socket callbacks

    func socketConnected() {}
    func socketWrote() {}
    func socketEnded() { close() }
    func socketFailed(_: String) { close() }
    func socketReadBuffer() -> UnsafeMutableRawBufferPointer { buffer.storage }

    func socketReceived(_ bytes: UnsafeRawBufferPointer) {
        timer?.start(after: Self.idleTimeout)
        for byte in bytes {
            if byte != UInt8(ascii: "\n") {
                guard line.count < Self.lineBytesMax else {
                    respond("error: a command has at most \(Self.lineBytesMax) bytes\n")
                    return close()
                }
                line.append(byte)
                continue
            }
            let command = String(decoding: line, as: UTF8.self)
            line = []
            respond(server.assumeIsolated { $0.respond(command) })
            if socket?.isClosing != false { return }
        }
    }

    private func respond(_ text: String) {
        // Disconnect a client that does not read its responses.
        guard let socket, socket.canWrite else { return close() }
        _ = Array(text.utf8).withUnsafeBytes { socket.write($0) }
    }

    func socketClosed() {
        socket = nil
        timer?.close()
        timer = nil
        server.assumeIsolated { [id] in $0.controlClosed(id) }
    }
}
