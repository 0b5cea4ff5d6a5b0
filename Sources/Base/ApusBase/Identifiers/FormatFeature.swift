/// A capability that needs a minimum format version, because older nodes cannot read its data or messages.
///
/// Code checks a feature with `FormatVersion.supports(_:)` instead of comparing version numbers. To add a
/// feature, declare it under the unreleased version, and list it in `firstVersion` and in
/// docs/internals/formats.md.
package enum FormatFeature: Hashable, Sendable, CaseIterable {
    // MARK: Version 2

    /// Stored access tokens.
    case accessTokens
    /// State changes that are stored as deltas.
    case stateEdits
    /// Child runs, management commands and stored quarantines.
    case runManagement
    /// Databases and schedules, regardless of the data that an actor already has.
    case versionedStorage
    /// Every member understands requests to renew a certificate.
    case certificateRenewal

    // MARK: Version 3

    /// Data directories record their version, and a command raises it.
    case markedDirectories
    /// Durable streams.
    case streams
    /// The tool calls of agents.
    case agents
    /// Connections to actors.
    case connections
    /// Search attributes and the search index.
    case search
    /// Retention periods and exemptions.
    case retention
    /// Limits and the claims of steps.
    case limits
    /// A run's request to the queue of another actor.
    case queueRequests
    /// The token scopes `follow` and `cancel`.
    case followAndCancelScopes
    /// Calls of internal actions.
    case internalActions
    /// Changes that span several journal records.
    case splitRecords
    /// An idempotency key is bound to its request.
    case requestFingerprints
    /// A queued message records its key, its sender and its first number.
    case messageOrigins
    /// Actors and messages store their trace context.
    case traces
    /// Extended cron syntax and time zone names.
    case extendedSchedules
    /// The idempotency keys of steps, calls and firings depend on their inputs.
    case workDigests
    /// A run records its parent and its callers.
    case runLinks
    /// A run record lists its unfinished joins and races.
    case openOperations
    /// A rewind or a restart waits for a rollback.
    case postponedCommands

    // MARK: Version 4

    /// Blobs.
    case blobs
    /// State migrations.
    case stateMigrations
    /// The checksums of applied SQL migrations.
    case migrationChecksums
    /// A turn calls, creates or destroys another actor.
    case callsFromTurns
    /// Several rates or limits for one step, priorities, receipts and a separate message flow.
    case extendedLimits
    /// A request to a queue has a delay, a priority or a key.
    case requestOptions
    /// The filter `attention`.
    case attentionFilter
    /// The owner checks the conditions of a deletion.
    case conditionalDeletion
    /// A message records that its sender lacks the target's kind.
    case unregisteredTargets
    /// A `forEach` records the identities of its items.
    case itemIdentities
    /// Every voter stores the authority key.
    case sharedAuthority
    /// A node deletes a moved partition with the owner's consent.
    case replicaRelease

    // MARK: Version 5

    /// Remote steps and the token scope `work`.
    case remoteSteps
    /// Waiting steps are stored only on disk.
    case pagedWaiters
    /// The partition map marks slow nodes.
    case slowNodes
    /// A new cluster waits for its nodes before it places partitions.
    case stagedBootstrap
    /// The filter `setAsideValues`.
    case setAsideFilter
    /// A continuous backup records heartbeats, clocks and the map version.
    case backupHeartbeats

    // MARK: Version 6

    /// Each page of a state store has a checksum.
    case pageChecksums
    /// A journal mentions each partition that has data.
    case completeJournals
    /// A member replaces its damaged store.
    case storeReplacement
    /// Nodes report disk space, broken links and damage.
    case nodeReports
    /// A remote step has a limit.
    case limitedRemoteSteps
    /// A remote step records the task, worker and outcome of its jobs.
    case jobDetails
    /// A run waits for a condition on the state.
    case conditionWaits
    /// A history is read in pages.
    case pagedHistories
    /// Undelivered messages keep their options, and can be found, resent and discarded.
    case undeliveredMessages
    /// A failure records the description of its error.
    case errorDescriptions
    /// A run withdraws its wait for another run.
    case waitWithdrawals

    // MARK: Version 7

    /// History records the inputs of steps.
    case stepInputs
    /// A step keeps its result and the error of its failed commit.
    case commitRecovery
    /// A cancelled run retries its failed rollbacks.
    case cancelledRunRecovery
    /// Every queue keeps its failed messages.
    case defaultDeadLetters
    /// The undelivered messages of a destroyed sender are kept.
    case undeliveredTransfers
    /// An unfinished resend continues after a restart.
    case storedResends
    /// Message numbers grow with the sender's epoch.
    case messageEras
    /// A search groups by `target`.
    case targetGroups
    /// Queues on disk, and the filter `backlog`.
    case pagedQueues
    /// An operator purges a queue.
    case queuePurges
    /// Replicas compare their contents, and report differences.
    case replicaComparison
    /// Nodes report their SQLite version and the number of set-aside copies.
    case extendedNodeReports
    /// A continuous backup writes heartbeats and expiry times to new files.
    case rotatedBackupFiles
    /// A store saves its page ledger and its scan position.
    case savedScans

    // MARK: Version 8

    /// An operator fails or completes a retrying step.
    case stepSettlement
    /// An operator skips the message that a consumer holds.
    case messageSkips
    /// A dead letter is redelivered with another body.
    case correctedRedelivery
    /// History records the last log lines of a step.
    case stepLogs
    /// A dead letter records its error.
    case deadLetterErrors
    /// Failed rollbacks are stored, listed, retried and resolved.
    case owedRollbacks
    /// The option `rollback` of a restart or a rewind, and previews of most commands.
    case commandOptions
    /// A run records that a changed input stalled it.
    case acceptedInputs
    /// A finished branch marks its messages as processed.
    case processedBranches
    /// History records the name and argument of a compensated call.
    case callArguments
    /// A rollback awaits the calls of its turn.
    case rollbackCalls
    /// A node records its commit positions when it stops.
    case stopRecords
    /// A replica saves the records that may have been committed.
    case uncertainTails
    /// A request fingerprint hashes numbers by value.
    case numericFingerprints
    /// A schedule records its pause and its last outcome.
    case scheduleStatuses
    /// The filters `owedRollback`, `fullQueue` and `failedSchedule`.
    case extendedAttention

    // MARK: Version 9

    /// A preview of `recover`.
    case recoveryPreviews
    /// A run reports which commands can help it.
    case advice
    /// A child run starts as part of its parent's saga.
    case childRollbacks
    /// An operator completes a rollback that is not retrying.
    case rollbackCompletion
    /// A failed branch or run keeps its original error.
    case errorValues
    /// History distinguishes a released message from an answered one.
    case releasedMessages
    /// The saved partition map has a checksum.
    case savedMapChecksums
    /// The filter `key` in a cluster.
    case keyFilter
    /// Reports and exports of many actors.
    case exports
    /// A restored copy is held.
    case holds

    // MARK: Version 10

    /// A child records that its parent compensated or ended it, and the parent records the child's outcome.
    case compensatedChildren
    /// Cancelling a failed run closes it.
    case closedProblems
    /// A loop records its pruned rollbacks.
    case prunedRollbacks
    /// History records generated values.
    case generatedValueCounts
    /// An action's successful wait is recorded.
    case recordedActionWaits
    /// A slow replica leaves the in-sync set.
    case slowReplicasLeave
    /// A new cluster waits until its nodes hold all shares of a restore.
    case restoreShares

    // MARK: Version 11

    /// A value that a job emits publishes its blobs.
    case emittedBlobs
    /// A connection stores the digest of its claims.
    case connectionClaims
    /// The partition map stores the first message era.
    case mappedFirstEra

    /// The oldest format version that supports the feature. It never changes after a release.
    package var firstVersion: FormatVersion {
        switch self {
        case .accessTokens, .stateEdits, .runManagement, .versionedStorage, .certificateRenewal:
            .v2
        case .markedDirectories, .streams, .agents, .connections, .search, .retention, .limits,
            .queueRequests, .followAndCancelScopes, .internalActions, .splitRecords, .requestFingerprints,
            .messageOrigins, .traces, .extendedSchedules, .workDigests, .runLinks, .openOperations,
            .postponedCommands:
            .v3
        case .blobs, .stateMigrations, .migrationChecksums, .callsFromTurns, .extendedLimits, .requestOptions,
            .attentionFilter, .conditionalDeletion, .unregisteredTargets, .itemIdentities, .sharedAuthority,
            .replicaRelease:
            .v4
        case .remoteSteps, .pagedWaiters, .slowNodes, .stagedBootstrap, .setAsideFilter, .backupHeartbeats:
            .v5
        case .pageChecksums, .completeJournals, .storeReplacement, .nodeReports, .limitedRemoteSteps,
            .jobDetails, .conditionWaits, .pagedHistories, .undeliveredMessages, .errorDescriptions,
            .waitWithdrawals:
            .v6
        case .stepInputs, .commitRecovery, .cancelledRunRecovery, .defaultDeadLetters, .undeliveredTransfers,
            .storedResends, .messageEras, .targetGroups, .pagedQueues, .queuePurges, .replicaComparison,
            .extendedNodeReports, .rotatedBackupFiles, .savedScans:
            .v7
        case .stepSettlement, .messageSkips, .correctedRedelivery, .stepLogs, .deadLetterErrors,
            .owedRollbacks, .commandOptions, .acceptedInputs, .processedBranches, .callArguments,
            .rollbackCalls, .stopRecords, .uncertainTails, .numericFingerprints, .scheduleStatuses,
            .extendedAttention:
            .v8
        case .recoveryPreviews, .advice, .childRollbacks, .rollbackCompletion, .errorValues,
            .releasedMessages, .savedMapChecksums, .keyFilter, .exports, .holds:
            .v9
        case .compensatedChildren, .closedProblems, .prunedRollbacks, .generatedValueCounts,
            .recordedActionWaits, .slowReplicasLeave, .restoreShares:
            .v10
        case .emittedBlobs, .connectionClaims, .mappedFirstEra:
            .v11
        }
    }
}

extension FormatVersion {
    /// Whether a node may write and send the formats of `feature` at this version.
    package func supports(_ feature: FormatFeature) -> Bool { self >= feature.firstVersion }
}
