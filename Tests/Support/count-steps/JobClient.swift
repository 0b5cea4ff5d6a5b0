import ApusBase
import ApusProtocol
import Foundation

/// A worker with one slot. As the Python worker does, it receives offers as server-sent events, and sends
/// the requests of its jobs over a WebSocket.
struct JobClient {
    typealias Failure = BlockingSocket.Failure

    private let offers: BlockingSocket
    private let webSocket: BlockingSocket
    private var lastID: Int = 0

    /// Connects to a port on loopback.
    init(port: Int, token: String, task: String) throws(Failure) {
        let host = "Host: 127.0.0.1:\(port)"
        let body = #"{"worker":"count","slots":1}"#
        let work: [String] = [
            "POST /v2/actors/\(ActorAddress.taskKind)/\(task)/work HTTP/1.1", host,
            "Authorization: Bearer \(token)", "Content-Length: \(body.utf8.count)", "", body,
        ]
        let upgrade: [String] = [
            "GET /connect HTTP/1.1", host, "Connection: Upgrade", "Upgrade: websocket",
            "Sec-WebSocket-Version: 13", "Sec-WebSocket-Key: AAAAAAAAAAAAAAAAAAAAAA==",
            "Sec-WebSocket-Protocol: apus.v1.json", "", "",
        ]
        offers = try Self.connect(to: port, sending: work, expectingStatus: 200)
        webSocket = try Self.connect(to: port, sending: upgrade, expectingStatus: 101)
        let session: String = UUID().uuidString.lowercased()
        let hello = #"{"type":"hello","version":1,"session":"\#(session)","token":"\#(token)"}"#
        try exchange(hello, expectingType: "welcome")
    }

    /// Waits for the next offer, which must be for a step of `run`, and completes its job with the output 1.
    mutating func performJob(of run: ActorAddress) throws(Failure) {
        try offers.read(until: #""lease":""#)
        let lease: String = try offers.read(until: "\"")
        try call("start", of: run, input: #"{"lease":"\#(lease)","declineSuspect":true}"#)
        try call("finish", of: run, input: #"{"lease":"\#(lease)","output":1}"#)
    }

    private static func connect(
        to port: Int, sending lines: [String], expectingStatus status: Int
    ) throws(Failure) -> BlockingSocket {
        let socket = try BlockingSocket(port: port)
        try socket.write(Array(lines.joined(separator: "\r\n").utf8))
        let head: String = try socket.read(until: "\r\n\r\n")
        guard head.hasPrefix("HTTP/1.1 \(status) ") else {
            throw Failure(description: "\(lines[0]) failed: \(head)")
        }
        return socket
    }

    private mutating func call(_ operation: String, of run: ActorAddress, input: String) throws(Failure) {
        lastID += 1
        let target = #""kind":"\#(run.kind.name)","key":["\#(run.key.parts[0])"]"#
        let action = #""action":"apus:job-\#(operation)","input":\#(input)"#
        try exchange(#"{"type":"call","id":\#(lastID),\#(target),\#(action)}"#, expectingType: "reply")
    }

    /// Sends a text frame whose mask is zero, and checks the type of the next frame.
    private func exchange(_ message: String, expectingType expected: String) throws(Failure) {
        let count: Int = message.utf8.count
        let length: [UInt8] =
            count < 126 ? [0x80 | UInt8(count)] : [0xFE, UInt8(count >> 8), UInt8(count & 0xFF)]
        let mask: [UInt8] = [0, 0, 0, 0]
        try webSocket.write([0x81] + length + mask + Array(message.utf8))
        try webSocket.read(until: #"{"type":""#)
        let type: String = try webSocket.read(until: "\"")
        guard type == expected else {
            throw Failure(description: "the response to \(message) has the type \(type), not \(expected)")
        }
    }
}
