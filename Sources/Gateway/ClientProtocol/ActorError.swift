import ApusIdentifiers

/// An error that crosses the wire whole: `{group, code, message, metadata}` (A14).
///
/// User code throws it to tell a caller something; whatever else user code throws reaches the caller as
/// `internal_error` without detail.
public struct ActorError: Error, Hashable, Sendable, Codable {
    /// The part of the system that speaks: `user` for errors of an actor's own code.
    public var group: String
    /// What happened, for programs. Stable.
    public var code: String
    /// What happened, for people.
    public var message: String
    /// Facts that belong to the error, such as the known action names.
    public var metadata: [String: String]

    public init(_ code: String, _ message: String, group: String = "user", metadata: [String: String] = [:]) {
        self.group = group
        self.code = code
        self.message = message
        self.metadata = metadata
    }
}

extension ActorError {
    /// How long to wait before asking again, if that is all that it takes.
    public var retryAfterSeconds: Int? {
        switch (group, code) {
        case ("node", "overloaded"), ("node", "stopping"), ("node", "moved"), ("access", "limited"): 1
        case ("cluster", "upgrade_pending"): 5
        default: nil
        }
    }

    /// Whether the same request may succeed in a moment: after a failover, a restart or a pause.
    package var mayPass: Bool {
        retryAfterSeconds != nil || group == "node" && code != Self.notMember.code
            || (group, code) == ("cluster", "unavailable")
    }

    /// The status of the error over HTTP (RFC 9110).
    public var httpStatus: Int {
        switch (group, code) {
        case ("user", _), ("request", "idempotency_key_reused"): 422
        case ("actor", "not_found"), ("actor", "kind_not_found"), ("actor", "action_not_found"),
            ("queue", "unknown"), ("event", "unknown"), ("request", "not_found"):
            404
        case ("actor", "duplicate_key"), ("actor", "not_recoverable"), ("actor", "not_pausable"),
            ("actor", "not_restorable"), ("actor", "half_restored"),
            ("actor", "run_failed"), ("actor", "run_cancelled"):
            409
        case ("actor", "action_timed_out"), ("request", "deadline_exceeded"): 504
        case ("message", "too_large"), ("message", "too_many"), ("message", "too_deep"): 413
        case ("queue", "full"), ("outbox", "full"), ("node", "overloaded"): 429
        case ("session", "expired"), ("actor", "destroyed"), ("queue", "message_expired"): 410
        case ("session", "too_many_subscriptions"), ("session", "too_many_waiting"): 429
        case ("node", "not_owner"): 421
        case ("node", _), ("cluster", "unavailable"), ("actor", "quarantined"), ("actor", "parked"),
            ("actor", "state_unreadable"), ("actor", "database_unreadable"), ("cluster", "upgrade_pending"):
            503
        case ("access", "unauthenticated"): 401
        case ("cluster", "not_admitted"), ("request", "foreign_origin"), ("access", "forbidden"): 403
        case ("access", "unknown_token"): 404
        case ("access", "limited"): 429
        case ("access", _), ("backup", _): 409
        case ("cluster", "unknown_node"), ("cluster", "unknown_partition"), ("cluster", "unknown_token"): 404
        case ("cluster", "invalid"): 400
        case ("cluster", _): 409
        case ("internal", _), ("actor", "code_trapped"): 500
        case ("database", "unavailable"): 503
        case ("database", "limit"): 413
        case ("database", _): 400
        case ("request", "method_not_allowed"): 405
        case ("request", "timeout"): 408
        case ("request", "upgrade_required"): 426
        case ("request", "head_too_large"): 431
        case ("request", "version_not_supported"): 505
        default: 400
        }
    }

