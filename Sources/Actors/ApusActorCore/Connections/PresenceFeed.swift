import ApusBase
import ApusProtocol
import DequeModule

/// Publishes the presence of an actor's users to clients, as an initial snapshot followed by batches of
/// changes.
///
/// Each value is encoded once and shared by all readers. Recent batches are kept, so that a slow reader can
/// catch up without another snapshot.
package struct PresenceFeed: Sendable {
    /// The approximate size at which a snapshot or batch is split into several values.
    static let valueBytesMax = 128 << 10
    static let retainedBytesMax = 1 << 20

    private var publishedPresence: [ExactString: [UInt8]] = [:]
    private var changedUsers: Set<ExactString> = []
    private var batches: Deque<Payload> = []
    private var retainedBytes = 0
    private var cachedSnapshot: [Payload]?
    /// The index of the next batch, which equals the number of batches published so far.
    private(set) var nextBatchIndex: UInt64 = 0
    private(set) var flushCount: UInt64 = 0

    package init(_ table: ConnectionTable) {
        for user in table.idsByUser.keys { publishedPresence[user] = table.presence(of: user.text) }
    }

    package var hasChanges: Bool { !changedUsers.isEmpty }

    /// Marks the users whose presence may change when `record` is applied.
    package mutating func markChanged(_ record: ConnectionRecord, replacing old: ConnectionRecord?) {
        if record.disconnectReason == nil, record.user.exact == old?.user.exact,
            record.presence == old?.presence
        {
            return
        }
        if record.presence != nil { changedUsers.insert(record.user.exact) }
        if let old, old.presence != nil { changedUsers.insert(old.user.exact) }
    }

    /// Publishes the pending presence changes as a batch, omitting users whose presence is unchanged.
    /// - Parameter hasReaders: Whether any client follows presence. If false, the changes only affect later
    ///   snapshots.
    package mutating func flush(_ table: ConnectionTable, hasReaders: Bool = true) {
        var changes: [(user: String, value: [UInt8]?)] = []
        for user in exchange(&changedUsers, with: []).sorted() {
            let value = table.presence(of: user.text)
            guard value != publishedPresence[user] else { continue }
            publishedPresence[user] = value
            changes.append((user.text, value))
        }
        flushCount += 1
        guard !changes.isEmpty else { return }
        cachedSnapshot = nil
        guard hasReaders else {
            batches = []
            retainedBytes = 0
            return
        }
        // Evict old batches before appending, so that up-to-date readers never miss the new batch.
        while retainedBytes > Self.retainedBytesMax {
            retainedBytes -= 64 + batches.removeFirst().bytes.count
        }
        for value in Self.encode(changes, isSnapshot: false) {
            batches.append(value)
            retainedBytes += 64 + value.bytes.count
            nextBatchIndex += 1
        }
    }

    /// Returns the encoded presence of all users as of the last flush.
    mutating func snapshot() -> [Payload] {
        let values = cachedSnapshot ?? Self.encode(publishedPresence.map { ($0.text, $1) }, isSnapshot: true)
        cachedSnapshot = values
        return values
    }

    /// Returns the batch at `index`, or nil if it has been evicted.
    func batch(at index: UInt64) -> Payload? {
        nextBatchIndex - index <= batches.count ? batches[batches.count - Int(nextBatchIndex - index)] : nil
    }

    private static func encode(_ users: [(user: String, value: [UInt8]?)], isSnapshot: Bool) -> [Payload] {
        var values = [Payload]()
        var rest = users[...]
        repeat {
            var bytes = 0
            let part = rest.prefix { user, value in
                defer { bytes += 8 + user.utf8.count + (value?.count ?? 0) }
                return bytes < valueBytesMax
            }
            rest = rest.dropFirst(part.count)
            values.append(
                ConnectionValue.presence(part, isReset: isSnapshot && values.isEmpty, hasMore: !rest.isEmpty))
        } while !rest.isEmpty
        return values
    }
}
