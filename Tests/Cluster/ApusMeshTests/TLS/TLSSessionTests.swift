import Testing

@testable import ApusMesh

struct TLSSessionTests {
    @Test(
        "Plaintext arrives intact, however ciphertext and reads are split",
        arguments: [1, 700, 100_000], [100, 20_000])
    func plaintextArrivesIntact(cut: Int, room: Int) throws {
        let lab = try TestMesh()
        let contexts = try [1, 2].map { try TLSContext(lab.credentials($0)) }
        let dialler = try #require(TLSSession(contexts[0].handle, isDialler: true))
        let listener = try #require(TLSSession(contexts[1].handle, isDialler: false))
        for (from, to) in [
            (dialler, listener), (listener, dialler), (dialler, listener), (listener, dialler),
        ] {
            _ = from.handshake()
            to.receive(from.output)
            from.clearOutput()
        }
        try #require(dialler.isEstablished && listener.isEstablished)
        let sent = (0..<40_000).map { UInt8(truncatingIfNeeded: $0 % 251) }
        #expect(sent.withUnsafeBytes(dialler.write))
        var received = [UInt8]()
        var buffer = [UInt8](repeating: 0, count: room)
        for start in stride(from: 0, to: dialler.output.count, by: cut) {
            listener.receive(UnsafeRawBufferPointer(rebasing: dialler.output[start...].prefix(cut)))
            while case .bytes(let count) = buffer.withUnsafeMutableBytes(listener.read) {
                received += buffer.prefix(count)
            }
        }
        #expect(received == sent)
    }
}
