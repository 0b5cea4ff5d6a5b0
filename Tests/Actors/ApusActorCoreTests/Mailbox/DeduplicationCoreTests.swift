import ApusActorCore
import ApusBase
import Testing

/// An in-memory store that applies the changes of a `DeduplicationCore`.
private struct Table {
    var items: [[UInt8]: [UInt8]] = [:]
    mutating func perform(_ changes: [DeduplicationCore.Change]) {
        for change in changes {
            switch change {
            case .put(let id, let value): items[id] = value
            case .delete(let id): items[id] = nil
            case .deleteRange(let from, let through):
                for id in items.keys
                where !id.lexicographicallyPrecedes(from) && !through.lexicographicallyPrecedes(id) {
                    items[id] = nil
                }
            }
        }
    }
    func restored() throws -> DeduplicationCore {
        var core = DeduplicationCore()
        for (id, value) in items.sorted(by: { $0.key.lexicographicallyPrecedes($1.key) }) {
            try core.restore(id: id, value: value)
        }
        return core
    }
}

@Suite("Request deduplication")
struct DeduplicationCoreTests {
    static let session = SessionID(high: 1, low: 2)
    static func request(_ sequence: UInt64) -> RequestIdentityID { .session(session, sequence: sequence) }

    @Test("A213: a sweep keeps the key of a request until that request has ended")
    func unfinishedRequestKeepsItsKey() {
        var core = DeduplicationCore()
        let call: RequestIdentityID = .key(RequestIdentityID.callKeyPrefix + "1 2")
        let day: UInt64 = DeduplicationCore.retentionMicros
        _ = core.record(call, .reply([1]), at: 1)
        _ = core.record(.key("other"), .reply([2]), at: 3 * day) { $0 == call }
        #expect(core.check(call, at: 3 * day) == .known(.reply([1])))
        _ = core.sweep(4 * day)
        #expect(core.check(call, at: 4 * day) == .new)
    }

    @Test("A13: requests are new, known or expired, and are trimmed after 64 acknowledgements")
    func requestsAreClassifiedAndTrimmed() throws {
        var core = DeduplicationCore()
        var table = Table()
        #expect(core.isEmpty)
        #expect(core.check(Self.request(1), at: 0) == .new)
        for sequence in UInt64(1)...64 {
            table.perform(
                core.record(
                    Self.request(sequence), .reply([UInt8(sequence)]), acknowledged: sequence - 1, at: 5))
        }
        // All replies are still stored: only 63 are acknowledged, and trimming starts at 64.
        for sequence in UInt64(1)...64 {
            #expect(core.check(Self.request(sequence), at: 0) == .known(.reply([UInt8(sequence)])))
        }
        #expect(table.items.count == 64)
        table.perform(core.record(Self.request(65), .message(7), acknowledged: 64, at: 6))
        for core in [core, try table.restored()] {
            for sequence in UInt64(1)...64 { #expect(core.check(Self.request(sequence), at: 0) == .expired) }
            #expect(core.check(Self.request(65), at: 0) == .known(.message(7)))
            #expect(core.check(Self.request(66), at: 0) == .new)
            #expect(core.check(.session(SessionID(high: 1, low: 3), sequence: 1), at: 0) == .new)
        }
        #expect(table.items.count == 2)
        // The reply to request 66 must be stored even if that request claims to acknowledge all replies.
        table.perform(core.record(Self.request(66), .reply([]), acknowledged: .max, at: 6))
        #expect(core.check(Self.request(66), at: 0) == .known(.reply([])))
    }

    @Test("A13: a message's outcome is replaced by the reply")
    func replyReplacesOutcome() throws {
        var core = DeduplicationCore()
        var table = Table()
        for identity in [Self.request(3), .key("k"), .key("ü🛒")] {
            table.perform(core.record(identity, .message(9), at: 1))
            table.perform(core.record(identity, .reply([1]), at: 2))
            #expect(core.check(identity, at: 0) == .known(.reply([1])))
            #expect(try table.restored().check(identity, at: 0) == .known(.reply([1])))
        }
        #expect(table.items.count == 3)
    }

    @Test("A13: keys and idle sessions are deleted from memory and storage after a day")
    func entriesExpireAfterOneDay() throws {
        var core = DeduplicationCore()
        var table = Table()
        let day = DeduplicationCore.retentionMicros
        table.perform(core.record(.key("old"), .reply([]), at: day))
        for sequence in UInt64(1)...70 {
            table.perform(
                core.record(Self.request(sequence), .reply([]), acknowledged: sequence - 1, at: day))
        }
        table.perform(core.record(.key("young"), .reply([]), at: day + day / 2))
        #expect(core.check(.key("old"), at: 0) != .new)
        table.perform(core.record(.key("now"), .reply([]), at: 2 * day + day / 4))
        for core in [core, try table.restored()] {
            #expect(core.check(.key("old"), at: 0) == .new)
            #expect(core.check(.key("young"), at: 0) != .new)
            #expect(core.check(Self.request(70), at: 0) == .new)
        }
        #expect(table.items.count == 2)
    }

    @Test("A13: after random operations, the stored state gives the same results as memory")
    func restoreIsEquivalent() throws {
        var random = SplitMix64(seed: 77)
        let sessions = [
            SessionID(high: 0, low: 0), SessionID(high: 0, low: 1), SessionID(high: .max, low: .max),
        ]
        for round in 0..<60 {
            var core = DeduplicationCore()
            var table = Table()
            var time = DeduplicationCore.retentionMicros
            var next = [UInt64](repeating: 1, count: sessions.count)
            for _ in 0..<400 {
                time += UInt64.random(in: 0...(DeduplicationCore.retentionMicros / 300), using: &random)
                if Int.random(in: 0..<8, using: &random) == 0 {
                    time += DeduplicationCore.retentionMicros / 20
                }
                let outcome: DeduplicationCore.Outcome =
                    Bool.random(using: &random)
                    ? .message(random.next()) : .reply([UInt8.random(in: 0...255, using: &random)])
                let place = Int.random(in: 0..<sessions.count, using: &random)
                switch Int.random(in: 0..<10, using: &random) {
                case 0:
                    let key = "k\(Int.random(in: 0..<5, using: &random))"
                    table.perform(core.record(.key(key), outcome, at: time))
                case 1:
                    // Record a late outcome for an earlier request, which may already be acknowledged.
                    let sequence = UInt64.random(in: 1...next[place], using: &random)
                    table.perform(
                        core.record(.session(sessions[place], sequence: sequence), outcome, at: time))
                default:
                    let acknowledged =
                        next[place] - min(next[place], UInt64.random(in: 1...20, using: &random))
                    table.perform(
                        core.record(
                            .session(sessions[place], sequence: next[place]), outcome,
                            acknowledged: acknowledged,
                            at: time))
                    next[place] += 1
                }
            }
            let restored = try table.restored()
            for (place, session) in sessions.enumerated() {
                for sequence in 1...(next[place] + 2) {
                    let identity = RequestIdentityID.session(session, sequence: sequence)
                    #expect(
                        core.check(identity, at: 0) == restored.check(identity, at: 0),
                        "round \(round), \(session) \(sequence)")
                }
            }
            for key in 0..<5 {
                #expect(core.check(.key("k\(key)"), at: 0) == restored.check(.key("k\(key)"), at: 0))
            }
        }
    }

