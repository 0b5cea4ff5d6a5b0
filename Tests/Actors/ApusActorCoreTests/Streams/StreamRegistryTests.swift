import ApusActorCore
import ApusBase
import ApusProtocol
import Testing

@Suite struct StreamRegistryTests {
    private var streams = StoredStreams()
    private let firstWriter = StreamRegistry.Writer(step: "ask", number: 1)
    private let secondWriter = StreamRegistry.Writer(step: "ask", number: 2)

    @Test("Readers see only committed events")
    mutating func readersSeeOnlyCommittedEvents() throws {
        try streams.runTurn(.append(stream(), json(1)))
        streams.store()
        try streams.runTurn(.append(stream(), json(2)))
        streams.record()
        #expect(try streams.text() == "1")
        #expect(
            try streams.registry.streams["a"]?.contents(after: nil, streams.fetch).values == [
                json(1), json(2),
            ])
        streams.commit()
        #expect(try streams.text() == "1 2")
    }

    @Test("Stream names are compared by bytes")
    mutating func namesAreComparedAsBytes() throws {
        try streams.runTurn(.append(stream("K"), json(1)), .append(stream("\u{212A}"), json(2)))
        #expect(try streams.registry.streams["K"]?.contents(after: nil, streams.fetch).values == [json(1)])
    }

    @Test("Attempts are marked and ended once")
    mutating func attemptsAreMarkedAndEndedOnce() throws {
        try streams.registry.emit(json(1), to: stream(), by: firstWriter)
        streams.registry.end(firstWriter, .failed)
        streams.registry.end(firstWriter, .cancelled)
        try streams.registry.emit(json(2), to: stream(), by: secondWriter)
        streams.registry.end(secondWriter, nil)
        streams.registry.endAll(.finished, at: 0)
        streams.store()
        #expect(try streams.text() == "1=ask 1:1 1:failed 2=ask 2:2 2:completed end:finished")
        let contents = StreamContents(events: try streams.read() ?? [])
        #expect(contents.values == [json(2)])
        #expect(contents.attempts.map(\.outcome) == [.abandoned(.failed), .completed])
        #expect(contents.attempts.map(\.values) == [[json(1)], [json(2)]])
    }

    @Test("Loading abandons the attempt that was running")
    mutating func loadingAbandonsTheAttemptThatWasRunning() throws {
        for number in 1...3 {
            try streams.registry.emit(json(number), to: stream(), by: firstWriter)
            if number < 3 { streams.store() }
        }
        try streams.crash()
        streams.store()
        #expect(try streams.text() == "1=ask 1:1 1:2 1:interrupted")
    }

    @Test("Finishing stops running attempts even if the stream is opened again")
    mutating func finishingStopsRunningAttemptsEvenIfTheStreamIsOpenedAgain() throws {
        try streams.registry.emit(json(1), to: stream(), by: firstWriter)
        try streams.runTurn(.finish(stream(), .cancelled))
        streams.store()
        #expect(try streams.text() == "1=ask 1:1 1:cancelled end:cancelled")
        #expect(
            errorCode { try streams.registry.emit(json(2), to: stream(), by: secondWriter) } == "stream.ended"
        )
        try streams.runTurn(.open(stream()))
        #expect(
            errorCode { try streams.registry.emit(json(2), to: stream(), by: firstWriter) } == "stream.ended")
    }

    @Test("A reopened stream serves old and new readers")
    mutating func aReopenedStreamServesOldAndNewReaders() throws {
        try streams.runTurn(
            .append(stream(), json(1)), .append(stream(), json(2)), .finish(stream(), .finished))
        streams.store()
        let old = try #require(try streams.read())
        try streams.runTurn(.open(stream()))
        let start = try #require(streams.registry.streams["a"]?.header.last)
        try streams.runTurn(.append(stream(), json(3)))
        streams.store()
        #expect(try streams.text() == "3")
        #expect(try streams.text(from: .after(start)) == "3")
        #expect(try streams.text(from: .after(old[0].offset)) == "2 end:finished")
        #expect(try streams.text(from: .after(old[2].offset)) == nil)
    }

    @Test("A rejected turn changes nothing")
    mutating func aRejectedTurnChangesNothing() throws {
        let large = [UInt8](repeating: 0x31, count: StreamRegistry.valueBytesMax + 1)
        let rejected: [(StreamChange, String)] = [
            (.append(stream(), json(2)), "stream.ended"), (.append(stream("b"), large), "message.too_large"),
            (.open(stream("")), "actor.validation_error"),
            (.open(stream(String(repeating: "é", count: 65))), "actor.validation_error"),
        ]
        for (change, code) in rejected {
            #expect(errorCode { try streams.runTurn(.finish(stream(), .finished), change) } == code)
        }
        #expect(streams.registry.streams.isEmpty)
        #expect(streams.registry.takeOperations().isEmpty)
    }

    @Test("A rewind abandons completed attempts and continues the stream")
    mutating func aRewindAbandonsCompletedAttemptsAndContinuesTheStream() throws {
        for step in ["keep", "loop/#0/ask", "looping"] {
            let writer = StreamRegistry.Writer(step: step, number: 1)
            try streams.registry.emit(json(0), to: stream(), by: writer)
            streams.registry.end(writer, nil)
        }
        streams.registry.endAll(.failed("no"), at: 0)
        streams.store()
        let end = try #require(try streams.read()?.last)
        try streams.registry.resume(streams.fetch, discarding: ["loop"])
        streams.store()
        #expect(try streams.text(from: .after(end.offset)) == "2:rewound")
        #expect(try streams.read()?.contains(where: \.isEnd) == false)
        #expect(StreamContents(events: try streams.read() ?? []).values.count == 2)
    }

    @Test("A rewind continues a finished stream of a rewound step")
    mutating func aRewindContinuesAFinishedStreamOfARewoundStep() throws {
        for (value, step) in ["intro", "body"].enumerated() {
            let writer = StreamRegistry.Writer(step: step, number: 1)
            try streams.registry.emit(json(value), to: stream(), by: writer)
            streams.registry.end(writer, nil)
        }
        try streams.runTurn(.finish(stream(), .finished))
        streams.store()
        try streams.registry.resume(streams.fetch, discarding: ["body"])
        try streams.runTurn(.append(stream(), json(2)))
        streams.store()
        #expect(StreamContents(events: try streams.read() ?? []).values == [json(0), json(2)])
    }

    @Test("A rewound stream stays closed until it is used and can start afresh")
    mutating func aRewoundStreamStaysClosedUntilItIsUsedAndCanStartAfresh() throws {
        try streams.runTurn(.open(stream()), .append(stream(), json(0)))
        try streams.registry.emit(json(1), to: stream(), by: firstWriter)
        streams.registry.end(firstWriter, nil)
        try streams.runTurn(.finish(stream(), .finished))
        for _ in 0..<2 {
            streams.store()
            try streams.registry.resume(streams.fetch, discarding: ["ask"])
        }
        streams.store()
        #expect(try streams.text() == "0 1=ask 1:1 1:completed 1:rewound end:finished")
        try streams.runTurn(.open(stream()), .append(stream(), json(0)))
        streams.store()
        #expect(try streams.text() == "0")
    }

    @Test("A rewound stream can be finished before its next write")
    mutating func aRewoundStreamCanBeFinishedBeforeItsNextWrite() throws {
        try streams.registry.emit(json(1), to: stream(), by: firstWriter)
        streams.registry.end(firstWriter, nil)
        try streams.runTurn(.finish(stream(), .finished))
        streams.store()
        try streams.registry.resume(streams.fetch, discarding: ["ask"])
        try streams.runTurn(.finish(stream(), .cancelled))
        #expect(
            errorCode { try streams.registry.emit(json(2), to: stream(), by: secondWriter) } == "stream.ended"
        )
    }

    @Test("A stream that ended with the run rejects writes")
    mutating func aStreamThatEndedWithTheRunRejectsWrites() throws {
        try streams.runTurn(.append(stream(), json(1)))
        streams.registry.endAll(.finished, at: 0)
        #expect(errorCode { try streams.runTurn(.append(stream(), json(2))) } == "stream.ended")
    }

    @Test("A restarted run starts its streams afresh")
    mutating func aRestartedRunStartsItsStreamsAfresh() throws {
        try streams.runTurn(.append(stream(), json(1)), .finish(stream("b"), .finished))
        streams.registry.restart(at: 0)
        streams.store()
        #expect(try streams.text() == "1 end:cancelled")
        try streams.runTurn(.append(stream(), json(2)), .append(stream("b"), json(3)))
        streams.store()
        #expect(try streams.text() == "2")
        #expect(try streams.text("b") == "3")
    }

    @Test("The oldest events are deleted when a stream exceeds its size limit")
    mutating func theOldestEventsAreDeletedBeyondTheSize() throws {
        let small = stream(bytesMax: 1_000)
        try streams.runTurn(.append(small, json(0)))
        streams.store()
        let offset = try #require(try streams.read()?.last?.offset)
        let short = try #require(streams.registry.streams["a"])
        var slow = try #require(try StreamCursor(at: .beginning, in: short, streams.fetch))
        for number in 1..<300 {
            try streams.runTurn(.append(small, json(number)))
            streams.store()
        }
        let log = try #require(streams.registry.streams["a"])
        #expect(streams.items.count < 45)
        #expect(errorCode { _ = try streams.read() } == "stream.expired")
        #expect(errorCode { _ = try streams.read(from: .after(offset)) } == "stream.expired")
        #expect(
            errorCode { _ = try slow.advance(in: log, streams.fetch, hasCredit: { true }, deliver: { _ in }) }
                == "stream.expired")
        let retained = try #require(try streams.read(from: .oldest)).compactMap(\.value)
        #expect(retained.count > 25)
        #expect(retained == (300 - retained.count..<300).map(json))
        #expect(try log.contents(after: nil, streams.fetch).isTruncated)
    }

    @Test("An ended stream expires and can be written again")
    mutating func anEndedStreamExpiresAndCanBeWrittenAgain() throws {
        try streams.runTurn(.append(stream(), json(1)), .finish(stream(), .finished), at: 50)
        streams.store()
        #expect(try streams.text(from: .latest) == "end:finished")
        #expect(streams.registry.nextExpiry == 150)
        streams.registry.expire(at: 149)
        #expect(try streams.text() == "1 end:finished")
        streams.registry.expire(at: 150)
        streams.store()
        #expect(streams.items.count == 1)
        #expect(streams.registry.nextExpiry == nil)
        for position in [StreamPosition.beginning, .oldest, .latest] {
            #expect(errorCode { _ = try streams.read(from: position) } == "stream.expired")
        }
        try streams.runTurn(.append(stream(), json(2)))
        streams.store()
        #expect(try streams.text() == "2")
    }

    @Test("An offset of another history is rejected")
    mutating func anOffsetOfAnotherHistoryIsRejected() throws {
        try streams.runTurn(.append(stream(), json(1)))
        streams.store()
        var restored = streams
        try streams.runTurn(.append(stream(), json(2)), .append(stream(), json(3)))
        streams.store()
        let offsets = try #require(try streams.read()).map(\.offset)
        #expect(errorCode { _ = try restored.read(from: .after(offsets[2])) } == "stream.expired")
        try restored.runTurn(
            .append(stream(), json(7)), .append(stream(), json(3)), .append(stream(), json(4)))
        restored.store()
        #expect(errorCode { _ = try restored.read(from: .after(offsets[2])) } == "stream.expired")
        #expect(try restored.text(from: .after(offsets[0])) == "7 3 4")
    }

    @Test("A new stream evicts the stream that ended first")
    mutating func aNewStreamEvictsTheStreamThatEndedFirst() throws {
        for number in 0..<StreamRegistry.streamsMax {
            try streams.runTurn(.append(stream("s\(number)"), json(1)))
        }
        #expect(errorCode { try streams.runTurn(.open(stream())) } == "message.too_many")
        try streams.runTurn(.finish(stream("s9"), .finished), at: 1)
        try streams.runTurn(.finish(stream("s3"), .finished), .append(stream(), json(2)), at: 2)
        streams.store()
        #expect(streams.registry.streams["s9"] == nil)
        #expect(try streams.text("s3") == "1 end:finished")
        #expect(try streams.text() == "2")
        #expect(streams.items.count == 2 * StreamRegistry.streamsMax + 1)
    }

    @Test("The bytes written per attempt do not grow with the age of the stream")
    mutating func aLateAnswerWritesNoMoreThanAnEarlyOne() throws {
        var costs: [Int] = []
        for answer in 0..<200 {
            let writer = StreamRegistry.Writer(step: "ask", number: 1)
            let before = streams.writtenBytes
            try streams.registry.emit(json(answer % 10), to: stream(bytesMax: 2_000), by: writer)
            streams.registry.end(writer, nil)
            streams.store()
            costs.append(streams.writtenBytes - before)
        }
        let early = costs[30..<60].reduce(0, +)
        let late = costs[170..<200].reduce(0, +)
        #expect(late < early * 11 / 10)
    }

    /// The reader takes a few events at a time and resumes from its last offset, while the writer appends and
    /// crashes at random.
    @Test("A resuming reader receives each stored event once", arguments: UInt64(1)...12)
    mutating func aResumingReaderReceivesEachStoredEventOnce(
        seed: UInt64
    ) throws {
        var random = SplitMix64(seed: seed)
        var received = [StreamEntry]()
        var writer = firstWriter
        try streams.runTurn(.open(stream()))
        streams.store()
        for number in 0..<400 {
            switch Int.random(in: 0..<40, using: &random) {
            case 0: try streams.crash()
            case 1:
                streams.registry.end(writer, Bool.random(using: &random) ? nil : .failed)
                writer.number += 1
            case 2...4: try streams.runTurn(.append(stream(), json(number)))
            case 5...10: streams.record()
            case 11...15: streams.commit()
            case 16, 17: streams.apply()
            case 18...21:
                let position = received.last.map { StreamPosition.after($0.offset) } ?? .beginning
                received += try #require(try streams.read(from: position)).prefix(7)
            default: try streams.registry.emit(json(number), to: stream(), by: writer)
            }
        }
        streams.registry.endAll(.finished, at: 0)
        streams.store()
        received += try streams.read(from: received.last.map { .after($0.offset) } ?? .beginning) ?? []
        try streams.crash()
        #expect(received == (try streams.read()))
        #expect(received.last?.isEnd == true)
        #expect(!StreamContents(events: received).attempts.contains { $0.outcome == .running })
    }

    @Test("A cursor stops without credit and continues later")
    mutating func aCursorStopsWithoutCreditAndContinuesLater() throws {
        for number in 0..<300 { try streams.runTurn(.append(stream(), json(number))) }
        streams.store()
        let log = try #require(try StreamLog.load(named: "a", streams.fetch))
        var cursor = try #require(try StreamCursor(at: .beginning, in: log, streams.fetch))
        var values: [[UInt8]] = []
        for limit in [0, 1, 7, 200, 300] {
            _ = try cursor.advance(
                in: log, streams.fetch, hasCredit: { values.count < limit },
                deliver: { values.append($0.value ?? []) })
            #expect(values == (0..<limit).map(json))
        }
    }
}
