// Every error that Apus reports. `make reference` generates docs/reference/errors.md from this file: the
// comment of each code is its cause, and the last argument is its remedy.
extension ActorError.Code {
    /// The actor does not exist, and the request does not create it.
    public static let actorNotFound = Self(
        "actor.not_found", 404, "Check the key, or create the actor first.")
    /// The node's registry has no such kind.
    public static let kindNotFound = Self(
        "actor.kind_not_found", 404,
        "Use a kind from `metadata.known`, or deploy a program that registers the kind.")
    /// The kind declares no such action.
    public static let actionNotFound = Self(
        "actor.action_not_found", 404, "Use an action from `metadata.known`.")
    /// An input, a message or a parameter has the wrong type or value.
    public static let validationFailed = Self(
        "actor.validation_error", 400, "Correct the value named in `metadata.field`.")
    /// You asked to create an actor that already exists, or a run started it with another input.
    public static let duplicateKey = Self(
        "actor.duplicate_key", 409, "Use the existing actor, or choose another key.")
    /// The actor was destroyed before the request completed.
    public static let actorDestroyed = Self(
        "actor.destroyed", 410, "Create the actor again if you still need it.")
    /// An asynchronous action exceeded `ActorOptions.actionTimeout`. It had made no change, or is declared
    /// idempotent.
    public static let actionTimedOut = Self(
        "actor.action_timed_out", 504, retry: .later,
        "Retry with the same idempotency key, raise the timeout, or move the work into a run.")
    /// A crash, a move, a timeout, a trap or an unexpected error ended an asynchronous action after it had
    /// committed a turn or called an action. Those changes remain, and the request never executes again.
    public static let actionInterrupted: Self = Self(
        "actor.action_interrupted", 409,
        "Check the action's effects before you send a new request. `metadata.cause` has the reason.")
    /// The actor's code trapped or blocked its thread. The turn changed nothing.
    public static let codeTrapped = Self(
        "actor.code_trapped", 500, "Find the location in the node's log and fix the code.")
    /// The actor's code trapped or blocked a thread repeatedly, so the node no longer runs it.
    public static let actorQuarantined = Self(
        "actor.quarantined", 503, "Deploy a fix, then run `apus actors release` or `apus runs recover`.")
    /// An operator or a restore parked the actor, or its `onWake` threw an error.
    public static let actorParked = Self(
        "actor.parked", 503,
        "Run `apus actors release`, or `apus backup release` after a restore with `--hold`.")
    /// The stored state cannot be decoded as the kind's `State`.
    public static let stateUnreadable = Self(
        "actor.state_unreadable", 503, "Deploy a compatible type. The node's log names the field.")
    /// A migration of the actor's database failed, or newer code has migrated it.
    public static let databaseUnreadable = Self(
        "actor.database_unreadable", 503, "Read the node's log, then deploy corrected migrations.")
    /// The run that reads this queue has ended. The message will not be processed.
    public static let runEnded = Self(
        "actor.run_ended", 400, "Send to another actor, or run `apus runs restart`.")
    /// The run that you awaited failed.
    public static let runFailed = Self(
        "actor.run_failed", 409,
        "Inspect it with `apus runs show`, fix the cause, then run `apus runs recover`.")
    /// The run that you awaited was cancelled.
    public static let runCancelled = Self(
        "actor.run_cancelled", 409, "Run `apus runs restart` if you need its result.")
    /// The run cannot be recovered, rewound or rolled back as requested, for example because it was already
    /// rolled back.
    public static let notRecoverable = Self(
        "actor.not_recoverable", 409,
        "Follow the message. `apus runs restart --rollback` starts the run over.")
    /// The command would repeat an operation whose rollback is owed.
    public static let rollbackOwed = Self(
        "actor.rollback_owed", 409,
        "Retry or resolve each rollback as the message advises, or pass `--abandon`.")
    /// The command would repeat an effect, discard a rollback or reuse a message, and its request does not
    /// accept that. Nothing was changed.
    public static let acceptanceRequired = Self(
        "actor.acceptance_required", 409, "Choose one of the commands that the message lists.")
    /// A step that cannot be retried is in progress.
    public static let notPausable = Self(
        "actor.not_pausable", 409, "Repeat the command after the step finishes.")
    /// The actor cannot be restored now, or the saved image is invalid.
    public static let notRestorable = Self(
        "actor.not_restorable", 409,
        "Follow the message's advice, or check the backup with `apus backup verify`.")
    /// A restore of this actor was interrupted.
    public static let halfRestored = Self("actor.half_restored", 409, "Run `apus actors restore` again.")
    /// The actor threw an error that is not an `ActorError`, or the node failed internally.
    public static let internalError = Self(
        "internal.internal_error", 500,
        "Read the node's log. To show details to callers, throw an `ActorError`.")
    /// The request was executed, but its response is not valid JSON or is nested too deeply.
    public static let unreadableReply = Self(
        "internal.unreadable_reply", 500,
        "Fix the type that the actor returns. Do not repeat the request as a new one.")
    /// The kind declares no such queue.
    public static let queueUnknown = Self("queue.unknown", 404, "Use a queue from `metadata.known`.")
    /// The queue has reached its capacity.
    public static let queueFull = Self(
        "queue.full", 429, retry: .later,
        "Retry later. Check that the run is reading the queue, or raise `capacity`.")
    /// The message waited longer than the queue's `retention` and was dropped.
    public static let messageExpired = Self(
        "queue.message_expired", 410, "Send it again, or raise `retention`.")
    /// An operator cancelled the message before the run took it.
    public static let messageCancelled = Self(
        "queue.message_cancelled", 410, "Send it again if it is still needed.")

