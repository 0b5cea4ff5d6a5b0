import ApusActorCore
import Testing

@Suite("Queued messages with a key")
struct KeyedMessageTests {
    @Test("The encoding matches the golden bytes")
    func matchesGoldenBytes() throws {
        let message = QueuedMessage(
            number: 1, queue: "q", body: [0x31], enqueuedAt: 2, requester: nil, keyHash: 5)
        let bytes: [UInt8] = [3, 1, 1, 0x71, 1, 0x31, 2, 0, 0, 0, 1, 5, 0, 0, 0, 0, 0, 0, 0]
        #expect(message.encoded() == bytes)
        #expect(try QueuedMessage.decode(bytes) == message)
    }
}
