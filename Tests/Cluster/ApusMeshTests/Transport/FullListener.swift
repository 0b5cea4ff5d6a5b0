import Foundation
import Testing

/// A loopback port with a full accept queue. On Linux, a further connection stays in the connecting state.
final class FullListener {
    let port: UInt16
    private let descriptors: [CInt]

    init() throws {
        #if canImport(Glibc)
        let stream = CInt(SOCK_STREAM.rawValue)
        #else
        let stream = SOCK_STREAM
        #endif
        let listener = socket(AF_INET, stream, 0)
        let client = socket(AF_INET, stream, 0)
        var address = sockaddr_in()
        address.sin_family = sa_family_t(AF_INET)
        address.sin_addr.s_addr = inet_addr("127.0.0.1")
        var length = socklen_t(MemoryLayout<sockaddr_in>.size)
        let isFull = withUnsafeMutablePointer(to: &address) { pointer in
            pointer.withMemoryRebound(to: sockaddr.self, capacity: 1) { name -> Bool in
                guard bind(listener, name, length) == 0, listen(listener, 0) == 0 else { return false }
                return getsockname(listener, name, &length) == 0 && connect(client, name, length) == 0
            }
        }
        port = UInt16(bigEndian: address.sin_port)
        descriptors = [listener, client]
        try #require(isFull)
    }

    deinit { for descriptor in descriptors { close(descriptor) } }
}
