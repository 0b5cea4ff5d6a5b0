import ApusBase

/// Identifies a wait within an asynchronous action.
package enum ActionWaitID: Hashable, Sendable {
    case named(String)
    /// An unnamed wait, by its position among the unnamed waits, counting from 1.
    case ordinal(UInt64)
    /// An unnamed wait, with a hash of its source location.
    case located(UInt64, location: UInt64)
    /// An unnamed wait with `commit:`, which the position of its turn identifies.
    case committing(UInt64, turn: UInt64)

    /// The identifier by which release 0.10 finds this wait, if that is another one.
    fileprivate var alias: ActionWaitID? {
        switch self {
        case .named, .ordinal: nil
        case .located(let position, _), .committing(let position, _): .ordinal(position)
        }
    }

    package var encoded: [UInt8] {
        var writer = ByteWriter(capacity: 16)
        switch self {
        case .named(let name): return ActionTurn.Name.given(name).encoded
        case .ordinal(let position): return ActionTurn.Name.ordinal(position).encoded
        case .located(let position, let location):
            writer.byte(2)
            writer.varint(position)
            writer.fixed(location)
        case .committing(let position, let turn):
            writer.byte(3)
            writer.varint(position)
            writer.varint(turn)
        }
        return writer.bytes
    }

    /// Returns nil for bytes that identify no wait of this release.
    package init?(encoded bytes: [UInt8]) {
        var reader = ByteReader(bytes)
        do {
            switch try reader.byte() {
            case 0: self = .ordinal(try reader.varint())
            case 1: self = .named(String(decoding: bytes.dropFirst(), as: UTF8.self))
            case 2: self = .located(try reader.varint(), location: try reader.fixed())
            case 3: self = .committing(try reader.varint(), turn: try reader.varint())
            default: return nil
            }
        } catch {
            return nil
        }
    }

    /// The part of this identifier by which a retry finds the wait. It is encoded, so that names are compared
    /// by their bytes.
    fileprivate var key: [UInt8] {
        switch self {
        case .named, .ordinal: encoded
        case .located(let position, _): ActionWaitID.ordinal(position).encoded
        case .committing(_, let turn): ActionWaitID.committing(0, turn: turn).encoded
        }
    }
}

/// The outcomes of waits that the earlier attempts of a request have recorded with their turns (A11).
package struct RecordedWaits: Sendable {
    private struct Record: Sendable {
        let id: ActionWaitID
        let turn: ActionTurn.Name
        let wasMet: Bool
        /// Whether the wait was met, and its turn recorded a later timeout at the same source location. If a
        /// retry skips an iteration of that loop, the wait that timed out arrives at this position.
        let mayHideTimeout: Bool
    }

    /// The records by the keys of their identifiers. Several attempts can record one position.
    private var records: [[UInt8]: [Record]] = [:]

    package init() {}

    /// Returns the entries that a turn stores for its waits. As far as there is room, they include each
    /// outcome under its alias, so that a node of 0.10 does not evaluate the wait again.
    package static func addingAliases(to waits: [ActionTurn.Wait]) -> [ActionTurn.Wait] {
        let aliases: [ActionTurn.Wait] = waits.compactMap { wait in
            guard let alias = ActionWaitID(encoded: wait.name)?.alias else { return nil }
            return ActionTurn.Wait(name: alias.encoded, wasMet: wait.wasMet)
        }
        return waits + aliases.suffix(ActionTurn.waitsMax - waits.count)
    }

    package mutating func add(_ waits: [ActionTurn.Wait], of turn: ActionTurn.Name) {
        var stored: [Record] = []
        var laterTimeouts: Set<UInt64> = []
        for wait in waits.reversed() {
            guard let id = ActionWaitID(encoded: wait.name) else { continue }
            var mayHideTimeout: Bool = false
            if case .located(_, let location) = id {
                mayHideTimeout = wait.wasMet && laterTimeouts.contains(location)
                if !wait.wasMet { laterTimeouts.insert(location) }
            }
            stored.append(Record(id: id, turn: turn, wasMet: wait.wasMet, mayHideTimeout: mayHideTimeout))
        }
        let aliases: Set<ActionWaitID> = Set(stored.compactMap(\.id.alias))
        for record in stored where !aliases.contains(record.id) {
            records[record.id.key, default: []].append(record)
        }
    }

    /// Returns whether a wait was met, or nil if the action must evaluate it.
    /// - Parameter isPassed: Whether the current attempt has reached a turn. An outcome that was recorded
    ///   with such a turn belongs to an earlier wait, which this attempt may have skipped.
    package func outcome(of id: ActionWaitID, isPassed: (ActionTurn.Name) -> Bool) -> Bool? {
        let matches: [Record] = records[id.key, default: []].filter { record in
            switch id {
            case .named, .committing: true
            case .ordinal: !isPassed(record.turn)
            case .located: !isPassed(record.turn) && record.id == id && !record.mayHideTimeout
            }
        }
        let outcomes = Set(matches.map(\.wasMet))
        return outcomes.count == 1 ? outcomes.first : nil
    }

    /// Whether release 0.10, which identified every unnamed wait by its position, has recorded a timeout for
    /// a wait with `commit:`.
    package func hasTimeout(at position: UInt64, isPassed: (ActionTurn.Name) -> Bool) -> Bool {
        let id: ActionWaitID = .ordinal(position)
        return records[id.key, default: []].contains { $0.id == id && !$0.wasMet && !isPassed($0.turn) }
    }
}
