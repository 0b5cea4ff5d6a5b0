import ApusBase

/// An error that is delivered to the caller with its group, code, message and metadata.
///
/// Throw it from an actor to report a failure that the caller can handle:
///
/// ```swift
/// throw ActorError("out_of_stock", "this item is sold out", metadata: ["item": "a-17"])
/// ```
///
/// Any other error that your code throws reaches the caller as `internal_error`, without details.
public struct ActorError: Error, Hashable, Sendable, Codable {
    /// The subsystem that reports the error, or `user` for an error from an actor's code.
    public var group: String
    /// A stable, machine-readable identifier within the group.
    public var code: String
    /// A human-readable description.
    public var message: String
    /// Additional details, such as the known action names.
    public var metadata: [String: String]

    /// Creates an error with a machine-readable `code` and a human-readable `message`.
    public init(_ code: String, _ message: String, group: String = "user", metadata: [String: String] = [:]) {
        self.group = group
        self.code = code
        self.message = message
        self.metadata = metadata
    }

    /// The actor does not exist.
    public static func notFound(_ address: ActorAddress) -> ActorError {
        // Add a hint for two common mistakes: a trailing slash, and key parts joined into one string.
        let isCutOff = address.key.parts.count > 1 && address.key.parts.last == ""
        var hint = isCutOff ? "; the last part of its key is empty" : ""
        if address.key.parts.count == 1, address.key.parts[0].utf8.contains(UInt8(ascii: "/")) {
            hint = "; if its key has several parts, pass them separately instead of joining them with a slash"
        }
        return ActorError(.actorNotFound, "actor \(address) does not exist" + hint)
    }
    /// Returns a "did you mean" suffix with the closest known name, or an empty string if no name is close.
    private static func hint(_ name: String, _ known: [String]) -> String {
        Spelling.nearest(to: name, among: known.sorted()).map { "; did you mean \"\($0)\"?" } ?? ""
    }
    /// The actor kind is not registered. `known` lists the valid names.
    public static func kindNotFound(_ kind: String, known: [String]) -> ActorError {
        ActorError(
            .kindNotFound, "unknown actor kind \"\(kind)\"" + hint(kind, known),
            metadata: ["known": known.sorted().joined(separator: ", ")])
    }
    /// The kind has no such action. `known` lists the valid names.
    public static func actionNotFound(_ name: String, kind: ActorKind, known: [String]) -> ActorError {
        ActorError(
            .actionNotFound, "kind \"\(kind)\" has no action \"\(name)\"" + hint(name, known),
            metadata: ["known": known.sorted().joined(separator: ", ")])
    }
    /// The kind has no such queue. `known` lists the valid names.
    public static func queueUnknown(_ name: String, kind: ActorKind, known: [String]) -> ActorError {
        ActorError(
            .queueUnknown, "kind \"\(kind)\" has no queue \"\(name)\"" + hint(name, known),
            metadata: ["known": known.sorted().joined(separator: ", ")])
    }
    /// The kind has no such event. `known` lists the valid names.
    public static func eventUnknown(_ name: String, kind: ActorKind, known: [String]) -> ActorError {
        ActorError(
            .eventUnknown, "kind \"\(kind)\" has no event \"\(name)\"" + hint(name, known),
            metadata: ["known": known.sorted().joined(separator: ", ")])
    }
    /// The queue has reached its capacity.
    public static func queueFull(_ name: String, capacity: Int) -> ActorError {
        ActorError(
            .queueFull, "queue \"\(name)\" is full (capacity \(capacity)); retry later",
            metadata: ["capacity": String(capacity)])
    }
    /// The action exceeded its timeout.
    public static func actionTimedOut(_ name: String, after limit: String) -> ActorError {
        ActorError(.actionTimedOut, "action \"\(name)\" timed out after \(limit)")
    }
    /// The value of `field` is invalid.
    public static func validation(_ message: String, field: String) -> ActorError {
        ActorError(.validationFailed, message, metadata: ["field": field])
    }
    /// A value exceeds `limit` bytes.
    public static func tooLarge(_ what: String, limit: Int) -> ActorError {
        ActorError(
            .tooLarge, "\(what) exceeds the limit of \(limit) bytes",
            metadata: ["limit": String(limit)])
    }
    /// Throws `tooLarge` if `byteCount` exceeds `limit`.
    package static func checkSize(
        _ byteCount: Int, _ what: @autoclosure () -> String, limit: Int
    ) throws(Self) {
        if byteCount > limit { throw .tooLarge(what(), limit: limit) }
    }
    /// The feature needs a newer format version than the cluster has. Nothing was changed.
    package static func upgradePending(_ feature: String, needs version: FormatVersion) -> ActorError {
        ActorError(
            .upgradePending,
            "\(feature) requires format version \(version); finish upgrading the cluster and retry, or "
                + "restart a single node without --keep-format-version",
            metadata: ["version": version.description])
    }
    /// The idempotency key was already used for a different request. Nothing was changed.
    public static let idempotencyKeyReused = ActorError(
        .idempotencyKeyReused,
        "this idempotency key was already used for a different request; use a new key for each request")
    /// The request is malformed.
    public static func badRequest(_ message: String) -> ActorError {
        ActorError(.malformedRequest, message)
    }
    /// The session no longer stores the result of this request. The request is not executed again.
    public static let sessionExpired = ActorError(
        .sessionExpired, "the result of this request has expired; the request was not executed again")
    /// The client's timeout expired before the request started. The request was not executed.
    public static let deadlineExceeded = ActorError(
        .deadlineExceeded, "the request timed out before it started and was not executed")
    /// The node is isolated from the cluster. Use another node.
    public static let cutOff = ActorError(
        .nodeCutOff,
        "this node cannot reach a majority of the voters or all replicas of any partition; use another node")
    /// The node is shutting down.
    public static let stopping = ActorError(.nodeStopping, "the node is shutting down; try again")
    /// Like `stopping`, for a request that has not started and is therefore safe to send to the next owner.
    package static let stoppingBeforeStart: ActorError = ActorError(
        .nodeStopping, stopping.message, metadata: ["executed": "false"])
    /// The node is overloaded. Retry later.
    public static let overloaded = ActorError(
        .nodeOverloaded, "the node is overloaded; try again later")
    /// Another node owns the actor. The request was not executed, so it is safe to resend.
    public static let notOwner = ActorError(
        .notOwner, "another node owns this actor; the request was not executed")
    /// Returns a `notOwner` error that names the owner and its address.
    package static func redirect(to entry: RoutingMap.Entry, at address: String) -> ActorError {
        var error = notOwner
        error.metadata = [
            "partition": String(entry.partition.rawValue), "epoch": String(entry.epoch.rawValue),
            "revision": String(entry.revision), "owner": String(entry.owner?.rawValue ?? 0),
            "address": address,
        ]
        return error
    }
    /// The owner and address in a redirect, or `nil` if the error is not a redirect.
    package var redirection: (entry: RoutingMap.Entry, address: String)? {
        guard self.is(.notOwner), let address = metadata["address"],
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
    /// The actor moved to another node during the request, which may have been executed.
    public static let moved = ActorError(
        .actorMoved, "the actor moved to another node; retry with the same request ID")
    /// Returns a `moved` error that carries an idempotency key.
    ///
    /// If a request has no idempotency key, the node that executes it can assign `key`. The forwarding node
    /// then uses that key to get the result from the new owner.
    public static func moved(as key: String) -> ActorError {
        var error = moved
        error.metadata = ["identity": key]
        return error
    }
    /// The node is in cluster mode but has not joined a cluster yet. The request was not executed.
    public static let notMember = ActorError(
        .notMember,
        """
        this node is not a cluster member yet; run `apus cluster init` to bootstrap a cluster or `apus \
        cluster join` to join one
        """)
    /// The node is a member but is still connecting to its cluster. The request was not executed.
    public static let startingInCluster = ActorError(
        .nodeStarting, "the node is still connecting to its cluster; try again")
    /// The actor's code threw an error that is not an `ActorError`. The node's log has the details.
    public static let internalError = ActorError(
        .internalError, "the actor's code failed; see the node's log for details")
}
