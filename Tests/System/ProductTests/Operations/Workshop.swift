import Apus
import ApusProtocol
import NIOCore
import NIOPosix

/// A test actor that accepts the example input of every operation. Its run completes if the actor is created
/// with the input 0.
struct Workpiece: DurableActor {
    typealias Input = Int
    static let log: DurableStream<Int> = DurableStream("log")
    let options: ActorOptions = ActorOptions(uploadBytesMax: 100)

    struct State: DurableState { var count: Int = 0 }
    struct SearchAttributes: Declarations { let count = SearchAttribute { $0.count } }
    struct Queues: Declarations {
        let orders = Queue<Int>(deadLetter: "failed")
        let failed = Queue<Int>()
        let approval = Queue<Bool>()
    }
    struct Actions: Declarations {
        let add = Action<Int, Int> { turn, amount in
            turn.audit("add \(amount)")
            guard amount > 0 else { throw ActorError("negative", "the amount must be positive") }
            turn.state.count += amount
            return turn.state.count
        }
    }

    func onCreate(_ turn: inout Turn<Self>, input: Int?) {
        turn.append(7, to: Self.log)
        turn.finish(Self.log)
        turn.send(5, to: \.orders)
        turn.schedule(every: .days(1), named: "daily") { $0.add(1) }
        if input == 0 { turn.send(true, to: \.approval) }
    }

    func onRequest(
        _ context: ActionContext<Self>, _ request: ActorHTTPRequest
    ) async throws -> ActorHTTPResponse {
        ActorHTTPResponse(status: .ok, headers: [:], body: Array("1".utf8))
    }

    func run(_ workflow: inout Workflow<Self>) async throws -> Int {
        let total = try await workflow.step("charge") { 42 }
        _ = try await workflow.next("approval", from: \.approval)
        return total
    }
}

struct Workshop: Registry { let piece: Workpiece = Workpiece() }

extension WireExchange {
    /// Sends one request over a new WebSocket to this node, and returns its first value, reply or error.
    func send(_ request: RequestFrame, session: SessionID) async throws -> ServerFrame? {
        let channel = try await ClientBootstrap(group: MultiThreadedEventLoopGroup.singleton)
            .connect(host: "127.0.0.1", port: port) { channel in
                channel.eventLoop.makeCompletedFuture {
                    try NIOAsyncChannel<ByteBuffer, ByteBuffer>(wrappingChannelSynchronously: channel)
                }
            }
        let upgrade = [
            "GET /connect HTTP/1.1", "Host: 127.0.0.1", "Connection: Upgrade", "Upgrade: websocket",
            "Sec-WebSocket-Version: 13", "Sec-WebSocket-Key: AAAAAAAAAAAAAAAAAAAAAA==",
            "Sec-WebSocket-Protocol: \(ClientWire.subprotocol)", "", "",
        ]
        var messages: [UInt8] = []
        for frame in [
            ClientFrame.hello(version: 2, session: session, token: token), .request(id: 1, request),
        ] {
            // Simplify WebSocket framing: pad each message so that it needs a 16-bit length, and use an
            // all-zero mask.
            var text = [UInt8](repeating: 0x20, count: 126)
            frame.encode(into: &text)
            messages += [0x81, 0xFE, UInt8(text.count >> 8), UInt8(text.count & 0xFF), 0, 0, 0, 0]
            messages += text
        }
        return try await channel.executeThenClose { inbound, outbound in
            var buffers = inbound.makeAsyncIterator()
            var unread: [UInt8] = []
            try await outbound.write(ByteBuffer(string: upgrade.joined(separator: "\r\n")))
            while unread.suffix(4) != [13, 10, 13, 10], let buffer = try await buffers.next() {
                unread += buffer.readableBytesView
            }
            try await outbound.write(ByteBuffer(bytes: messages))
            unread = []
            while let buffer = try await buffers.next() {
                unread += buffer.readableBytesView
                while unread.count >= 4 {
                    let start = unread[1] == 126 ? 4 : 2
                    let count = start == 2 ? Int(unread[1]) : Int(unread[2]) << 8 | Int(unread[3])
                    guard unread.count >= start + count else { break }
                    switch try ServerFrame.decode(Array(unread[start..<start + count])) {
                    case .welcome, .opened: unread.removeFirst(start + count)
                    case let frame: return frame
                    }
                }
            }
            return nil
        }
    }
}
