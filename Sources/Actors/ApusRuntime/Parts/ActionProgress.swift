import ApusActorCore
import DequeModule

/// The turns and waits that one execution of an asynchronous action has reached.
struct ActionProgress {
    /// Identifies operations by their names, or else by their order.
    struct Names {
        private var unnamedCount: UInt64 = 0
        private var given: Set<[UInt8]> = []

        var isEmpty: Bool { unnamedCount == 0 && given.isEmpty }

        /// Assigns an identifier to the next operation. Throws if the action has already used `name`.
        mutating func next(_ name: String?, of noun: String) throws -> ActionTurn.Name {
            guard let name else {
                unnamedCount += 1
                return .ordinal(unnamedCount)
            }
            let isNew: Bool = given.insert(Array(name.utf8)).inserted
            guard isNew else { throw TurnNameReused(name: name, noun: noun) }
            return .given(name)
        }
    }

    private static let unstoredBytesMax: Int = 256 << 10

    var turns: Names = Names()
    var waits: Names = Names()
    /// The outcomes that earlier executions have recorded. Nil until the first wait.
    var recordedWaits: [[UInt8]: Bool]?
    /// The waits that the next turn records.
    private var endedWaits: Deque<ActionTurn.Wait> = []
    /// The turns of a request without an identity, which a handover stores. Nil if they are too large.
    private(set) var unstoredTurns: [(name: ActionTurn.Name, turn: ActionTurn)]? = []
    private var unstoredByteCount: Int = 0

    mutating func waitEnded(_ name: ActionTurn.Name, wasMet: Bool) {
        if endedWaits.count == ActionTurn.waitsMax { endedWaits.removeFirst() }
        endedWaits.append(ActionTurn.Wait(name: name.encoded, wasMet: wasMet))
    }

    mutating func takeEndedWaits() -> [ActionTurn.Wait] { Array(exchange(&endedWaits, with: [])) }

    mutating func keep(_ turn: ActionTurn, named name: ActionTurn.Name) {
        unstoredByteCount += 64 + turn.value.count + turn.waits.reduce(0) { $0 + $1.name.count }
        if unstoredByteCount > Self.unstoredBytesMax { unstoredTurns = nil }
        unstoredTurns?.append((name, turn))
    }
}

/// The error thrown when an action uses the same name for two turns, or for two waits.
private struct TurnNameReused: Error, CustomStringConvertible {
    let name: String
    let noun: String
    var description: String { "the action already has a \(noun) named \"\(name)\"" }
}
