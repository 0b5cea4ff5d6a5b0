import ApusActorCore
import ApusBase
import ApusProtocol

/// A `StreamRegistry` with a simulated log and state store. The test controls when records are committed and
/// applied.
struct StoredStreams {
    var registry = StreamRegistry()
    private(set) var items: [[UInt8]: [UInt8]] = [:]
    private(set) var writtenBytes = 0
    private var uncommitted: [(operations: [TurnOperation], marks: StreamRegistry.Marks)] = []
    private var unapplied: [(operations: [TurnOperation], marks: StreamRegistry.Marks)] = []

    var fetch: StreamLog.Fetch {
        { [items] from, through in
            items.filter { Self.isBetween($0.key, from, through) }.map { (id: $0.key, body: $0.value) }
                .sorted { $0.id.lexicographicallyPrecedes($1.id) }
        }
    }

    private static func isBetween(_ id: [UInt8], _ from: [UInt8], _ through: [UInt8]) -> Bool {
        !id.lexicographicallyPrecedes(from) && !through.lexicographicallyPrecedes(id)
    }

    mutating func record() { uncommitted.append((registry.takeOperations(), registry.takeMarks())) }

    mutating func commit() {
        for record in exchange(&uncommitted, with: []) {
            registry.markCommitted(record.marks)
            unapplied.append(record)
        }
    }

    mutating func apply() {
        for record in exchange(&unapplied, with: []) {
            for operation in record.operations {
                switch operation {
                case .put(.stream, let id, let body):
                    items[id] = body
                    writtenBytes += id.count + body.count
                case .delete(.stream, let id): items[id] = nil
                case .deleteRange(.stream, let from, let through):
                    items = items.filter { !Self.isBetween($0.key, from, through) }
                default: break
                }
            }
            registry.evictApplied(record.marks)
        }
    }

    mutating func store() {
        record()
        commit()
        apply()
    }

    /// Simulates a crash: discards the in-memory state and all uncommitted records, and reloads the streams.
    mutating func crash() throws {
        apply()
        uncommitted = []
        registry = StreamRegistry()
        try registry.load(fetch)
    }

    mutating func runTurn(_ changes: StreamChange..., at now: UInt64 = 0) throws(ActorError) {
        try registry.apply(changes, at: now)
    }

    /// Returns the committed events starting at `position`, or nil if the reader already has the final event.
    func read(_ name: String = "a", from position: StreamPosition = .beginning) throws -> [StreamEntry]? {
        guard let log = registry.streams[name] else { throw ActorError.streamNotFound(name) }
        guard var cursor = try StreamCursor(at: position, in: log, fetch) else { return nil }
        var events: [StreamEntry] = []
        _ = try cursor.advance(in: log, fetch, hasCredit: { true }, deliver: { events.append($0) })
        return events
    }

    func text(_ name: String = "a", from position: StreamPosition = .beginning) throws -> String? {
        try read(name, from: position)?.map(\.text).joined(separator: " ")
    }
}

extension StreamEntry {
    var text: String {
        switch kind {
        case .started(let attempt, let step, _): "\(attempt)=\(step)"
        case .value(let value, let attempt):
            (attempt.map { "\($0):" } ?? "") + String(decoding: value, as: UTF8.self)
        case .completed(let attempt): "\(attempt):completed"
        case .abandoned(let attempt, let reason): "\(attempt):\(reason)"
        case .end(let end): "end:\(end)"
        }
    }
}

func stream(_ name: String = "a", bytesMax: Int = 1 << 20) -> StreamSettings {
    StreamSettings(name: name, bytesMax: bytesMax, retentionMicros: 100)
}

func json(_ number: Int) -> [UInt8] { Array("\(number)".utf8) }

/// The group and the code of the error that `body` throws.
func errorCode(_ body: () throws -> Void) -> String? {
    do { try body() } catch { return (error as? ActorError).map { "\($0.group).\($0.code)" } ?? "\(error)" }
    return nil
}
