import ApusBase
import Testing

@testable import ApusClusterCore

@Suite("Bounded outgoing queues") struct OutgoingQueueTests {
    static let limits = QueueLimits(bytesMax: 1000, framesMax: 5, lowWatermark: 100)

    private func frame(_ payload: Int) -> Frame {
        Frame(FrameKind(rawValue: 20), (0..<payload).map { UInt8(truncatingIfNeeded: $0) })
    }

    /// Wraps `#expect`, whose argument cannot contain a mutating call.
    private func expect(_ value: Bool, at location: SourceLocation = #_sourceLocation) {
        #expect(value, sourceLocation: location)
    }

    @Test("Frames are written in order for any buffer size", arguments: 1...60)
    func framesAreWrittenInOrder(size: Int) {
        let frames = [frame(0), frame(1), frame(30), frame(12), frame(200)]
        var queue = OutgoingQueue(limits: Self.limits, lane: .data)
        for frame in frames { expect(queue.offer(frame) != .full) }
        var bytes: [UInt8] = []
        while true {
            let part = [UInt8](unsafeUninitializedCapacity: size) { buffer, count in
                count = queue.fill(UnsafeMutableRawBufferPointer(buffer))
            }
            guard !part.isEmpty else { break }
            #expect(queue.inFlightBytes == part.count)
            queue.recordWrite(part.count)
            bytes += part
        }
        #expect(bytes == frames.flatMap { $0.encoded(on: .data) })
        #expect(queue.isEmpty && queue.pendingFrameCount == 0)
    }

    @Test("Byte and frame limits are enforced, but an empty queue accepts any frame")
    func queueLimitsAreEnforced() {
        var queue = OutgoingQueue(limits: Self.limits, lane: .data)
        expect(queue.offer(frame(5000)) == .taken)
        expect(queue.offer(frame(0)) == .full)
        #expect(queue.pendingBytes == 5012)
        queue = OutgoingQueue(limits: Self.limits, lane: .data)
        for _ in 0..<5 { expect(queue.offer(frame(1)) == .taken) }
        expect(queue.offer(frame(1)) == .full)
        queue = OutgoingQueue(limits: Self.limits, lane: .data)
        for _ in 0..<2 { expect(queue.offer(frame(450)) != .full) }
        expect(queue.offer(frame(100)) == .full)
    }

    @Test("Bytes in flight count toward the limit")
    func inFlightBytesCountTowardLimit() {
        var queue = OutgoingQueue(limits: Self.limits, lane: .data)
        expect(queue.offer(frame(880)) == .taken)
        withUnsafeTemporaryAllocation(byteCount: 4096, alignment: 8) { expect(queue.fill($0) == 892) }
        #expect(queue.pendingBytes == 892 && queue.pendingFrameCount == 0)
        expect(queue.offer(frame(200)) == .full)
        queue.recordWrite(850)
        #expect(queue.pendingBytes == 42)
        queue.recordWrite(42)
        #expect(queue.isEmpty)
    }
}

@Suite("Deadlines of a connection") struct LinkDeadlinesTests {
    static let settings = DeadlineSettings()

    @Test("Traffic does not extend the handshake deadline")
    func handshakeDeadlineIsFixed() {
        var deadlines = LinkDeadlines(Self.settings, .connecting, now: .zero)
        #expect(deadlines.nextDeadline == Self.settings.connect)
        deadlines.enter(.handshaking, now: .seconds(1))
        deadlines.recordRead(now: .seconds(5))
        #expect(deadlines.nextDeadline == .seconds(1) + Self.settings.handshake)
        var early = deadlines.check(now: .seconds(5))
        #expect(early == .wait)
        early = deadlines.check(now: .seconds(6))
        #expect(early == .close(.handshakeTimedOut))
    }

    @Test("An idle connection is pinged, and closed if no response arrives")
    func idleConnectionTimesOut() {
        var deadlines = LinkDeadlines(Self.settings, .open, now: .zero)
        var verdicts: [LinkDeadlines.CheckResult] = []
        verdicts.append(deadlines.check(now: .seconds(2)))
        verdicts.append(deadlines.check(now: .seconds(4)))
        deadlines.recordRead(now: .seconds(4))
        verdicts.append(deadlines.check(now: .seconds(6)))
        verdicts.append(deadlines.check(now: .seconds(9)))
        #expect(verdicts == [.ping, .wait, .ping, .close(.noPong)])
    }

    @Test("The idle timeout is suspended while reading is paused")
    func pausedReadingSuspendsIdleTimeout() {
        var deadlines = LinkDeadlines(Self.settings, .open, now: .zero)
        deadlines.setReadingPaused(true, now: .zero)
        for second in 1...20 {
            let verdict = deadlines.check(now: .seconds(second))
            #expect(verdict == .wait)
        }
        deadlines.setReadingPaused(false, now: .seconds(20))
        let verdict = deadlines.check(now: .seconds(22))
        #expect(verdict == .ping)
    }

    @Test("A stalled write closes the connection even if the peer keeps sending")
    func stalledWriteClosesConnection() {
        var deadlines = LinkDeadlines(Self.settings, .open, now: .zero)
        deadlines.writingBegan(now: .seconds(1))
        deadlines.writingBegan(now: .seconds(5))
        deadlines.recordRead(now: .seconds(10))
        #expect(deadlines.nextDeadline == .seconds(11))
        var copy = deadlines
        let end = copy.check(now: .seconds(11))
        #expect(end == .close(.notReading))
        deadlines.recordWrite(isDone: false, now: .seconds(10))
        deadlines.recordRead(now: .seconds(19))
        let progress = deadlines.check(now: .seconds(19))
        #expect(progress == .wait)
        deadlines.recordWrite(isDone: true, now: .seconds(19))
        deadlines.recordRead(now: .seconds(100))
        let done = deadlines.check(now: .seconds(100))
        #expect(done == .wait)
    }
}

@Suite("Reconnection backoff") struct BackoffTests {
    @Test("Delays double up to the limit, with jitter determined by the seed")
    func delaysDoubleUpToLimit() {
        var settings = Backoff.Settings()
        settings.initialDelay = .milliseconds(100)
        settings.delayMax = .seconds(2)
        func waits(_ seed: UInt64) -> [Duration] {
            var random = SplitMix64(seed: seed)
            var backoff = Backoff(settings)
            return (0..<100).map { _ in backoff.next(using: &random) }
        }
        for (index, wait) in waits(1).enumerated() {
            let step = min(.seconds(2), Duration.milliseconds(100) * (1 << min(index, 10)))
            #expect(wait >= step / 2 && wait <= step)
        }
        #expect(waits(1) == waits(1))
        #expect(waits(1) != waits(2))
        #expect(Set(waits(1).suffix(50)).count > 25)
        var random = SplitMix64(seed: 1)
        var backoff = Backoff(settings)
        for _ in 0..<9 { _ = backoff.next(using: &random) }
        backoff.reset()
        #expect(backoff.next(using: &random) <= .milliseconds(100))
    }
}
