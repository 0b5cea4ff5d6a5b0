import ApusClusterCore
import CApusLibUV
import Foundation

/// Resolves a host name on libuv's thread pool.
final class HostLookup {
    private let request = UnsafeMutablePointer<uv_getaddrinfo_t>.allocate(capacity: 1)
    private let completion: (Result<[SocketAddress], UVError>) -> Void

    private init(_ whenDone: @escaping (Result<[SocketAddress], UVError>) -> Void) {
        self.completion = whenDone
    }

    deinit { request.deallocate() }

    static func start(
        _ address: MeshAddress, on thread: LoopThread,
        _ whenDone: @escaping (Result<[SocketAddress], UVError>) -> Void
    ) {
        let lookUp = HostLookup(whenDone)
        lookUp.request.pointee.data = Unmanaged.passRetained(lookUp).toOpaque()
        var hints = addrinfo()
        hints.ai_family = AF_UNSPEC
        #if os(Linux)
        hints.ai_socktype = CInt(SOCK_STREAM.rawValue)
        #else
        hints.ai_socktype = SOCK_STREAM
        #endif
        let code = uv_getaddrinfo(
            thread.loop, lookUp.request,
            { request, status, found in
                defer { uv_freeaddrinfo(found) }
                guard let data = request?.pointee.data else { return }
                let lookUp = Unmanaged<HostLookup>.fromOpaque(data).takeRetainedValue()
                var addresses: [SocketAddress] = []
                var next = found
                while status == 0, let info = next?.pointee {
                    if let raw = info.ai_addr {
                        addresses.append(SocketAddress(copying: raw, bytes: Int(info.ai_addrlen)))
                    }
                    next = info.ai_next
                }
                lookUp.completion(addresses.isEmpty ? .failure(UVError(status)) : .success(addresses))
            }, address.host, String(address.port), &hints)
        guard code < 0 else { return }
        // The lookup did not start, so its callback will never run. Release the reference that was retained
        // for it.
        Unmanaged.passUnretained(lookUp).release()
        whenDone(.failure(UVError(code)))
    }
}