    /// The consumer handled the message, but sent no reply.
    public static let messageUnanswered = Self(
        "queue.message_unanswered", 410, "Reply in the body of `consume`, or send without waiting.")
    /// The kind declares no such event.
    public static let eventUnknown = Self("event.unknown", 404, "Use an event from `metadata.known`.")
    /// Too many messages are waiting for delivery to the target's partition.
    public static let outboxFull = Self(
        "outbox.full", 429, retry: .later,
        "Retry later. Look for an unavailable partition.")
    /// An input, message, result or state exceeds the size in `metadata.limit`.
    public static let tooLarge = Self(
        "message.too_large", 413, "Split the value, or store it in the actor's database.")
    /// One turn sent too many messages.
    public static let tooManyMessages = Self(
        "message.too_many", 413, "Spread the messages across several turns.")
    /// A value has too many levels of nested arrays and objects.
    public static let tooDeep = Self("message.too_deep", 413, "Flatten the value.")
    /// The name or rule is invalid, the schedule would never fire, or the kind declares that name.
    public static let scheduleInvalid = Self(
        "schedule.invalid", 400, "Correct the value named in the message.")
    /// A schedule without a name would replace another one of its action.
    public static let scheduleUnnamed = Self(
        "schedule.unnamed", 400, "Pass a different `named:` for each schedule.")
    /// The actor has reached its limit of schedules.
    public static let tooManySchedules = Self(
        "schedule.too_many", 400, "Cancel unused schedules, or spread them across several actors.")
    /// The SQL is invalid or does not match the schema.
    public static let databaseStatement = Self(
        "database.statement", 400, "Correct the statement at the position in the message.")
    /// A row violates a unique index, a foreign key, `NOT NULL` or `CHECK`.
    public static let databaseConstraint = Self(
        "database.constraint", 400, "Correct the data, or handle the conflict with `ON CONFLICT`.")
    /// The statement is not allowed, such as `ATTACH`, or it writes where the database is read-only.
    public static let databaseRefused = Self(
        "database.refused", 400,
        "Remove the statement, or write from a turn. With `apus sql`, pass `--write`.")
    /// The statement exceeds a size or time limit.
    public static let databaseLimit = Self(
        "database.limit", 413, "Add `LIMIT` or an index, or split the work across several turns.")
    /// A value cannot be stored, or a column cannot be decoded as the requested type.
    public static let databaseValue = Self("database.value", 400, "Make the Swift type match the column.")
    /// The database was used after its turn ended or its transaction was rolled back.
    public static let databaseEnded = Self(
        "database.ended", 400, "Use `turn.db` only inside the turn, and stop after an error that rolls back.")
    /// The node could not read the database pages, or ran out of memory.
    public static let databaseUnavailable = Self(
        "database.unavailable", 503, retry: .later,
        "Retry. If the error persists, check the node's disk and memory.")
    /// The database, or the file that you imported, is corrupt.
    public static let databaseDamaged = Self(
        "database.damaged", 400, "Import a valid file, or restore the actor.")
    /// The path, query, headers or body violate the protocol.
    public static let malformedRequest = Self(
        "request.malformed", 400, "Correct the request as the message describes.")
    /// No route matches the path.
    public static let routeNotFound = Self(
        "request.not_found", 404, "Check the path, and percent-encode the key.")
    /// The route does not support this method.
    public static let methodNotAllowed = Self(
        "request.method_not_allowed", 405, "Use a method from the `Allow` header.")
    /// The idempotency key was already used for a different request. Nothing was executed.
    public static let idempotencyKeyReused = Self(
        "request.idempotency_key_reused", 422,
        "Use a new key for each request, and reuse a key only for retries.")
    /// The client's timeout expired before the request started. It was not executed.
    public static let deadlineExceeded = Self(
        "request.deadline_exceeded", 504, retry: .later, "Retry with a longer timeout.")
    /// The client lost its connection repeatedly and stopped retrying. The request may have been executed.
    public static let outcomeUnknown = Self(
        "request.outcome_unknown", 400, "Read the actor's state before you send the request again.")
    /// The client stopped sending in the middle of a request.
    public static let requestTimeout = Self(
        "request.timeout", 408, retry: .later, "Check the network and any proxy, then retry.")
    /// The request line and headers exceed the limit.
    public static let headTooLarge = Self(
        "request.head_too_large", 431, "Remove headers, such as cookies that a proxy forwards.")
    /// A web page called the node from an origin that is not allowed.
    public static let foreignOrigin = Self(
        "request.foreign_origin", 403, "Start the node with `--allow-origin`.")
    /// A node without authentication was called under a domain name that is not allowed.
    public static let foreignHost = Self(
        "request.foreign_host", 403, "Start the node with `--allow-host`, or enable authentication.")
    /// The request body is compressed.
    public static let unsupportedEncoding = Self(
        "request.unsupported_encoding", 415, "Send the body without `Content-Encoding`.")
    /// A request to `/connect` is not a WebSocket upgrade with a supported subprotocol.
    public static let upgradeRequired = Self(
        "request.upgrade_required", 426, "Configure your proxy to forward WebSocket upgrades.")
    /// The request uses an HTTP version other than 1.0 or 1.1.
    public static let versionNotSupported = Self("request.version_not_supported", 505, "Use HTTP/1.1.")
    /// The node no longer stores the result of this repeated request. It was not executed again.
    public static let sessionExpired = Self(
        "session.expired", 410, "Read the actor's state to learn the outcome.")
    /// The connection has reached its limit of subscriptions.
    public static let tooManySubscriptions = Self(
        "session.too_many_subscriptions", 429, retry: .later,
        "End unused subscriptions, or open another connection.")
    /// The WebSocket connection has reached its limit of waiting requests. The request was not executed.
    public static let tooManyWaiting = Self(
        "session.too_many_waiting", 429, retry: .later, "Cancel some requests, or open another connection.")
    /// The token is missing, invalid, expired or revoked.
    public static let unauthenticated = Self("access.unauthenticated", 401, "Send a valid token.")
    /// The token lacks a scope or excludes the actor, the kind's `authorize` rejected the caller, or an
    /// unauthenticated operator command came from another machine.
    public static let forbidden = Self(
        "access.forbidden", 403, "Use a token with the required scope, kinds and keys.")
    /// The caller or the actor exceeded its rate limit.
    public static let rateLimited = Self(
        "access.limited", 429, retry: .after(seconds: 1), "Retry after a second, or raise the limit.")
    /// The token that you tried to revoke does not exist.
    public static let unknownAccessToken = Self(
        "access.unknown_token", 404, "Find its ID with `apus tokens list`.")
    /// You tried to create a token on a node without authentication.
    public static let authenticationDisabled = Self(
        "access.open", 409, "Start the node with `--operator-token-file`.")
    /// This node cannot store tokens.
    public static let tokensUnsupported = Self("access.no_tokens", 409, "Use the operator token.")
    /// The limit of access tokens is reached.
    public static let tooManyTokens = Self("access.full", 409, "Revoke unused tokens.")
    /// The control plane rejected the token change.
    public static let tokenChangeRefused = Self("access.refused", 409, "Follow the message, then retry.")
    /// A webhook request's signature is missing, wrong or too old. No actor was created.
    public static let invalidSignature = Self(
        "webhook.invalid_signature", 400,
        "Check the signing secret and the node's clock, and make sure that no proxy changes the body.")
    /// The webhook's signing secret is empty or malformed, so it rejects every request.
    public static let webhookUnconfigured = Self(
        "webhook.unconfigured", 503, "Restart the node with the provider's signing secret.")
    /// The node has too many pending requests or too large a backlog, or cannot read its storage.
    public static let nodeOverloaded = Self(
        "node.overloaded", 429, retry: .after(seconds: 1),
        "Retry with backoff. If the error persists, check the node's log and metrics, and add capacity.")
    /// The request would add data, and a node that stores the actor is low on disk space.
    public static let diskLow = Self(
        "disk.low", 507, retry: .later,
        "Delete actors with `apus actors delete`, or add disk space. Then retry.")
    /// The node is shutting down.
    public static let nodeStopping = Self(
        "node.stopping", 503, retry: .after(seconds: 1), "Retry on another node, or after the restart.")
    /// The node is still connecting to its cluster.
    public static let nodeStarting = Self("node.starting", 503, retry: .shortly, "Retry shortly.")
    /// `/readyz` found that the node serves requests, but that some replicas are not in sync yet.
    public static let nodeCatchingUp = Self(
        "node.catching_up", 503, retry: .shortly,
        "Wait before you stop another node. `apus cluster nodes` shows the progress.")
    /// The node was started with `--mesh` but belongs to no cluster.
    public static let notMember = Self(
        "node.not_member", 503, "Run `apus cluster init` or `apus cluster join`.")
    /// Another node owns the actor. The request was not executed.
    public static let notOwner = Self(
        "node.not_owner", 421, retry: .shortly,
        "Send it to the node in `metadata.address`, or to any other node.")
    /// The actor moved or was reloaded, its owner could not commit for 10 s, or a WebSocket had no room for
    /// the reply. The outcome is unknown.
    public static let actorMoved = Self(
        "node.moved", 503, retry: .after(seconds: 1), "Retry with the same idempotency key.")
    /// The actor's partition has no owner or cannot reach its replicas, or the node is not ready for this
    /// request.
    public static let nodeUnavailable = Self(
        "node.unavailable", 503, retry: .shortly,
        "Retry. If the error persists, run `apus cluster partitions --troubled`.")
    /// The node can reach neither a majority of the voters nor all replicas of any partition.
    public static let nodeCutOff = Self(
        "node.cut_off", 503, retry: .shortly, "Use another node, and check the network between the nodes.")
    /// `/healthz` found a blocked thread, whose actors cannot run.
    public static let nodeStandstill = Self(
        "node.standstill", 503, retry: .shortly,
        "Read the node's log, and restart the node if it does not recover.")
    /// The Swift client could not establish TLS with any of its nodes. The request was not sent.
    public static let tlsFailed = Self(
        "node.tls_failed", 502, "Check the URL, the node's certificate and `ClientConfiguration.caFile`.")
    /// Another backup is in progress.
    public static let backupBusy = Self(
        "backup.busy", 409, retry: .later,
        "Wait for it to finish. An abandoned backup usually expires after five seconds.")
    /// The control plane or the seed node did not respond. The command may have been applied.
    public static let clusterUnavailable = Self(
        "cluster.unavailable", 503, retry: .shortly,
        "Make sure that a majority of the voters is running, check `apus cluster`, then retry.")
    /// The feature needs a newer format version than the cluster uses. Nothing was changed.
    public static let upgradePending = Self(
        "cluster.upgrade_pending", 503, retry: .after(seconds: 5), "Finish the upgrade, then retry.")
    /// A parameter of the command is missing or out of range.
    public static let invalidClusterCommand = Self(
        "cluster.invalid", 400, "Correct the parameter named in the message.")
    /// The command is unsafe or impossible in the cluster's current state.
    public static let clusterCommandRefused = Self(
        "cluster.refused", 409, "Follow the message, which names the next step.")
    /// The node could not bootstrap or join because of its data directory or disk.
    public static let clusterCommandFailed = Self(
        "cluster.failed", 409, "Follow the message, and check the node's log.")
    /// You sent a cluster command to a single node.
    public static let notClustered = Self(
        "cluster.alone", 409, "Restart the node with `--mesh`, and run `apus cluster init`.")
    /// The node already belongs to a cluster.
    public static let alreadyMember = Self(
        "cluster.already_member", 409,
        "No action is needed. To join another cluster, start with an empty data directory.")
    /// The join token is invalid, expired or used up, the releases are incompatible, or the cluster is full.
    public static let notAdmitted = Self(
        "cluster.not_admitted", 403,
        "Create a new token with `apus cluster token`, and run the cluster's release.")
    /// This node does not hold the authority key, so it cannot issue join tokens or admit nodes.
    public static let notFounder = Self(
        "cluster.not_founder", 409, "Send the command to a voter.")
    /// The cluster has no node with this ID.
    public static let unknownNode = Self(
        "cluster.unknown_node", 404, "Find the ID with `apus cluster nodes`.")
    /// The partition number is out of range.
    public static let unknownPartition = Self(
        "cluster.unknown_partition", 404, "Find the number with `apus cluster partitions`.")
    /// The join token that you tried to revoke does not exist.
    public static let unknownJoinToken = Self(
        "cluster.unknown_token", 404, "Find its ID with `apus cluster token list`.")