    @Test("An overflowing watermark is rejected")
    func anOverflowingWatermarkIsRejected() throws {
        let id: [UInt8] = [0] + [UInt8](repeating: 0, count: 16)
        var core = DeduplicationCore()
        let beyond: [UInt8] = [1, 1] + [UInt8](repeating: 0xFF, count: 9) + [1]
        #expect(throws: WireError.tooLarge(what: "a session watermark", value: .max, limit: 1 << 62)) {
            try core.restore(id: id, value: beyond)
        }
        #expect(core.isEmpty)
    }

    @Test("The encoding matches the golden bytes")
    func matchesGoldenBytes() throws {
        let head: [UInt8] = [1, 1, 0, 0, 0, 0, 0, 0, 0, 2, 0, 0, 0, 0, 0, 0, 0]
        let sequence: [UInt8] = [0, 0, 0, 0, 0, 0, 1, 2]
        #expect(Self.request(258).encoded == head + sequence)
        #expect(RequestIdentityID.key("k").encoded == [2, 0x6B])
        for identity in [Self.request(258), .key("k"), .key("")] {
            #expect(try RequestIdentityID.decode(identity.encoded) == identity)
        }
        for count in 0..<25 {
            #expect(throws: WireError.self) {
                try RequestIdentityID.decode(Array(Self.request(258).encoded[..<count]))
            }
        }
        #expect(throws: WireError.notUTF8) { try RequestIdentityID.decode([2, 0xFF]) }
        #expect(throws: WireError.unknown(what: "request identity", value: 5)) {
            try RequestIdentityID.decode([5])
        }
        for (isAwaited, tag) in [(false, 3), (true, 4)] as [(Bool, UInt8)] {
            let message = RequestIdentityID.message(queue: "q", key: "k", isAwaited: isAwaited)
            #expect(message.encoded == [tag, 1, 0x71, 0x6B])
            #expect(try RequestIdentityID.decode([tag, 1, 0x71, 0x6B]) == message)
        }

        var core = DeduplicationCore()
        let puts =
            core.record(Self.request(1), .reply([7]), at: 300) + core.record(.key("k"), .message(9), at: 1)
        #expect(
            puts == [
                .put(id: head + [0, 0, 0, 0, 0, 0, 0, 1], [1, 0xAC, 2, 0, 1, 7]),
                .put(id: [2, 0x6B], [1, 1, 1, 9]),
            ])
        let trim = core.record(Self.request(65), .reply([]), acknowledged: 64, at: 1)
        #expect(trim.last == .put(id: [0] + head.dropFirst(), [1, 1, 64]))
        for (id, value) in [
            (head + sequence, [1, 0xAC, 2, 0, 1, 7] as [UInt8]), ([2, 0x6B], [1, 1, 1, 9]),
            ([0] + head.dropFirst(), [1, 1, 64]),
        ] {
            for count in value.indices {
                var other = DeduplicationCore()
                #expect(throws: WireError.self) { try other.restore(id: id, value: Array(value[..<count])) }
            }
            var other = DeduplicationCore()
            #expect(throws: WireError.self) { try other.restore(id: id, value: value + [0]) }
            #expect(throws: WireError.self) { try other.restore(id: [0, 1], value: [1, 1, 64]) }
        }
    }

    @Test("A13: a new actor inherits the newest outcomes that fit, and rejects older requests")
    func newActorInheritsNewestOutcomes() throws {
        var core = DeduplicationCore()
        for sequence in UInt64(1)...10 {
            _ = core.record(Self.request(sequence), .reply([UInt8(sequence)]), at: sequence)
        }
        _ = core.record(.key("old"), .reply([1]), at: 1)
        _ = core.record(.key("new"), .message(9), at: 20)
        let all = core.inheritedEntries(bytesMax: 1 << 20) { $0 }
        var table = Table()
        table.perform(all.changes)
        for heir in [all.core, try table.restored()] {
            for identity in (UInt64(1)...10).map(Self.request) + [.key("old"), .key("new")] {
                #expect(heir.check(identity, at: 0) == core.check(identity, at: 0))
            }
        }
        // The 100-byte limit leaves room for the key "new" and three session requests of 30 bytes each.
        let some = core.inheritedEntries(bytesMax: 100) { $0 }
        table = Table()
        table.perform(some.changes)
        for heir in [some.core, try table.restored()] {
            #expect(heir.check(.key("new"), at: 0) == .known(.message(9)))
            #expect(heir.check(.key("old"), at: 0) == .known(.destroyed))
            for sequence in UInt64(1)...10 {
                let kept = DeduplicationCore.CheckResult.known(.reply([UInt8(sequence)]))
                #expect(heir.check(Self.request(sequence), at: 0) == (sequence > 7 ? kept : .expired))
            }
            #expect(heir.check(Self.request(11), at: 0) == .new)
        }
    }

    @Test("A13: one large response does not keep a new actor from taking over older ones")
    func largeResponseDoesNotBlockInheritance() {
        var core = DeduplicationCore()
        _ = core.record(.key("small"), .reply([1]), at: 1)
        _ = core.record(.key("large"), .reply([UInt8](repeating: 0, count: 200)), at: 2)
        let heir = core.inheritedEntries(bytesMax: 100) { $0 }.core
        #expect(heir.check(.key("small"), at: 0) == .known(.reply([1])))
        #expect(heir.check(.key("large"), at: 0) == .known(.destroyed))
    }

    @Test("A11: the action turns of earlier releases stay readable")
    func actionTurnEncodingIsStable() throws {
        for bytes: [UInt8] in [[1, 0xAC, 2, 2, 7, 8], [2, 0xAC, 2, 2, 7, 8, 1, 2, 0, 1, 1]] {
            let turn: ActionTurn = try ActionTurn.decode(bytes)
            #expect(turn.committedAt == 300 && turn.value == [7, 8])
        }
        #expect(throws: WireError.self) { try ActionTurn.decode([3, 0xAC, 2, 2, 7, 8, 0]) }
        #expect(throws: WireError.self) { try ActionTurn.decode([1, 0xAC, 2, 2, 7, 8, 9]) }
        let key = RequestIdentityID.key("k")
        #expect(try ActionTurn.request(inID: [2, 2, 0x6B, 0, 3]) == key)
        #expect(try ActionTurn.request(inID: [2, 2, 0x6B, 1, 0xC3, 0xA9]) == key)
        var core = DeduplicationCore()
        #expect(core.record(key, .destroyed, at: 1) == [.put(id: [2, 0x6B], [1, 1, 2])])
        try core.restore(id: [2, 0x6C], value: [1, 1, 2])
        #expect(core.check(.key("l"), at: 0) == .known(.destroyed))
    }
}
