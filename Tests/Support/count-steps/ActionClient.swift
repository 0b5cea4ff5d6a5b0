import ApusBase

/// Calls an action over one HTTP connection.
struct ActionClient {
    private static let successPrefix: [UInt8] = Array("HTTP/1.1 200 ".utf8)

    private let socket: BlockingSocket
    private let request: [UInt8]

    /// Connects to a port on loopback. The action receives the input 1.
    init(port: Int, token: String, action: String, of actor: ActorAddress) throws(BlockingSocket.Failure) {
        let lines: [String] = [
            "POST \(actor.requestPath)/actions/\(action) HTTP/1.1", "Host: 127.0.0.1:\(port)",
            "Authorization: Bearer \(token)", "Content-Length: 1", "", "1",
        ]
        request = Array(lines.joined(separator: "\r\n").utf8)
        socket = try BlockingSocket(port: port)
    }

    /// Calls the action, and waits for its response. A node sends a small response with a single write.
    func call() throws(BlockingSocket.Failure) {
        try socket.write(request)
        let response: ArraySlice<UInt8> = try socket.receive()
        guard response.starts(with: Self.successPrefix) else {
            let text = String(decoding: response, as: UTF8.self)
            throw BlockingSocket.Failure(description: "the action failed: \(text)")
        }
    }
}
