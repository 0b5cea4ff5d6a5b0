import Foundation

/// A minimal client of the actor `hall/a`. Thousands of them take little processor time from the node.
final class BlockingWebSocket {
    private let descriptor = socket(AF_INET, Int32(SOCK_STREAM.rawValue), 0)
    /// Received bytes after the last match. Frames are not parsed.
    private var unread: [UInt8] = []
    private var lastID = 0

    static func raiseFileLimit(to needed: Int) throws {
        var limit = rlimit()
        getrlimit(__rlimit_resource_t(RLIMIT_NOFILE.rawValue), &limit)
        limit.rlim_cur = limit.rlim_max
        guard limit.rlim_max >= needed, setrlimit(__rlimit_resource_t(RLIMIT_NOFILE.rawValue), &limit) == 0
        else { throw BenchError("\(needed) open files are needed; lower BENCH_CONNECTIONS") }
    }

    /// Connects, upgrades the connection and sends `hello`.
    init(port: Int) throws {
        var address = sockaddr_in()
        (address.sin_family, address.sin_port) = (sa_family_t(AF_INET), UInt16(port).bigEndian)
        address.sin_addr.s_addr = inet_addr("127.0.0.1")
        var (timeout, isOn) = (timeval(tv_sec: 30, tv_usec: 0), Int32(1))
        setsockopt(descriptor, SOL_SOCKET, SO_RCVTIMEO, &timeout, socklen_t(MemoryLayout<timeval>.size))
        setsockopt(descriptor, Int32(IPPROTO_TCP), TCP_NODELAY, &isOn, 4)
        let status = withUnsafePointer(to: address) {
            $0.withMemoryRebound(to: sockaddr.self, capacity: 1) {
                connect(descriptor, $0, socklen_t(MemoryLayout<sockaddr_in>.size))
            }
        }
        guard status == 0 else { throw BenchError("cannot connect to the node: errno \(errno)") }
        let head = [
            "GET /connect HTTP/1.1", "Host: 127.0.0.1", "Connection: Upgrade", "Upgrade: websocket",
            "Sec-WebSocket-Version: 13", "Sec-WebSocket-Key: AAAAAAAAAAAAAAAAAAAAAA==",
            "Sec-WebSocket-Protocol: apus.v1.json", "", "",
        ]
        try write(Array(head.joined(separator: "\r\n").utf8))
        try read(until: "\r\n\r\n")
        try send(#"{"type":"hello","version":2,"session":"\#(UUID().uuidString.lowercased())"}"#)
    }

    deinit { close(descriptor) }

    /// - Parameter members: further members of the frame, each with a leading comma.
    func call(_ action: String, _ input: String, _ members: String = "") throws {
        lastID += 1
        let target = #""kind":"hall","key":["a"],"action":"\#(action)""#
        try send(#"{"type":"call","id":\#(lastID),\#(target),"input":\#(input)\#(members)}"#)
    }

    /// Discards the received bytes up to and including the text.
    func read(until text: String) throws {
        let wanted = Array(text.utf8)
        while true {
            for start in 0..<max(0, unread.count - wanted.count + 1)
            where unread[start] == wanted[0] && unread[start...].starts(with: wanted) {
                return unread.removeFirst(start + wanted.count)
            }
            let tail = unread.suffix(max(200, wanted.count))
            unread = try withUnsafeTemporaryAllocation(of: UInt8.self, capacity: 16 << 10) { buffer in
                let count = recv(descriptor, buffer.baseAddress, buffer.count, 0)
                guard count > 0 else {
                    throw BenchError("expected \(text) after \(String(decoding: tail, as: UTF8.self))")
                }
                return Array(tail) + buffer[..<count]
            }
        }
    }

    /// Sends a text frame whose mask is zero.
    private func send(_ text: String) throws {
        let count = text.utf8.count
        let length = count < 126 ? [0x80 | UInt8(count)] : [0xFE, UInt8(count >> 8), UInt8(count & 0xFF)]
        try write([0x81] + length + [0, 0, 0, 0] + Array(text.utf8))
    }

    private func write(_ bytes: [UInt8]) throws {
        guard Glibc.send(descriptor, bytes, bytes.count, Int32(MSG_NOSIGNAL)) == bytes.count else {
            throw BenchError("cannot write to the node: errno \(errno)")
        }
    }
}
