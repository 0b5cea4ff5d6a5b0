import ApusClusterCore
import CApusLibUV
import Foundation

/// The result of resolving a host name.
enum HostLookup: Sendable {
    /// The addresses in order of preference. There is at least one.
    case found([SocketAddress])
    case failed(reason: String)

    /// Calls getaddrinfo(3), which can block for many seconds.
    static func perform(_ address: MeshAddress) -> HostLookup {
        var hints = addrinfo()
        hints.ai_family = AF_UNSPEC
        #if os(Linux)
        hints.ai_socktype = CInt(SOCK_STREAM.rawValue)
        #else
        hints.ai_socktype = SOCK_STREAM
        #endif
        var list: UnsafeMutablePointer<addrinfo>?
        let code = getaddrinfo(address.host, String(address.port), &hints, &list)
        guard code == 0, let list else { return .failed(reason: String(cString: gai_strerror(code))) }
        defer { freeaddrinfo(list) }
        let addresses: [SocketAddress] = sequence(first: list, next: \.pointee.ai_next).compactMap { entry in
            entry.pointee.ai_addr.map { SocketAddress(copying: $0, bytes: Int(entry.pointee.ai_addrlen)) }
        }
        return addresses.isEmpty ? .failed(reason: "the name has no address") : .found(addresses)
    }
}