    /// The action returns a stream, and the client asked for a single value.
    public static let streamRequired = Self(
        "stream.required", 400, "Call it as a stream, with a client that supports streams.")
    /// A durable stream no longer has the events after the offset. `metadata.reason` is `retention`, or
    /// `unknown_offset` if the stream was deleted, restored or replaced.
    public static let streamExpired = Self(
        "stream.expired", 410, "Read the actor's stored result, or start again from the oldest event.")
    /// The durable stream does not exist, and the reader chose not to wait for it.
    public static let streamNotFound = Self(
        "stream.not_found", 404, "Check the name, or wait for the stream.")
    /// A turn wrote to a durable stream that was finished. The turn changed nothing.
    public static let streamEnded = Self("stream.ended", 409, "Use another name, or call `turn.open` first.")
    /// A failover or a lost connection interrupted a stream whose last value had no position.
    public static let streamInterrupted = Self(
        "stream.interrupted", 503, retry: .later,
        "Start the stream again. Yield values with positions so that clients resume automatically.")

    /// The job of a remote step has finished or was cancelled, or its lease has expired.
    public static let leaseLost = Self("lease.lost", 409, "Stop the job's handler and discard its result.")
    /// The job has lost several workers in a row, and the worker has declined such jobs.
    public static let suspectJob = Self(
        "lease.suspect", 409, "Start the job without `declineSuspect` when the worker runs no other suspect.")

