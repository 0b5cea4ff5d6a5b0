import ApusBase
import ApusProtocol

/// A change that a turn makes to a stream.
package enum StreamChange: Sendable {
    case open(StreamSettings)
    case append(StreamSettings, [UInt8])
    case finish(StreamSettings, StreamEnd)

    package var settings: StreamSettings {
        switch self {
        case .open(let settings), .append(let settings, _), .finish(let settings, _): settings
        }
    }
}

/// The durable streams of one actor.
///
/// Each method changes the streams in memory and collects the operations that store the change. The host
/// takes those operations for its next record, and reports when that record is committed and applied.
package struct StreamRegistry: Sendable {
    /// Identifies the step attempt that writes to a stream, by step path and attempt number.
    package struct Writer: Hashable, Sendable {
        package var step: String
        package var number: Int

        package init(step: String, number: Int) {
            self.step = step
            self.number = number
        }
    }

    /// The last offset that one record writes to each stream, keyed by stream name.
    package typealias Marks = [ExactString: StreamOffset]

    /// The maximum number of streams per actor. At the limit, a new stream evicts the stream that ended
    /// earliest.
    package static let streamsMax = 256
    package static let nameBytesMax = 128
    package static let valueBytesMax = 256 << 10
    /// The maximum allowed value of `StreamSettings.bytesMax`.
    package static let streamBytesMax = 64 << 20
    /// The maximum length of a failure message, in Unicode scalars.
    private static let messageLengthMax = 1_024

    package private(set) var streams: [ExactString: StreamLog] = [:]
    /// The attempt IDs of the running attempts, by writer and stream name.
    private var writers: [Writer: [ExactString: Int]] = [:]
    private var operations: [TurnOperation] = []
    private var changedStreams: Set<ExactString> = []

    package init() {}

    /// Reads the streams from the state store. Attempts that were running at a crash are abandoned, except
    /// those of `jobs`, which run on workers.
    package mutating func load(_ fetch: StreamLog.Fetch, keeping jobs: () -> [JobRecord] = { [] }) throws {
        for item in try fetch(StreamHeader.firstID, StreamHeader.lastID) {
            let header = try StreamHeader.decode(item.body)
            streams[header.settings.name] = try StreamLog.load(header, fetch)
            let name: ExactString = header.settings.name.exact
            var kept: Set<Int> = []
            for job in jobs() {
                guard let attempt = job.streamAttempts[name] else { continue }
                writers[job.attempt, default: [:]][name] = attempt
                kept.insert(attempt)
            }
            for attempt in header.runningAttempts where !kept.contains(attempt) {
                end(attempt, in: name.text, .interrupted)
            }
        }
    }

    /// Returns the IDs of a running attempt in the streams that it has written to.
    package func attempts(of writer: Writer) -> [ExactString: Int] { writers[writer] ?? [:] }

    // MARK: Records

    package mutating func takeOperations() -> [TurnOperation] {
        defer { operations = [] }
        return operations
    }

    /// Whether there are changes that `takeMarks` has not returned yet.
    package var hasChanges: Bool { !changedStreams.isEmpty }

    package mutating func takeMarks() -> Marks {
        defer { changedStreams.removeAll(keepingCapacity: true) }
        var marks = Marks()
        for name in changedStreams { marks[name] = streams[name]?.header.last }
        return marks
    }

    /// Advances each stream's committed offset to its offset in `marks`, so that readers can see the events
    /// up to that offset.
    package mutating func markCommitted(_ marks: Marks) {
        for (name, offset) in marks where isAheadOfCommit(offset, in: name.text) {
            streams[name]?.committedOffset = offset
        }
    }

    /// Marks all events of all streams as committed, so that readers can see them.
    package mutating func commitAll() { markCommitted(streams.mapValues(\.header.last)) }

    /// Frees each stream's in-memory events up to its offset in `marks`. Call this method once the state
    /// store has applied those events.
    package mutating func evictApplied(_ marks: Marks) {
        for (name, offset) in marks { streams[name]?.evict(through: offset.index) }
    }

    /// Returns whether the offset `mark` is beyond the committed offset of the stream `name`. The result is
    /// false for a stale offset from an evicted stream that had the same name.
    private func isAheadOfCommit(_ mark: StreamOffset, in name: String) -> Bool {
        streams[name].map { $0.committedOffset.index < mark.index } ?? false
    }

    // MARK: Turns

    /// Applies the changes of a turn, or none of them if one is rejected.
    package mutating func apply(_ changes: [StreamChange], at now: UInt64) throws(ActorError) {
        try check(changes)
        for change in changes {
            let name = change.settings.name
            switch change {
            case .open(let settings): open(settings)
            case .append(let settings, let value):
                openForWrite(settings)
                append(.value(value, attempt: nil), to: name)
            case .finish(let settings, let end):
                if [nil, .rewound].contains(streams[name]?.header.state) { openForWrite(settings) }
                finish(name, end, as: .finished, at: now)
                // If the stream already ended with the run, mark it as finished so that it stays closed when
                // the run resumes.
                if streams[name]?.header.state == .endedWithRun { setState(.finished, of: name) }
            }
        }
    }

    /// Validates a turn's changes without applying them. Throws if a name is invalid, a value is too large or
    /// is appended to an ended stream, or too many streams would be open.
    package func check(_ changes: [StreamChange]) throws(ActorError) {
        var states: [ExactString: StreamHeader.State] = [:]
        var openCount: Int?
        for change in changes {
            let name = change.settings.name
            try Self.check(name: name)
            let state = states[name] ?? streams[name]?.header.state
            if case .append(_, let value) = change {
                guard state != .finished, state != .endedWithRun else { throw .streamEnded(name) }
                try ActorError.checkSize(
                    value.count, "the value for stream \"\(name)\"", limit: Self.valueBytesMax)
            }
            let isOpen =
                switch change {
                case .finish: false
                default: true
                }
            states[name] = isOpen ? .open : .finished
            if state == .open && isOpen { continue }
            let count = openCount ?? streams.values.count { $0.header.state == .open }
            guard count < Self.streamsMax || state == .open else {
                throw ActorError(
                    .tooManyMessages, "an actor can have at most \(Self.streamsMax) open streams",
                    metadata: ["limit": String(Self.streamsMax)])
            }
            openCount = count + (isOpen ? 1 : 0) - (state == .open ? 1 : 0)
        }
    }

    package static func check(name: String) throws(ActorError) {
        guard name.isEmpty || name.utf8.count > nameBytesMax else { return }
        throw .validation(
            "a stream's name must have 1 to \(nameBytesMax) bytes, not \(name.utf8.count)", field: "name")
    }

    // MARK: Steps

    /// Appends a value that a running step attempt emitted. The attempt's first value in a stream is preceded
    /// by a `started` event.
    package mutating func emit(
        _ value: [UInt8], to settings: StreamSettings, by writer: Writer
    ) throws(ActorError) {
        let name = settings.name
        if let attempt = writers[writer]?[name] {
            // Reject the value if the stream ended while this attempt was running, even if it has since been
            // reopened.
            guard streams[name]?.header.runningAttempts.contains(attempt) == true else {
                throw .streamEnded(name)
            }
            if value.count > Self.valueBytesMax { try check([.append(settings, value)]) }
            return append(.value(value, attempt: attempt), to: name)
        }
        try check([.append(settings, value)])
        openForWrite(settings)
        let attempt = (streams[name]?.header.attemptCount ?? 0) + 1
        streams[name]?.header.attemptCount = attempt
        streams[name]?.header.runningAttempts.append(attempt)
        writers[writer, default: [:]][name] = attempt
        append(.started(attempt: attempt, step: writer.step, number: writer.number), to: name)
        append(.value(value, attempt: attempt), to: name)
    }

    /// Stores that the step resumes after the values which an attempt has emitted so far (W116).
    package mutating func checkpoint(_ writer: Writer) { setValuesSinceCheckpoint(0, of: writer) }

    /// Discards the values before the checkpoints of a step that starts again from its beginning (W116).
    package mutating func discardValues(ofStep step: String, _ fetch: StreamLog.Fetch) throws {
        for (name, log) in streams.sorted(by: { $0.key < $1.key }) where log.header.state == .open {
            let stored: StreamContents<[UInt8]> = try log.contents(after: nil, fetch)
            for attempt in stored.keptAttempts where attempt.step == step {
                append(.abandoned(attempt: attempt.id, reason: .rewound), to: name.text)
            }
        }
        forgetCheckpoints { $0 == step }
    }

    /// Makes the running attempts of some steps lose all of their values when they are abandoned.
    private mutating func forgetCheckpoints(ofSteps isSelected: (String) -> Bool) {
        let selected: [Writer] = writers.keys.filter { isSelected($0.step) }
        for writer in selected.sorted(by: { ($0.step, $0.number) < ($1.step, $1.number) }) {
            setValuesSinceCheckpoint(nil, of: writer)
        }
    }

    private mutating func setValuesSinceCheckpoint(_ count: Int?, of writer: Writer) {
        for (name, attempt) in attempts(of: writer).sorted(by: { $0.key < $1.key })
        where streams[name]?.header.runningAttempts.contains(attempt) == true {
            streams[name]?.header.valuesSinceCheckpoint[attempt] = count
            streams[name]?.storeHeader(&operations)
        }
    }

    /// Appends a `completed` event to every stream that the attempt wrote to, or an `abandoned` event if
    /// `reason` is not nil.
    package mutating func end(_ writer: Writer, _ reason: StreamAbandonment?) {
        for (name, attempt) in (writers.removeValue(forKey: writer) ?? [:]).sorted(by: { $0.key < $1.key }) {
            end(attempt, in: name.text, reason)
        }
    }

    private mutating func end(_ attempt: Int, in name: String, _ reason: StreamAbandonment?) {
        guard let index = streams[name]?.header.runningAttempts.firstIndex(of: attempt) else { return }
        streams[name]?.header.runningAttempts.remove(at: index)
        let discardedCount: Int? = streams[name]?.header.valuesSinceCheckpoint.removeValue(forKey: attempt)
        guard let reason else { return append(.completed(attempt: attempt), to: name) }
        append(.abandoned(attempt: attempt, reason: reason), discardedCount: discardedCount, to: name)
    }

    // MARK: The run

    /// Ends all open streams with the outcome `end`. Called when the run ends or the actor is destroyed.
    package mutating func endAll(_ end: StreamEnd, at now: UInt64) {
        for name in streams.keys.sorted().map(\.text) { finish(name, end, as: .endedWithRun, at: now) }
    }

    /// Cancels the open streams when the run is restarted. The next write to any stream reopens it as empty.
    package mutating func restart(at now: UInt64) {
        for name in streams.keys.sorted().map(\.text) {
            finish(name, .cancelled, as: .replaceable, at: now)
            setState(.replaceable, of: name)
        }
    }

    /// Reopens the streams of a run that is recovered or rewound, and marks the attempts of rewound steps as
    /// abandoned. A step counts as rewound if `paths` contains its path or that of an enclosing operation.
    package mutating func resume(_ fetch: StreamLog.Fetch, discarding paths: Set<String>) throws {
        func isRewound(_ step: String) -> Bool {
            paths.contains(step)
                || step.indices.contains { step[$0] == "/" && paths.contains(String(step[..<$0])) }
        }
        var contents: [ExactString: (rewound: [Int], end: StreamEnd?)] = [:]
        for (name, log) in streams where log.header.state != .replaceable {
            let stored = try log.contents(after: nil, fetch)
            contents[name] = (stored.keptAttempts.filter { isRewound($0.step) }.map(\.id), stored.end)
        }
        forgetCheckpoints(ofSteps: isRewound)
        for (key, (rewound, end)) in contents.sorted(by: { $0.key < $1.key }) {
            let name = key.text
            guard let header = streams[name]?.header else { continue }
            let isFinished = header.state == .finished || header.state == .rewound
            if isFinished, rewound.isEmpty {
                if header.state == .finished { setState(.replaceable, of: name) }
                continue
            }
            setState(.open, of: name)
            for attempt in rewound { append(.abandoned(attempt: attempt, reason: .rewound), to: name) }
            // Keep the stream closed until the next write, because the rewound run may never write to it.
            if isFinished { finish(name, end ?? .finished, as: .rewound, at: header.endedAt) }
        }
    }

    // MARK: Retention

    /// The earliest time at which an ended stream expires.
    package var nextExpiry: UInt64? { streams.values.lazy.compactMap(\.header.expiry).min() }

    /// Deletes the events of expired streams. The headers remain, so that readers receive `stream.expired`.
    package mutating func expire(at now: UInt64) {
        for name in streams.keys.sorted().map(\.text) {
            guard let header = streams[name]?.header, let expiry = header.expiry, expiry <= now else {
                continue
            }
            streams[name]?.header.state = .replaceable
            streams[name]?.deleteEvents(through: header.last, &operations)
            changedStreams.insert(name.exact)
        }
    }

    // MARK: One stream

    private mutating func openForWrite(_ settings: StreamSettings) {
        if streams[settings.name]?.header.state == .rewound { setState(.open, of: settings.name) }
        open(settings)
    }

    private mutating func open(_ settings: StreamSettings) {
        let name = settings.name
        guard var header = streams[name]?.header else { return create(settings) }
        if header.state == .open, header.settings == settings { return }
        if header.state != .open {
            // Skip an index, so that the reopened stream's start differs from the previous final event's
            // offset.
            header.start = header.last.next([])
            if header.oldest == header.last { header.oldest = header.start }
            header.last = header.start
        }
        header.settings = settings
        streams[name]?.header = header
        setState(.open, of: name, evenIfEqual: true)
    }

    private mutating func create(_ settings: StreamSettings) {
        let headers = streams.values.map(\.header)
        let number = (headers.lazy.map(\.number).max() ?? 0) + 1
        // Start indices and attempt IDs above those of all other streams, so that a reference to an evicted
        // stream cannot match a new stream with the same name.
        let index = number <= Self.streamsMax ? 0 : headers.lazy.map(\.last.index).max() ?? 0
        let hash = XXH64.hash(StreamHeader.id(name: settings.name), seed: number)
        var header = StreamHeader(
            settings, number: number,
            start: StreamOffset(index: index, checksum: UInt32(truncatingIfNeeded: hash)))
        if headers.count >= Self.streamsMax {
            header.attemptCount = headers.lazy.map(\.attemptCount).max() ?? 0
            let ended = headers.filter { $0.state != .open }
            if let first = ended.min(by: { ($0.endedAt, $0.number) < ($1.endedAt, $1.number) }) {
                evict(first)
            }
        }
        streams[settings.name] = StreamLog(header)
        setState(.open, of: settings.name, evenIfEqual: true)
    }

    private mutating func evict(_ header: StreamHeader) {
        streams[header.settings.name] = nil
        operations.append(.delete(.stream, id: StreamHeader.id(name: header.settings.name)))
        operations.append(
            .deleteRange(.stream, from: header.id(ofEvent: 0), through: header.id(ofEvent: .max)))
    }

    private mutating func finish(
        _ name: String, _ end: StreamEnd, as state: StreamHeader.State, at now: UInt64
    ) {
        guard let header = streams[name]?.header, header.state == .open else { return }
        for attempt in header.runningAttempts { self.end(attempt, in: name, .cancelled) }
        streams[name]?.header.state = state
        streams[name]?.header.endedAt = now
        guard case .failed(let message) = end else { return append(.end(end), to: name) }
        append(.end(.failed(String(message.unicodeScalars.prefix(Self.messageLengthMax)))), to: name)
    }

    private mutating func setState(_ state: StreamHeader.State, of name: String, evenIfEqual: Bool = false) {
        guard evenIfEqual || streams[name]?.header.state != state else { return }
        streams[name]?.header.state = state
        streams[name]?.storeHeader(&operations)
        changedStreams.insert(name.exact)
    }

    private mutating func append(_ kind: StreamEntry.Kind, discardedCount: Int? = nil, to name: String) {
        streams[name]?.append(kind, discardedCount: discardedCount, to: &operations)
        changedStreams.insert(name.exact)
    }
}
