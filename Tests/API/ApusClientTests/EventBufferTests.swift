import ApusTransport
import Testing

@testable import ApusClient

@Suite("Unread events of the Swift client") struct EventBufferTests {
    private let events: EventBuffer<Int>.Events
    private let buffer: EventBuffer<Int>

    init() {
        let (events, continuation) = EventBuffer<Int>.Events.makeStream(
            bufferingPolicy: EventBuffer<Int>.policy)
        self.events = events
        buffer = EventBuffer(continuation, limit: 2)
    }

    @Test("A42: a reader that catches up receives every burst that exceeds the limit")
    func burstsAreDelivered() async throws {
        var reader = events.makeAsyncIterator()
        for _ in 0..<3 {
            for number in 0..<40 { #expect(buffer.add(number, payloadBytes: 500 << 10)) }
            for number in 0..<40 { #expect(try await reader.next() == number) }
        }
    }

    @Test("A42: a reader that stays behind receives the buffered events, and then an error")
    func stoppedReaderFails() async throws {
        let isOpen: [Bool] = (0..<6).map { buffer.add($0, payloadBytes: 10 << 20) }
        #expect(isOpen == [true, true, true, true, false, false])
        var reader = events.makeAsyncIterator()
        for number in 0..<5 { #expect(try await reader.next() == number) }
        await #expect(throws: ClientError.slowConsumer(limit: 2)) { try await reader.next() }
    }
}
