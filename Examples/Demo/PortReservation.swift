import Foundation

/// Keeps a TCP port for a server whose address must be known before it starts, and after it is killed.
///
/// The socket is bound but never listens. The system therefore assigns the port to no other socket, but a
/// server that sets `SO_REUSEADDR` can listen on it at the loopback address.
final class PortReservation: Sendable {
    let port: Int
    private let descriptor: Int32

    /// Reserves `wantedPort`, or a free port if it is 0.
    init(_ wantedPort: Int) throws {
        #if canImport(Darwin)
        let descriptor = socket(AF_INET, SOCK_STREAM, 0)
        #else
        let descriptor = socket(AF_INET, Int32(SOCK_STREAM.rawValue), 0)
        #endif
        guard descriptor >= 0 else { throw Self.systemError() }
        do {
            port = try Self.attach(descriptor, to: wantedPort)
        } catch {
            close(descriptor)
            throw error
        }
        self.descriptor = descriptor
    }

    deinit { close(descriptor) }

    private static func attach(_ descriptor: Int32, to port: Int) throws -> Int {
        var isEnabled: Int32 = 1
        let size = socklen_t(MemoryLayout<Int32>.size)
        let status = setsockopt(descriptor, SOL_SOCKET, SO_REUSEADDR, &isEnabled, size)
        guard status == 0 else { throw systemError() }
        var address = sockaddr_in()
        address.sin_family = sa_family_t(AF_INET)
        address.sin_port = UInt16(port).bigEndian
        var length = socklen_t(MemoryLayout<sockaddr_in>.size)
        try withUnsafeMutablePointer(to: &address) { pointer in
            try pointer.withMemoryRebound(to: sockaddr.self, capacity: 1) { address in
                guard bind(descriptor, address, length) == 0 else { throw bindError(port) }
                guard getsockname(descriptor, address, &length) == 0 else { throw systemError() }
            }
        }
        return Int(UInt16(bigEndian: address.sin_port))
    }

    private static func bindError(_ port: Int) -> StageFailure {
        guard errno == EADDRINUSE, port != 0 else { return systemError() }
        return StageFailure(
            description: "port \(port) is in use; to use free ports, run `make run-cluster PORT=0`")
    }

    private static func systemError() -> StageFailure {
        StageFailure(description: "cannot reserve a port: \(String(cString: strerror(errno)))")
    }
}
