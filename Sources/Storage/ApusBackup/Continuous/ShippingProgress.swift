import ApusProtocol

/// How much of a node's data the continuous backup has, and whether a flush is still waiting for more.
struct ShippingProgress {
    /// The node's data at the moment that a flush started.
    struct Flush {
        var start: ContinuousClock.Instant
        var partitions: [Int: RecordTap.Ownership]
        var tokens: AccessTable?
    }

    /// The instant before which all changes can be restored, or nil until every partition has a base backup.
    var completeAt: ContinuousClock.Instant?
    /// The commit positions that the last round reached, or nil if it left records or tokens to upload.
    var partitions: [Int: RecordTap.Ownership]?
    /// The access tokens that the shipper read last.
    var tokens: AccessTable?
    /// The start of the last flush.
    var flushedAt: ContinuousClock.Instant?
    /// The start of the last round that ended with a heartbeat.
    var heartbeatAt: ContinuousClock.Instant?

    /// Whether the first heartbeat is missing, or a flush has started since the last heartbeat.
    var awaitsHeartbeat: Bool {
        guard let heartbeatAt else { return true }
        guard let flushedAt else { return false }
        return flushedAt >= heartbeatAt
    }

    /// Whether the backup has every change from before `flush`.
    func covers(_ flush: Flush) -> Bool {
        if let completeAt, completeAt > flush.start { return true }
        // An earlier round suffices if nothing changed between that round and the flush.
        return partitions == flush.partitions && tokens == flush.tokens
    }

    func hasHeartbeat(after instant: ContinuousClock.Instant) -> Bool {
        guard let heartbeatAt else { return false }
        return heartbeatAt > instant
    }
}
