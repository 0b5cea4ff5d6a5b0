import ApusActorCore
import Testing

@Suite("The identifiers and outcomes of recorded waits")
struct RecordedWaitsTests {
    private func recorded(_ waits: [(ActionWaitID, wasMet: Bool, turn: String)]) -> RecordedWaits {
        var recorded = RecordedWaits()
        for (id, wasMet, turn) in waits {
            recorded.add([ActionTurn.Wait(name: id.encoded, wasMet: wasMet)], of: .given(turn))
        }
        return recorded
    }

    @Test("Identifiers keep their stored bytes")
    func identifiersHaveGoldenBytes() {
        let golden: [(ActionWaitID, [UInt8])] = [
            (.ordinal(5), [0, 5]), (.named("a"), [1, 97]),
            (.located(5, location: 7), [2, 5, 7, 0, 0, 0, 0, 0, 0, 0]), (.committing(2, turn: 5), [3, 2, 5]),
        ]
        for (id, bytes) in golden { #expect(id.encoded == bytes && ActionWaitID(encoded: bytes) == id) }
        #expect(ActionWaitID(encoded: [4, 5]) == nil && ActionWaitID(encoded: [2, 5]) == nil)
    }

    @Test("A wait ignores an outcome that was stored without a location")
    func outcomeWithoutLocationIsIgnored() {
        let waits = recorded([(.located(1, location: 7), true, "a"), (.ordinal(2), true, "b")])
        #expect(waits.outcome(of: .located(1, location: 7)) { _ in false } == true)
        #expect(waits.outcome(of: .located(2, location: 7)) { _ in false } == nil)
    }

    @Test("If two attempts have recorded one position, only the outcome of an unreached turn applies")
    func passedTurnSelectsTheOutcome() {
        let waits = recorded([(.ordinal(1), true, "reserve"), (.ordinal(1), false, "release")])
        #expect(waits.outcome(of: .ordinal(1)) { $0 == .given("reserve") } == false)
        #expect(waits.outcome(of: .ordinal(1)) { _ in false } == nil)
    }

    @Test("Two spellings of a name identify two waits, as they identify two turns")
    func namesAreComparedByBytes() {
        let waits = recorded([(.named("caf\u{E9}"), true, "a")])
        #expect(waits.outcome(of: .named("caf\u{E9}")) { _ in false } == true)
        #expect(waits.outcome(of: .named("cafe\u{301}")) { _ in false } == nil)
    }

    @Test("A turn also stores each outcome as 0.10 does, and this release ignores those entries")
    func aliasesServeOnlyTheOlderRelease() {
        let ids: [ActionWaitID] = [.committing(1, turn: 4), .named("a"), .located(2, location: 7)]
        let waits = ids.map { ActionTurn.Wait(name: $0.encoded, wasMet: false) }
        let stored: [ActionTurn.Wait] = RecordedWaits.addingAliases(to: waits)
        #expect(stored == waits + [[0, 1], [0, 2]].map { ActionTurn.Wait(name: $0, wasMet: false) })
        var recorded = RecordedWaits()
        recorded.add(stored, of: .given("end"))
        #expect(recorded.outcome(of: .committing(3, turn: 4)) { _ in false } == false)
        #expect(recorded.outcome(of: .ordinal(1)) { _ in false } == nil)
        #expect(!recorded.hasTimeout(at: 2) { _ in false })
    }

    @Test("The entries for 0.10 never exceed the limit of a turn", arguments: [512, 513, 1_024])
    func aliasesFitTheLimit(count: UInt64) {
        let ids: [ActionWaitID] = (1...count).map { .located($0, location: 7) }
        let waits = ids.map { ActionTurn.Wait(name: $0.encoded, wasMet: true) }
        let stored: [ActionTurn.Wait] = RecordedWaits.addingAliases(to: waits)
        #expect(stored.count == ActionTurn.waitsMax && stored.starts(with: waits))
    }

    @Test("A committing wait keeps a timeout that 0.10 has recorded by its position")
    func earlierTimeoutIsKept() {
        let waits = recorded([(.ordinal(1), false, "a"), (.located(2, location: 7), false, "a")])
        #expect(waits.hasTimeout(at: 1) { _ in false })
        #expect(!waits.hasTimeout(at: 1) { _ in true })
        #expect(!waits.hasTimeout(at: 2) { _ in false })
    }
}