    /// A test waits for a run that is blocked until the test acts.
    public static let runBlocked = Self(
        "test.run_blocked", 409, "Advance the time, or send what the run waits for.")

    /// The blob is incomplete, or it or its actor was deleted.
    public static let blobNotFound = Self(
        "blob.not_found", 404, "Check the reference. To keep a blob longer than its actor, copy it.")
    /// An upload paused for an hour, skipped a part, or lost its actor.
    public static let uploadInterrupted = Self(
        "blob.upload_interrupted", 409, retry: .later, "Start the upload again.")
    /// The actor has too many unfinished uploads.
    public static let tooManyUploads = Self(
        "blob.too_many_uploads", 429, retry: .later,
        "Finish or abort other uploads, or store fewer blobs in one step.")

    /// The kind does not implement `onConnect`, or the request was sent over HTTP.
    public static let connectionsUnsupported = Self(
        "connection.unsupported", 400, "Implement `onConnect`, and connect with a WebSocket client.")
    /// The connection has ended. `metadata.reason` is `left`, `timed_out`, `replaced`, `closed_by_actor` or
    /// `actor_destroyed`.
    public static let connectionClosed = Self(
        "connection.closed", 410, "Open a new connection if you still need one.")
    /// The actor has reached its limit of connections.
    public static let tooManyConnections = Self(
        "connection.too_many", 429, retry: .later,
        "Spread the clients across several actors, or raise `ConnectionOptions.connectionsMax`.")
    /// The connection exceeded its rate of signals. The signal was dropped.
    public static let tooManySignals = Self(
        "connection.too_many_signals", 429, retry: .after(seconds: 1),
        "Send signals less often, or raise `ConnectionOptions.signalsPerSecond`.")

