import Foundation

/// A TCP connection to a port on loopback. A read or write fails after 30 seconds without progress.
final class BlockingSocket {
    private let descriptor = socket(AF_INET, Int32(SOCK_STREAM.rawValue), 0)
    /// Received bytes that no read has consumed.
    private var unread: [UInt8] = []

    static func raiseFileLimit(to needed: Int) throws {
        var limit = rlimit()
        getrlimit(__rlimit_resource_t(RLIMIT_NOFILE.rawValue), &limit)
        limit.rlim_cur = limit.rlim_max
        guard limit.rlim_max >= needed, setrlimit(__rlimit_resource_t(RLIMIT_NOFILE.rawValue), &limit) == 0
        else { throw BenchError("\(needed) open files are needed, but the limit is \(limit.rlim_max)") }
    }

    init(port: Int) throws {
        var address = sockaddr_in()
        address.sin_family = sa_family_t(AF_INET)
        address.sin_port = UInt16(port).bigEndian
        address.sin_addr.s_addr = inet_addr("127.0.0.1")
        var timeout = timeval(tv_sec: 30, tv_usec: 0)
        var isOn = Int32(1)
        for option in [SO_RCVTIMEO, SO_SNDTIMEO] {
            setsockopt(descriptor, SOL_SOCKET, option, &timeout, socklen_t(MemoryLayout<timeval>.size))
        }
        setsockopt(descriptor, Int32(IPPROTO_TCP), TCP_NODELAY, &isOn, 4)
        let status = withUnsafePointer(to: address) {
            $0.withMemoryRebound(to: sockaddr.self, capacity: 1) {
                connect(descriptor, $0, socklen_t(MemoryLayout<sockaddr_in>.size))
            }
        }
        guard status == 0 else { throw BenchError("cannot connect to the node: errno \(errno)") }
    }

    deinit { close(descriptor) }

    func write(_ bytes: [UInt8]) throws {
        guard send(descriptor, bytes, bytes.count, Int32(MSG_NOSIGNAL)) == bytes.count else {
            throw BenchError("cannot write to the node: errno \(errno)")
        }
    }

    /// Returns the received bytes up to and including the text.
    @discardableResult
    func read(until text: String) throws -> [UInt8] {
        let wanted = Array(text.utf8)
        var start = 0
        while true {
            while start + wanted.count <= unread.count {
                if unread[start] == wanted[0], unread[start...].starts(with: wanted) {
                    return try read(count: start + wanted.count)
                }
                start += 1
            }
            try receive(expecting: text)
        }
    }

    func read(count: Int) throws -> [UInt8] {
        while unread.count < count { try receive(expecting: "\(count) bytes") }
        defer { unread.removeFirst(count) }
        return Array(unread[..<count])
    }

    private func receive(expecting expected: String) throws {
        try withUnsafeTemporaryAllocation(of: UInt8.self, capacity: 16 << 10) { buffer in
            var count = 0
            repeat {
                count = recv(descriptor, buffer.baseAddress, buffer.count, 0)
            } while count < 0 && errno == EINTR
            guard count > 0 else {
                let tail = String(decoding: unread.suffix(300), as: UTF8.self)
                throw BenchError("expected \(expected) after \(tail)")
            }
            unread += buffer[..<count]
        }
    }
}
