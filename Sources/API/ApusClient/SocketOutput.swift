import NIOCore

/// The encoded frames that wait to be written to one WebSocket.
///
/// A ping behind a large upload would be answered too late on a slow network, and buffers on the path hide
/// the upload's progress. The output therefore has pings between its fragments (RFC 6455, section 5.4), and
/// the node's pongs prove the progress.
struct SocketOutput {
    private enum Opcode: UInt8 { case continuation = 0, text = 1, ping = 9 }

    private static let bytesBetweenPingsMax: Int = 8 << 10

    var buffer: ByteBuffer = ByteBuffer()
    private var bytesSincePing: Int = 0

    mutating func append(message: [UInt8], masks: inout MaskingKeys) {
        for start in stride(from: 0, to: message.count, by: Self.bytesBetweenPingsMax) {
            let fragment = message[start...].prefix(Self.bytesBetweenPingsMax)
            if bytesSincePing + fragment.count > Self.bytesBetweenPingsMax {
                MaskedFrames.append(opcode: Opcode.ping.rawValue, [], mask: masks.next(), to: &buffer)
                bytesSincePing = 0
            }
            let opcode: Opcode = start == 0 ? .text : .continuation
            MaskedFrames.append(
                opcode: opcode.rawValue, Array(fragment), isFinal: fragment.endIndex == message.count,
                mask: masks.next(), to: &buffer)
            bytesSincePing += fragment.count
        }
    }
}
