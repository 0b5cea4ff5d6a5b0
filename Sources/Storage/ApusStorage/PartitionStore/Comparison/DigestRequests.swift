import ApusBase
import Synchronization

/// The digests that wait for the applier to reach their log position; at most one for each partition.
final class DigestRequests: Sendable {
    struct Request {
        var position: LogPosition
        var cursor: ContentCursor
        var reply: @Sendable (ContentDigest) -> Void
        var roundsLeft: Int = 10
    }

    private let requests: Mutex<[PartitionID: Request]> = Mutex([:])

    var isEmpty: Bool { requests.withLock { $0.isEmpty } }

    func add(_ request: Request, for partition: PartitionID) { requests.withLock { $0[partition] = request } }

    /// Drops the expired requests, and returns the partitions of the others.
    func endRound() -> [PartitionID] {
        requests.withLock { requests in
            requests = requests.filter { $0.value.roundsLeft > 0 }
            for partition in requests.keys { requests[partition]?.roundsLeft -= 1 }
            return Array(requests.keys)
        }
    }

    /// Computes the requested digest if the state store is at its position.
    /// - Returns: the number of records that the next transaction may apply without passing a request.
    func serve(_ store: StateStore, at applied: LogPosition) -> Int {
        let request: Request? = requests.withLock { requests in
            guard let request = requests[store.partition] else { return nil }
            if request.position <= applied { requests[store.partition] = nil }
            return request
        }
        guard let request else { return .max }
        if request.position > applied { return Int(clamping: request.position.rawValue - applied.rawValue) }
        // The state store reports its own damage, and the owner repeats a request that gets no reply.
        let digest: ContentDigest? = try? store.read { (file) throws(StoreError) -> ContentDigest? in
            guard file.appliedEnd.position == request.position else { return nil }
            return try file.mappingErrors { () throws(SQLiteError) in
                try ContentDigest(of: file, after: request.cursor)
            }
        }
        if let digest { request.reply(digest) }
        return .max
    }
}
