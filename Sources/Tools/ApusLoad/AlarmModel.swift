/// The final state of a timer actor. Times are microseconds since 1970, by the clock of its partition.
package struct VerifiedAlarm: Hashable, Sendable, Decodable {
    package var setAt: UInt64
    package var dueAt: UInt64
    package var firedAt: [UInt64]
}

/// Verifies that each timer fires exactly once, and not before it is due.
package struct AlarmModel: Sendable {
    package enum Outcome: UInt8, Sendable { case notRequested, set, refused, unknown }

    private struct Record: Sendable {
        var delayMillis: UInt32 = 0
        var outcome = Outcome.notRequested
    }

    private var records: [Record] = []
    package private(set) var firedCount = 0
    package private(set) var missingCount = 0
    package private(set) var duplicateCount = 0
    /// How late each timer fired, in microseconds and in no particular order.
    package private(set) var lateness: [UInt32] = []

    package var count: Int { records.count }
    package func count(_ outcome: Outcome) -> Int { records.count { $0.outcome == outcome } }

    package mutating func recordOutcome(_ number: Int, delayMillis: Int, _ outcome: Outcome) {
        while records.count <= number { records.append(Record()) }
        records[number] = Record(delayMillis: UInt32(clamping: delayMillis), outcome: outcome)
    }

    /// Whether the timer was acknowledged, and therefore must exist.
    package func isSet(_ number: Int) -> Bool { records[number].outcome == .set }

    /// Checks a timer's final state `end`, which is nil if its actor does not exist. `actor` is the name to
    /// use in violation messages.
    package mutating func judge(
        _ number: Int, _ actor: String, _ end: VerifiedAlarm?, _ verdict: inout LoadFindings
    ) {
        guard let end else {
            guard isSet(number) else { return }
            missingCount += 1
            return verdict.recordLost("\(actor): expected a timer, found nothing")
        }
        if records[number].outcome == .refused {
            verdict.recordDuplicate("\(actor): expected no timer because the request was rejected, found one")
        }
        let due = end.setAt + UInt64(records[number].delayMillis) * 1_000
        if end.dueAt != due {
            verdict.recordLost("\(actor): expected to be due at \(due), found \(end.dueAt)")
        }
        guard let first = end.firedAt.first else {
            missingCount += 1
            return verdict.recordLost("\(actor): expected one firing, found none")
        }
        firedCount += 1
        if end.firedAt.count > 1 {
            duplicateCount += 1
            verdict.recordDuplicate("\(actor): expected one firing, found \(end.firedAt.count)")
        }
        if first < due {
            verdict.recordEarly("\(actor): expected to fire at \(due) or later, found \(first)")
        } else {
            lateness.append(UInt32(clamping: first - due))
        }
    }
}
