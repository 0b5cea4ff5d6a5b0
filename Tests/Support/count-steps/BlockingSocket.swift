import Foundation

/// A TCP connection on loopback. It blocks, so that a client adds almost no instructions to the count.
final class BlockingSocket {
    struct Failure: Error, CustomStringConvertible {
        let description: String
    }

    private let descriptor: Int32
    private var buffer: [UInt8] = Array(repeating: 0, count: 4_096)
    /// The bytes that `read(until:)` has received, but not yet consumed.
    private var unread: Data = Data()

    init(port: Int) throws(Failure) {
        #if canImport(Darwin)
        descriptor = socket(AF_INET, SOCK_STREAM, 0)
        #else
        descriptor = socket(AF_INET, Int32(SOCK_STREAM.rawValue), 0)
        #endif
        var address = sockaddr_in()
        address.sin_family = sa_family_t(AF_INET)
        address.sin_addr.s_addr = inet_addr("127.0.0.1")
        address.sin_port = UInt16(port).bigEndian
        let status: Int32 = withUnsafePointer(to: address) { [descriptor] pointer in
            pointer.withMemoryRebound(to: sockaddr.self, capacity: 1) {
                connect(descriptor, $0, socklen_t(MemoryLayout<sockaddr_in>.size))
            }
        }
        guard status == 0 else { throw Failure(description: "cannot connect to the node: errno \(errno)") }
    }

    deinit { close(descriptor) }

    func write(_ bytes: [UInt8]) throws(Failure) {
        let count: Int = send(descriptor, bytes, bytes.count, 0)
        guard count == bytes.count else { throw Failure(description: "cannot send: errno \(errno)") }
    }

    /// Waits for the next bytes.
    func receive() throws(Failure) -> ArraySlice<UInt8> {
        let count: Int = recv(descriptor, &buffer, buffer.count, 0)
        guard count >= 0 else { throw Failure(description: "cannot receive: errno \(errno)") }
        guard count > 0 else { throw Failure(description: "the node has closed the connection") }
        return buffer[..<count]
    }

    /// Consumes the bytes up to and including a delimiter, and returns the text before it.
    @discardableResult
    func read(until delimiter: String) throws(Failure) -> String {
        let delimiterBytes = Data(delimiter.utf8)
        while true {
            if let range = unread.range(of: delimiterBytes) {
                let text = String(decoding: unread[..<range.lowerBound], as: UTF8.self)
                unread = Data(unread[range.upperBound...])
                return text
            }
            unread.append(contentsOf: try receive())
        }
    }
}
