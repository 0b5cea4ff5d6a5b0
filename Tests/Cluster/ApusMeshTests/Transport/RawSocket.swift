import ApusBase
import Synchronization

@testable import ApusClusterCore

#if canImport(Glibc)
import Glibc

private let streamType = Int32(SOCK_STREAM.rawValue)
#elseif canImport(Darwin)
import Darwin

private let streamType = SOCK_STREAM
#endif

/// A blocking TCP socket for simulating misbehaving peers.
final class RawSocket: Sendable {
    let descriptor: Int32

    init(_ descriptor: Int32) { self.descriptor = descriptor }

    /// Connects to a loopback port.
    convenience init(port: UInt16) throws {
        self.init(socket(AF_INET, streamType, 0))
        var address = Self.loopback(port)
        let code = withUnsafePointer(to: &address) {
            $0.withMemoryRebound(to: sockaddr.self, capacity: 1) {
                connect(descriptor, $0, socklen_t(MemoryLayout<sockaddr_in>.size))
            }
        }
        if code != 0 { throw POSIXFailure(errno: errno) }
    }

    struct POSIXFailure: Error { let errno: Int32 }

    deinit { close(descriptor) }

    static func loopback(_ port: UInt16) -> sockaddr_in {
        var address = sockaddr_in()
        address.sin_family = sa_family_t(AF_INET)
        address.sin_port = port.bigEndian
        address.sin_addr.s_addr = UInt32(0x7F00_0001).bigEndian
        return address
    }

    /// Writes all bytes. Returns false if the connection is broken.
    @discardableResult
    func write(_ bytes: [UInt8]) -> Bool {
        var done = 0
        while done < bytes.count {
            let count = bytes[done...].withUnsafeBytes {
                send(descriptor, $0.baseAddress, $0.count, Int32(MSG_NOSIGNAL))
            }
            guard count > 0 else { return false }
            done += count
        }
        return true
    }

    /// Blocks until bytes arrive. Returns an empty array at the end of the stream.
    func read() -> [UInt8] {
        [UInt8](unsafeUninitializedCapacity: 65_536) { buffer, count in
            count = max(0, recv(descriptor, buffer.baseAddress, buffer.count, 0))
        }
    }

    /// Shuts down both directions of the connection.
    func shutDown() { _ = shutdown(descriptor, Int32(SHUT_RDWR)) }

    /// Performs the mesh handshake without TLS.
    func performHandshake(as identity: NodeIdentity, lane: MeshLane = .data) throws {
        write(Frame(.hello, Hello(identity, lane: lane).payload).encoded(on: .control))
        var decoder = FrameDecoder()
        var kinds: [FrameKind] = []
        while !kinds.contains(.accept) {
            let bytes = read()
            if bytes.isEmpty { throw POSIXFailure(errno: 0) }
            try bytes.withUnsafeBytes { bytes in
                var input = bytes
                while let frame = try decoder.next(&input) { kinds.append(frame.kind) }
            }
        }
        write(Frame(.accept, [2, 0, 0, 0]).encoded(on: .control))
    }
}

/// A TCP proxy that can close connections or silently drop their traffic.
final class CuttingProxy: Sendable {
    private let listener: RawSocket
    private let target: UInt16
    let port: UInt16
    private let sockets = Mutex<[RawSocket]>([])
    private let isDroppingTraffic = Atomic<Bool>(false)

    init(to target: UInt16) throws {
        self.target = target
        listener = RawSocket(socket(AF_INET, streamType, 0))
        var address = RawSocket.loopback(0)
        var length = socklen_t(MemoryLayout<sockaddr_in>.size)
        let descriptor = listener.descriptor
        let code = withUnsafeMutablePointer(to: &address) {
            $0.withMemoryRebound(to: sockaddr.self, capacity: 1) { pointer in
                bind(descriptor, pointer, length) + listen(descriptor, 64)
                    + getsockname(descriptor, pointer, &length)
            }
        }
        if code != 0 { throw RawSocket.POSIXFailure(errno: errno) }
        port = UInt16(bigEndian: address.sin_port)
        runOnThread { [self] in
            while case let accepted = accept(listener.descriptor, nil, nil), accepted >= 0 {
                let near = RawSocket(accepted)
                guard let far = try? RawSocket(port: self.target) else { continue }
                sockets.withLock { $0 += [near, far] }
                runOnThread { self.pump(near, far) }
                runOnThread { self.pump(far, near) }
            }
        }
    }

    private func pump(_ from: RawSocket, _ to: RawSocket) {
        while case let bytes = from.read(), !bytes.isEmpty {
            if !isDroppingTraffic.load(ordering: .relaxed), !to.write(bytes) { break }
        }
        // While dropping traffic, do not forward the end of the stream either.
        if !isDroppingTraffic.load(ordering: .relaxed) { to.shutDown() }
    }

    /// Shuts down every connection.
    func resetConnections() {
        let cut = sockets.withLock { sockets in
            defer { sockets = [] }
            return sockets
        }
        for socket in cut { socket.shutDown() }
    }

    /// Sets whether traffic is dropped while the connections stay open.
    func setDropsTraffic(_ isDroppingTraffic: Bool) {
        self.isDroppingTraffic.store(isDroppingTraffic, ordering: .relaxed)
    }

    func stop() {
        listener.shutDown()
        resetConnections()
    }
}

/// Runs `body` on a new thread, to avoid blocking the cooperative thread pool.
func runOnThread(_ body: @escaping @Sendable () -> Void) {
    final class Work {
        let body: @Sendable () -> Void
        init(_ body: @escaping @Sendable () -> Void) { self.body = body }
    }
    #if canImport(Darwin)
    var thread: pthread_t?
    #else
    var thread = pthread_t()
    #endif
    pthread_create(
        &thread, nil,
        { raw in
            if let raw = raw as UnsafeMutableRawPointer? {
                Unmanaged<Work>.fromOpaque(raw).takeRetainedValue().body()
            }
            return nil
        }, Unmanaged.passRetained(Work(body)).toOpaque())
    if let thread = thread as pthread_t? { pthread_detach(thread) }
}

/// Runs `body` on a new thread and returns its result.
func runBlocking<Value: Sendable>(_ body: @escaping @Sendable () throws -> Value) async throws -> Value {
    try await withCheckedThrowingContinuation { continuation in
        runOnThread { continuation.resume(with: Result { try body() }) }
    }
}
