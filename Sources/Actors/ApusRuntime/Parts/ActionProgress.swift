import Apus
import ApusActorCore
import DequeModule

/// The turns and waits that one execution of an asynchronous action has reached.
struct ActionProgress {
    /// Identifies operations by their names, or else by their order.
    struct Names {
        private var unnamedCount: UInt64 = 0
        private var given: Set<[UInt8]> = []

        var isEmpty: Bool { unnamedCount == 0 && given.isEmpty }

        func contains(_ name: ActionTurn.Name) -> Bool {
            switch name {
            case .ordinal(let number): number <= unnamedCount
            case .given(let name): given.contains(Array(name.utf8))
            }
        }

        /// Assigns an identifier to the next operation. Throws if the action has already used `name`, even
        /// for a turn that committed nothing. Otherwise a retry of that turn would receive its fallback's
        /// record, and report changes that were never made.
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

    /// A wait that the execution has reached.
    struct ReachedWait {
        /// Nil if a retry cannot recognize the wait.
        var id: ActionWaitID?
        /// The turn of a wait with `commit:`.
        var turn: ActionTurn.Name?
        /// The outcome that an earlier execution has recorded for this wait.
        var outcome: Bool?
    }

    struct EndedWait {
        let id: ActionWaitID
        let wasMet: Bool
    }

    var turns: Names = Names()
    private var waits: Names = Names()
    /// The outcomes that earlier executions have recorded. Nil until the first wait.
    var recordedWaits: RecordedWaits?
    /// The waits that the next turn records.
    private var endedWaits: Deque<EndedWait> = []

    /// Identifies the next wait, and finds its recorded outcome (A11).
    mutating func reach(_ request: ActionWaitRequest) throws -> ReachedWait {
        let name: ActionTurn.Name = try waits.next(request.name, of: "wait")
        var wait = ReachedWait()
        // Take the turn's position even if the wait times out, so that later turns never shift.
        if request.commit != nil { wait.turn = try turns.next(request.name, of: "turn") }
        switch (name, wait.turn) {
        case (.given(let name), _): wait.id = .named(name)
        case (.ordinal(let position), .ordinal(let turn)?): wait.id = .committing(position, turn: turn)
        case (.ordinal(let position), _): wait.id = request.location.map { .located(position, location: $0) }
        }
        guard let recordedWaits else { return wait }
        wait.outcome = wait.id.flatMap { recordedWaits.outcome(of: $0, isPassed: turns.contains) }
        guard wait.outcome == nil, case .ordinal(let position) = name else { return wait }
        if wait.turn != nil, recordedWaits.hasTimeout(at: position, isPassed: turns.contains) {
            wait.outcome = false
        }
        return wait
    }

    mutating func waitEnded(_ id: ActionWaitID, wasMet: Bool) {
        if endedWaits.count == ActionTurn.waitsMax { endedWaits.removeFirst() }
        endedWaits.append(EndedWait(id: id, wasMet: wasMet))
    }

    mutating func takeEndedWaits() -> [ActionTurn.Wait] {
        let ended: [ActionTurn.Wait] = exchange(&endedWaits, with: []).map { wait in
            ActionTurn.Wait(name: wait.id.encoded, wasMet: wait.wasMet)
        }
        return RecordedWaits.addingAliases(to: ended)
    }
}

/// The error thrown when an action uses the same name for two turns, or for two waits.
private struct TurnNameReused: Error, CustomStringConvertible {
    let name: String
    let noun: String

    var description: String {
        let problem: String = "the action already has a \(noun) named \"\(name)\""
        return noun == "turn" ? "\(problem); \(ActionWarnings.adviceForAlternativeTurns)" : problem
    }
}
