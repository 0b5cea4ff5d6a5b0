import ApusBase
import ApusProtocol

/// A WebSocket client that gives tests control over every bit of a frame.
struct RawWebSocket {
    let connection: RawConnection

    static let upgradeRequest =
        "GET /connect HTTP/1.1\r\nhost: t\r\nupgrade: websocket\r\nconnection: Upgrade\r\n"
        + "sec-websocket-key: dGhlIHNhbXBsZSBub25jZQ==\r\nsec-websocket-version: 13\r\n"
        + "sec-websocket-protocol: apus.v1.json\r\n\r\n"

    /// Upgrades a connection, and sends `hello` if `sendsHello` is true.
    init(
        _ running: RunningGateway, sendsHello: Bool = true, subprotocol: String = "apus.v1.json"
    ) async throws {
        connection = try await running.connect()
        try await connection.send(Self.upgradeRequest.replacing("apus.v1.json", with: subprotocol))
        _ = try await connection.takeResponse()
        guard sendsHello else { return }
        try await send(.hello(version: 1, session: SessionID(high: 1, low: 2)))
        _ = try await takeText()
    }

    /// Encodes one frame. By default the payload is masked, as the protocol requires of clients.
    static func frame(
        _ payload: [UInt8], opcode: UInt8 = 1, isFinal: Bool = true, isMasked: Bool = true,
        reserved: UInt8 = 0
    ) -> [UInt8] {
        var bytes = [(isFinal ? 0x80 : 0) | reserved | opcode]
        let maskBit: UInt8 = isMasked ? 0x80 : 0
        switch payload.count {
        case 0..<126: bytes.append(maskBit | UInt8(payload.count))
        case 126..<65536: bytes += [maskBit | 126, UInt8(payload.count >> 8), UInt8(payload.count & 0xFF)]
        default: bytes += [maskBit | 127] + (0..<8).map { UInt8(payload.count >> (56 - $0 * 8) & 0xFF) }
        }
        guard isMasked else { return bytes + payload }
        let mask: [UInt8] = [0x12, 0x34, 0x56, 0x78]
        // In a debug build, `map` takes seconds for a large payload.
        var masked = payload
        var index = 0
        while index < masked.count {
            masked[index] ^= mask[index % 4]
            index += 1
        }
        return bytes + mask + masked
    }

    static func frame(_ text: String) -> [UInt8] { frame(Array(text.utf8)) }

    func send(_ frames: ClientFrame...) async throws {
        var all: [UInt8] = []
        for frame in frames {
            var bytes: [UInt8] = []
            frame.encode(into: &bytes)
            all += Self.frame(bytes)
        }
        try await connection.send(all)
    }

    /// Reads the next frame and returns its opcode and payload.
    func take() async throws -> (opcode: UInt8, payload: [UInt8]) {
        let head = try await connection.take(2)
        var count = Int(head[1] & 0x7F)
        if count == 126 {
            count = try await connection.take(2).reduce(0) { $0 << 8 | Int($1) }
        } else if count == 127 {
            count = try await connection.take(8).reduce(0) { $0 << 8 | Int($1) }
        }
        return (head[0] & 0x0F, try await connection.take(count))
    }

    /// Skips pings, with which the node measures how fast an observer reads.
    func takeText() async throws -> String {
        let (opcode, payload) = try await take()
        if opcode == 9 { return try await takeText() }
        guard opcode == 1 else { throw ConnectionEnded(receivedText: "opcode \(opcode): \(payload)") }
        return String(decoding: payload, as: UTF8.self)
    }

    func takeFrame() async throws -> ServerFrame { try ServerFrame.decode(Array(try await takeText().utf8)) }

    /// Skips to the close frame, waits for the connection to close, and returns the code and reason.
    func takeClose() async throws -> (code: Int, reason: String) {
        while true {
            let (opcode, payload) = try await take()
            guard opcode == 8 else { continue }
            _ = await connection.takeAll()
            let code = payload.prefix(2).reduce(0) { $0 << 8 | Int($1) }
            return (code, String(decoding: payload.dropFirst(2), as: UTF8.self))
        }
    }
}
