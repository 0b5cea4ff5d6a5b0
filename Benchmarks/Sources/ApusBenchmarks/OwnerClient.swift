import ApusBase
import ApusProtocol
import Foundation

/// A blocking HTTP client that keeps one connection to each node and sends each request to the actor's owner.
final class OwnerClient {
    /// A request whose owner and bytes are computed before the measurement.
    struct Request {
        fileprivate var owner: NodeID
        fileprivate var bytes: [UInt8]
    }

    private var sockets: [NodeID: BlockingSocket] = [:]
    private var owners: [PartitionID: NodeID] = [:]
    private var ring: HashRing?

    init(ports: [Int]) throws {
        for port in ports {
            let socket = try BlockingSocket(port: port)
            let body = try Self.exchange(Self.encode("GET", "/cluster/map", ""), on: socket)
            let map = try RoutingMap.decode(Payload(body))
            sockets[map.sourceNode] = socket
            ring = map.ring
            for entry in map.entries { owners[entry.partition] = entry.owner }
        }
    }

    /// - Parameter action: nil for a request that only creates the actor.
    func request(_ kind: String, _ key: String, action: String?, input: String = "") throws -> Request {
        let address = try BenchNode.address(kind, key)
        guard let ring, let owner = owners[ring.partition(of: address)] else {
            throw BenchError("the partition map has no owner for \(address)")
        }
        let path = "/v2/actors/\(kind)/\(key)" + (action.map { "/actions/\($0)" } ?? "")
        return Request(owner: owner, bytes: Self.encode(action == nil ? "PUT" : "POST", path, input))
    }

    /// Returns the body of the response, and throws unless its status is 200 or 201.
    @discardableResult
    func send(_ request: Request) throws -> [UInt8] {
        guard let socket = sockets[request.owner] else { throw BenchError("the owner is not connected") }
        return try Self.exchange(request.bytes, on: socket)
    }

    private static func encode(_ method: String, _ path: String, _ body: String) -> [UInt8] {
        let headers = "Host: 127.0.0.1\r\nContent-Length: \(body.utf8.count)\r\n"
        return Array("\(method) \(path) HTTP/1.1\r\n\(headers)\r\n\(body)".utf8)
    }

    private static func exchange(_ request: [UInt8], on socket: BlockingSocket) throws -> [UInt8] {
        try socket.write(request)
        let head = try socket.read(until: "\r\n\r\n")
        // Setting bit 5 turns a capital letter into a small one, and leaves "-" and ":" as they are.
        let name = "content-length:".utf8
        let line = head.split(separator: 10).first { $0.lazy.map { $0 | 0x20 }.starts(with: name) }
        let digits = line?.filter { 0x30...0x39 ~= $0 } ?? []
        let body = try socket.read(count: digits.reduce(0) { $0 * 10 + Int($1 - 0x30) })
        guard line != nil, head.starts(with: "HTTP/1.1 20".utf8) else {
            throw BenchError("unexpected response: \(String(decoding: head + body, as: UTF8.self))")
        }
        return body
    }
}
