/// The rules of replication (`docs/internals/invariants.md`) that the model can switch off.
///
/// R16 (one map) is about placement and has no counterpart here.
package struct Rules: OptionSet, Hashable, Sendable {
    package let rawValue: UInt32
    package init(rawValue: UInt32) { self.rawValue = rawValue }

    private init(number: UInt32) { rawValue = 1 << number }

    /// R1: an entry is committed once it is durable on every ISR member and every node that is being added.
    package static let commitNeedsEveryMember = Rules(number: 1)
    /// R2: an owner removes a member only through the control plane.
    package static let isrThroughControlPlane = Rules(number: 2)
    /// R3: from the moment an addition is requested, the new member's acknowledgement is needed.
    package static let maximalISR = Rules(number: 3)
    /// R4: a new owner is a member of the ISR.
    package static let promoteFromISR = Rules(number: 4)
    /// R5: a restarted process never resumes an epoch.
    package static let oneIncarnationPerEpoch = Rules(number: 5)
    /// R6: a follower acknowledges only durable entries.
    package static let acknowledgeAfterSync = Rules(number: 6)
    /// R7: a log is truncated at the first (epoch, index) mismatch, never at a commit index.
    package static let truncateByMatch = Rules(number: 7)
    /// R8: acknowledgements and ISR addition requests include the ID of the replica's store.
    package static let identitiesInChanges = Rules(number: 8)
    /// R9: a learner may be added only after it has caught up to the start of the owner's epoch.
    package static let caughtUpPastEpochStart = Rules(number: 9)
    /// R10: a replica that already has an entry acknowledges it only once it is durable.
    package static let flushBeforeDuplicateAck = Rules(number: 10)
    /// R11: ownership is granted to a specific store, and is revoked if the node restarts with a different
    /// one.
    package static let grantsNameStore = Rules(number: 11)
    /// R12: the owner identifies members by (node, store). A new store learns the epoch before it responds.
    package static let membersNameStore = Rules(number: 12)
    /// R13: a log that lost its tail is not trusted.
    package static let distrustTruncatedLog = Rules(number: 13)
    /// R14: a failed write of the journal ends the process.
    package static let stopOnJournalError = Rules(number: 14)
    /// R15: a disk with an older incarnation is rejected.
    package static let rejectOlderIncarnation = Rules(number: 15)
    /// R17: a write is acknowledged only after it is committed.
    package static let outputGate = Rules(number: 17)
    /// R18: an epoch is durable before any message is sent in it.
    package static let epochIsDurable = Rules(number: 18)
    /// R19: only the current owner can remove a member from the ISR, and only while the owner's log is
    /// intact.
    package static let onlyOwnerShrinksISR = Rules(number: 19)

    /// R20: an owner that cannot prove its log complete starts only if no other member has a newer log.
    package static let checkLogsBeforeEpoch = Rules(number: 20)
    /// R31: the ISR keeps `inSyncMin` members with complete logs, even if they do not respond.
    package static let keepMinimum: Rules = Rules(number: 31)

    package static let all: Rules = [
        .commitNeedsEveryMember, .isrThroughControlPlane, .maximalISR, .promoteFromISR,
        .oneIncarnationPerEpoch,
        .acknowledgeAfterSync, .truncateByMatch, .identitiesInChanges, .caughtUpPastEpochStart,
        .flushBeforeDuplicateAck, .grantsNameStore, .membersNameStore, .distrustTruncatedLog,
        .stopOnJournalError,
        .rejectOlderIncarnation, .outputGate, .epochIsDurable, .onlyOwnerShrinksISR, .checkLogsBeforeEpoch,
        .keepMinimum,
    ]

    /// The invariant codes of the rules, such as "R4 R7".
    package var names: String {
        (1...31).filter { contains(Rules(number: $0)) }.map { "R\($0)" }.joined(separator: " ")
    }
}
