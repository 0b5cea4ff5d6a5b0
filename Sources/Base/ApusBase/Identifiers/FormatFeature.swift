/// A capability that needs the newest format version, because the previous release cannot read its data or
/// messages.
///
/// Code checks a feature with `FormatVersion.supports(_:)` instead of comparing version numbers. List each
/// feature in docs/internals/formats.md.
package enum FormatFeature: Hashable, Sendable, CaseIterable {
    /// A value that a job emits publishes its blobs.
    case emittedBlobs
    /// A subscriber receives retained events in pages.
    case pagedEvents
    /// A connection stores the digest of its claims.
    case connectionClaims
    /// The partition map stores the first message era.
    case mappedFirstEra
    /// The entry of a race stores whether it is a deadline or a `run(until:)`.
    case branchRoles
    /// An operation lists the schedules of an actor with their inputs.
    case schedulePages
    /// A step records whether an attempt had an unknown outcome, if its failures do not show that.
    case unknownOutcomes
    /// A response between actors follows its sender's earlier messages.
    case orderedResponses
    /// A dead letter records whether its sender has received an error, and the work that it would repeat.
    case unreversedWork
    /// A firing stores the seed of its idempotency key.
    case firingKeySeeds
    /// A run records from which history entry on it has stored all generated values.
    case countedEntries
    /// A destroyed actor remains until its due rollbacks have ended.
    case postponedDestruction
    /// The complete response of an `onRequest` handler that has made a change is stored for retries.
    case recordedResponses
    /// A failed firing and a resent call keep the idempotency key of their action.
    case repeatedActionKeys
    /// A step is marked as irreversible, and a run stores a cancellation that waits for such a step.
    case irreversibleSteps
    /// A failed step records whether it was limited to one attempt.
    case singleAttempts
    /// A restart or a rewind that waits for rollbacks stores that it discards messages.
    case discardedMessages
    /// A schedule stores that its kind declares it.
    case declaredSchedules
    /// The operation `run-missed-time`.
    case missedTimeFirings
    /// The operation `call-internal`.
    case internalCalls
    /// A run's next job starts in the slot of its previous one.
    case nextJobs
    /// A stream stores which values of a job precede its last checkpoint.
    case checkpointedValues

    /// The oldest format version that supports the feature.
    package var firstVersion: FormatVersion { .v11 }
}

extension FormatVersion {
    /// Whether a node may write and send the formats of `feature` at this version.
    package func supports(_ feature: FormatFeature) -> Bool { self >= feature.firstVersion }
}
