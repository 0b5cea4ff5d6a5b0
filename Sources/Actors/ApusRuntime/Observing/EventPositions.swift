import ApusWorkflowCore

/// The position of a retained event: the actor's identifier and the event's sequence number.
struct EventCursor: Hashable, LosslessStringConvertible {
    /// The actor's identifier, which changes if it is recreated; 0 if the actor did not exist.
    var actorID: UInt64
    var number: UInt64

    init(actorID: UInt64, number: UInt64) {
        self.actorID = actorID
        self.number = number
    }

    init?(_ text: String) {
        guard let numbers = text.dottedNumbers(2) else { return nil }
        self.init(actorID: numbers[0], number: numbers[1])
    }

    var description: String { "\(actorID).\(number)" }
}

/// The position up to which an observer has received the changes of an actor and its run's history.
///
/// Entries are updated in place and partition time is monotonic, so an entry's modification time shows
/// whether the observer has seen it.
struct ChangeCursor: Hashable, LosslessStringConvertible {
    /// The actor's identifier; 0 if the actor did not exist.
    var actorID: UInt64 = 0
    /// The time of the last management command. A command can delete entries and reuse their numbers, so an
    /// observer that missed one receives the full history again.
    var lastCommandTime: UInt64 = 0
    /// The modification time up to which the observer has received entries. `sequence` breaks ties.
    var time: UInt64 = 0
    var sequence: UInt64 = 0
    /// A new phase changes the states of rollbacks without rewriting their entries, so an observer that
    /// missed it also receives the full history.
    var rollbackPhase: RollbackPhase = .proceeding

    init(actorID: UInt64 = 0, lastCommandTime: UInt64 = 0) {
        self.actorID = actorID
        self.lastCommandTime = lastCommandTime
    }

    init?(_ text: String) {
        guard let numbers = text.dottedNumbers(4) ?? text.dottedNumbers(5),
            let phase = RollbackPhase(rawValue: numbers.dropFirst(4).first ?? 0)
        else { return nil }
        rollbackPhase = phase
        actorID = numbers[0]
        lastCommandTime = numbers[1]
        time = numbers[2]
        sequence = numbers[3]
    }

    var description: String {
        let suffix: String = rollbackPhase == .proceeding ? "" : ".\(rollbackPhase.rawValue)"
        return "\(actorID).\(lastCommandTime).\(time).\(sequence)" + suffix
    }

    func isBefore(_ change: HistoryChanges.Change) -> Bool {
        (time, sequence) < (change.time, change.entry.sequence)
    }

    /// Whether both cursors refer to the same history, so that an incremental update is enough.
    func hasSameHistory(as other: ChangeCursor) -> Bool {
        actorID == other.actorID && lastCommandTime == other.lastCommandTime
            && rollbackPhase == other.rollbackPhase
    }
}

extension String {
    fileprivate func dottedNumbers(_ count: Int) -> [UInt64]? {
        let numbers = split(separator: ".", maxSplits: count, omittingEmptySubsequences: false)
            .compactMap { UInt64($0) }
        return numbers.count == count ? numbers : nil
    }
}