    /// All codes of this release.
    public static let all: [Self] = [
        actorNotFound, kindNotFound, actionNotFound, validationFailed, duplicateKey, actorDestroyed,
        actionTimedOut, actionInterrupted, codeTrapped, actorQuarantined, actorParked, stateUnreadable,
        databaseUnreadable,
        runEnded, runFailed, runCancelled, notRecoverable, rollbackOwed, acceptanceRequired, notPausable,
        notRestorable, halfRestored,
        internalError, unreadableReply, queueUnknown, queueFull, messageExpired, messageCancelled,
        messageUnanswered,
        eventUnknown, outboxFull,
        tooLarge, tooManyMessages, tooDeep, scheduleInvalid, scheduleUnnamed, tooManySchedules,
        databaseStatement, databaseConstraint, databaseRefused, databaseLimit, databaseValue, databaseEnded,
        databaseUnavailable, databaseDamaged, malformedRequest, routeNotFound, methodNotAllowed,
        idempotencyKeyReused, deadlineExceeded, outcomeUnknown, requestTimeout, headTooLarge, foreignOrigin,
        foreignHost, unsupportedEncoding, invalidSignature, webhookUnconfigured,
        upgradeRequired, versionNotSupported, sessionExpired, tooManySubscriptions, tooManyWaiting,
        unauthenticated, forbidden, rateLimited, unknownAccessToken, authenticationDisabled,
        tokensUnsupported, tooManyTokens, tokenChangeRefused, nodeOverloaded, nodeStopping, nodeStarting,
        nodeCatchingUp, diskLow, tlsFailed,
        notMember, notOwner, actorMoved, nodeUnavailable, nodeCutOff, nodeStandstill, backupBusy,
        clusterUnavailable, upgradePending, invalidClusterCommand, clusterCommandRefused,
        clusterCommandFailed, notClustered, alreadyMember, notAdmitted, notFounder, unknownNode,
        unknownPartition, unknownJoinToken, streamRequired, streamInterrupted, streamExpired, streamNotFound,
        connectionsUnsupported, connectionClosed, tooManyConnections, tooManySignals, streamEnded,
        blobNotFound, uploadInterrupted, tooManyUploads, leaseLost, suspectJob, runBlocked,
    ]
}