    public static func notFound(_ address: ActorAddress) -> ActorError {
        // What a slash at the end of a path makes.
        let isCutOff = address.key.parts.count > 1 && address.key.parts.last == ""
        let hint = isCutOff ? "; the last part of its key is empty" : ""
        return ActorError("not_found", "actor \(address) does not exist" + hint, group: "actor")
    }
    /// What somebody may have meant.
    private static func hint(_ name: String, _ known: [String]) -> String {
        Spelling.nearest(to: name, among: known.sorted()).map { "; did you mean \"\($0)\"?" } ?? ""
    }
    public static func kindNotFound(_ kind: String, known: [String]) -> ActorError {
        ActorError(
            "kind_not_found", "unknown actor kind \"\(kind)\"" + hint(kind, known), group: "actor",
            metadata: ["known": known.sorted().joined(separator: ", ")])
    }
    public static func actionNotFound(_ name: String, kind: ActorKind, known: [String]) -> ActorError {
        ActorError(
            "action_not_found", "kind \"\(kind)\" has no action \"\(name)\"" + hint(name, known),
            group: "actor",
            metadata: ["known": known.sorted().joined(separator: ", ")])
    }
    public static func queueUnknown(_ name: String, kind: ActorKind, known: [String]) -> ActorError {
        ActorError(
            "unknown", "kind \"\(kind)\" has no queue \"\(name)\"" + hint(name, known), group: "queue",
            metadata: ["known": known.sorted().joined(separator: ", ")])
    }
    public static func eventUnknown(_ name: String, kind: ActorKind, known: [String]) -> ActorError {
        ActorError(
            "unknown", "kind \"\(kind)\" has no event \"\(name)\"" + hint(name, known), group: "event",
            metadata: ["known": known.sorted().joined(separator: ", ")])
    }
    public static func queueFull(_ name: String, capacity: Int) -> ActorError {
        ActorError(
            "full", "queue \"\(name)\" is full (capacity \(capacity)); retry later", group: "queue",
            metadata: ["capacity": String(capacity)])
    }
    public static func actionTimedOut(_ name: String, after limit: String) -> ActorError {
        ActorError("action_timed_out", "action \"\(name)\" timed out after \(limit)", group: "actor")
    }
    public static func validation(_ message: String, field: String) -> ActorError {
        ActorError("validation_error", message, group: "actor", metadata: ["field": field])
    }
    public static func tooLarge(_ what: String, limit: Int) -> ActorError {
        ActorError(
            "too_large", "\(what) exceeds the limit of \(limit) bytes", group: "message",
            metadata: ["limit": String(limit)])
    }
    /// The feature needs a newer format version than the cluster has. Nothing was changed.
    package static func upgradePending(_ feature: String, needs version: FormatVersion) -> ActorError {
        ActorError(
            "upgrade_pending",
            "\(feature) requires format version \(version); finish upgrading the cluster and retry",
            group: "cluster", metadata: ["version": version.description])
    }
    /// The idempotency key was already used for a different request. Nothing was changed.
    public static let idempotencyKeyReused = ActorError(
        "idempotency_key_reused",
        "this idempotency key was already used for a different request; use a new key for each request",
        group: "request")
    public static func badRequest(_ message: String) -> ActorError {
        ActorError("malformed", message, group: "request")
    }
    /// A request whose sequence lies below what the session still remembers: its outcome is no longer known,
    /// and it is not executed again.
    public static let sessionExpired = ActorError(
        "expired", "the result of this request has expired; the request was not executed again",
        group: "session")
    /// The client's time was over before the node began; nothing was done.
    public static let deadlineExceeded = ActorError(
        "deadline_exceeded", "the request timed out before it started and was not executed",
        group: "request")
    public static let cutOff = ActorError(
        "cut_off",
        "this node cannot reach a majority of the voters or all replicas of any partition; use another node",
        group: "node")
    public static let stopping = ActorError("stopping", "the node is shutting down; try again", group: "node")
    public static let overloaded = ActorError(
        "overloaded", "the node is overloaded; try again later", group: "node")
    /// The actor lives on another node. Nothing was done, so any request may be sent elsewhere.
    public static let notOwner = ActorError(
        "not_owner", "another node owns this actor; the request was not executed", group: "node")
    /// The actor lives on another node, and where.
    public static func redirect(to entry: RoutingMap.Entry, at address: String) -> ActorError {
        var error = notOwner
        error.metadata = [
            "partition": String(entry.partition.rawValue), "epoch": String(entry.epoch.rawValue),
            "revision": String(entry.revision), "owner": String(entry.owner?.rawValue ?? 0),
            "address": address,
        ]
        return error
    }
    /// What `redirect` says; nil if it is another error, or says nothing of where.
    public var redirection: (entry: RoutingMap.Entry, address: String)? {
        guard group == "node", code == "not_owner", let address = metadata["address"],
            let partition = metadata["partition"].flatMap({ UInt32($0) }),
            let epoch = metadata["epoch"].flatMap({ UInt64($0) }),
            let revision = metadata["revision"].flatMap({ UInt64($0) }),
            let owner = metadata["owner"].flatMap({ UInt64($0) })
        else { return nil }
        let entry = RoutingMap.Entry(
            partition: PartitionID(rawValue: partition), epoch: Epoch(rawValue: epoch), revision: revision,
            owner: owner == 0 ? nil : NodeID(rawValue: owner))
        return (entry, address)
    }
    /// The actor has left this node while the request was under way; its outcome is unknown here.
    public static let moved = ActorError(
        "moved", "the actor moved to another node; retry with the same request ID", group: "node")
    /// The same, of a request that came without an identity and was given one: whoever passed it on finds its
    /// outcome under that key at the next owner.
    public static func moved(as key: String) -> ActorError {
        var error = moved
        error.metadata = ["identity": key]
        return error
    }
    /// The node was told to take part in a cluster, and belongs to none yet; nothing was done.
    public static let notMember = ActorError(
        "not_member",
        """
        this node is not a cluster member yet; run `apus cluster init` to bootstrap a cluster or `apus \
        cluster join` to join one
        """, group: "node")
    /// The node is a member, and on its way into its cluster; nothing was done.
    public static let startingInCluster = ActorError(
        "starting", "the node is still connecting to its cluster; try again", group: "node")
    /// Any error of user code that is not an `ActorError`. The log has the detail under the same request.
    public static let internalError = ActorError(
        "internal_error", "the actor's code failed; see the node's log for details", group: "internal")
}
