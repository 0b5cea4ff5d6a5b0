import ApusBase
import Foundation

/// Calls an action over one HTTP connection. It uses a blocking socket, so that the client adds almost no
/// instructions to the count.
final class ActionClient {
    struct Failure: Error, CustomStringConvertible {
        let description: String
    }

    private static let successPrefix: [UInt8] = Array("HTTP/1.1 200 ".utf8)

    private let descriptor: Int32
    private let request: [UInt8]
    private var buffer: [UInt8] = Array(repeating: 0, count: 4_096)

    /// Connects to a port on loopback. The action receives the input 1.
    init(port: Int, token: String, action: String, of actor: ActorAddress) throws(Failure) {
        let lines: [String] = [
            "POST \(actor.requestPath)/actions/\(action) HTTP/1.1", "Host: 127.0.0.1:\(port)",
            "Authorization: Bearer \(token)", "Content-Length: 1", "", "1",
        ]
        request = Array(lines.joined(separator: "\r\n").utf8)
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

    /// Calls the action, and waits for its response. A node sends a small response with a single write.
    func call() throws(Failure) {
        guard send(descriptor, request, request.count, 0) == request.count else {
            throw Failure(description: "cannot send the request: errno \(errno)")
        }
        let count: Int = recv(descriptor, &buffer, buffer.count, 0)
        guard count >= 0 else { throw Failure(description: "cannot receive the response: errno \(errno)") }
        let response: ArraySlice<UInt8> = buffer[..<count]
        guard response.starts(with: Self.successPrefix) else {
            throw Failure(description: "the action failed: \(String(decoding: response, as: UTF8.self))")
        }
    }
}
