import ApusClusterCore
import ApusMesh
import Synchronization

/// A client for the control port of a running proxy.
package enum ControlCall {
    /// The timeout for all commands together.
    package static let timeout: Duration = .seconds(10)
    static let responseBytesMax = 1 << 20

    /// Sends the commands and returns their output, without the terminating `ok` lines.
    package static func send(
        _ commands: [String], to address: MeshAddress, on loop: EventLoop = EventLoop(name: "proxy-call")
    ) async throws(ControlError) -> [String] {
        let result: Result<[String], ControlError> = await withCheckedContinuation { continuation in
            loop.post { Call(commands, address, on: loop) { continuation.resume(returning: $0) }.begin() }
        }
        return try result.get()
    }
}

/// One connection to a control port. Used on the loop's thread only.
private final class Call: TCPSocketOwner {
    private let commands: [String]
    private let address: MeshAddress
    private let loop: EventLoop
    private var socket: TCPSocket?
    private var deadline: LoopTimer?
    private var responseCount = 0
    private var lines: [String] = []
    private var partialLine: [UInt8] = []
    private let buffer = ReadBuffer()
    private var result: Result<[String], ControlError>?
    private let completion: @Sendable (Result<[String], ControlError>) -> Void

    init(
        _ commands: [String], _ address: MeshAddress, on loop: EventLoop,
        whenDone: @escaping @Sendable (Result<[String], ControlError>) -> Void
    ) {
        self.commands = commands
        self.address = address
        self.loop = loop
        self.completion = whenDone
    }

    func begin() {
        socket = TCPSocket(on: loop.thread, for: self)
        // The timer and this object are both confined to the loop's thread.
        nonisolated(unsafe) let call = self
        deadline = LoopTimer(on: loop.thread) {
            call.end(.failure(ControlError("\(call.address) did not answer within \(ControlCall.timeout)")))
        }
        deadline?.start(after: ControlCall.timeout)
        socket?.dial(address)
    }

    private func end(_ result: Result<[String], ControlError>) {
        if self.result == nil { self.result = result }
        socket?.close()
    }

    func socketConnected() {
        socket?.setReading(true)
        let bytes = Array(commands.map { $0 + "\n" }.joined().utf8)
        _ = bytes.withUnsafeBytes { socket?.write($0) }
    }

    func socketWrote() {}
    func socketEnded() { socketFailed("the proxy closed the connection") }
    func socketFailed(_ sentence: String) { end(.failure(ControlError("\(address): \(sentence)"))) }
    func socketReadBuffer() -> UnsafeMutableRawBufferPointer { buffer.storage }

    func socketReceived(_ bytes: UnsafeRawBufferPointer) {
        partialLine += bytes
        while let newline = partialLine.firstIndex(of: UInt8(ascii: "\n")) {
            let line = String(decoding: partialLine[..<newline], as: UTF8.self)
            partialLine.removeSubrange(...newline)
            if line.hasPrefix("error: ") { return end(.failure(ControlError(String(line.dropFirst(7))))) }
            guard line == "ok" else {
                lines.append(line)
                continue
            }
            responseCount += 1
            if responseCount == commands.count { return end(.success(lines)) }
        }
        if partialLine.count > ControlCall.responseBytesMax {
            end(.failure(ControlError("\(address) talks too much")))
        }
    }

    func socketClosed() {
        socket = nil
        deadline?.close()
        deadline = nil
        completion(result ?? .failure(ControlError("\(address): the connection was closed")))
    }
}
