import Foundation
import Synchronization

/// Allocates loopback ports for servers whose address must be known in advance or survive a restart. The
/// ports are below the ephemeral range, so the system does not assign them to other sockets.
package enum FreePorts {
    private static let range = 10_000..<32_768
    private static let next = Atomic<Int>(.random(in: 0..<range.count))

    package static func take() throws -> Int {
        for _ in range {
            let port = range.lowerBound + next.add(1, ordering: .relaxed).newValue % range.count
            if isFree(port) { return port }
        }
        throw POSIXError(.EADDRINUSE)
    }

    private static func isFree(_ port: Int) -> Bool {
        #if canImport(Darwin)
        let descriptor = socket(AF_INET, SOCK_STREAM, 0)
        #else
        let descriptor = socket(AF_INET, Int32(SOCK_STREAM.rawValue), 0)
        #endif
        defer { close(descriptor) }
        var address = sockaddr_in()
        address.sin_family = sa_family_t(AF_INET)
        address.sin_addr.s_addr = UInt32(0x7F00_0001).bigEndian
        address.sin_port = UInt16(port).bigEndian
        return withUnsafePointer(to: &address) { pointer in
            pointer.withMemoryRebound(to: sockaddr.self, capacity: 1) {
                bind(descriptor, $0, socklen_t(MemoryLayout<sockaddr_in>.size)) == 0
            }
        }
    }
}
