import ApusBase
import ApusClusterCore

/// A Raft write, encoded as database rows. The `Seal` hashes these encoded bytes.
struct EncodedRaftWrite {
    var hardState: [UInt8]?
    var snapshot: [UInt8]?
    /// The index of the last entry included in `snapshot`.
    var snapshotIndex: Raft.Index?
    var removeFrom: Raft.Index?
    var removeThrough: Raft.Index?
    var entries: [(index: Raft.Index, record: [UInt8])]

    init(_ write: Raft.Write) {
        hardState = write.hardState?.encoded()
        snapshot = write.snapshot?.encoded()
        snapshotIndex = write.snapshot?.position.index
        removeFrom = write.removeFrom
        removeThrough = write.removeThrough
        entries = write.entries.map { ($0.index, $0.encoded()) }
    }

    /// Creates the write that stores a replica's initial state.
    init(_ state: Raft.PersistentState) {
        hardState = state.hardState.encoded()
        snapshot = state.snapshot.encoded()
        snapshotIndex = state.snapshot.position.index
        entries = state.entries.map { ($0.index, $0.encoded()) }
    }
}

/// Computes the `Seal` incrementally. It keeps each entry's hash in memory, so removing entries requires no
/// database reads.
struct SealBuilder {
    private(set) var seal: Seal
    private var snapshotIndex: Raft.Index = 0
    /// The hashes of the entries, starting at `firstIndex`.
    private var hashes: [UInt64] = []
    private var firstIndex: Raft.Index = 1

    init(replica: ReplicaID) { seal = Seal(replica: replica) }

    /// Creates an empty builder whose seal has the transaction number `sequence`. Add the stored records with
    /// `apply`.
    init(replica: ReplicaID, sequence: UInt64) {
        self.init(replica: replica)
        seal.sequence = sequence
    }

    /// Updates the hashes for a write. The steps and their order must match `Raft.PersistentState.apply`.
    mutating func apply(_ write: EncodedRaftWrite) throws(ConsensusStoreError) {
        if let record = write.hardState { seal.hardStateHash = XXH64.hash(record) }
        if let record = write.snapshot { seal.snapshotHash = XXH64.hash(record) }
        snapshotIndex = write.snapshotIndex ?? snapshotIndex
        if let from = write.removeFrom {
            let kept = from > firstIndex ? min(from - firstIndex, UInt64(hashes.count)) : 0
            for hash in hashes[Int(kept)...] { seal.entriesHash &-= hash }
            hashes.removeLast(hashes.count - Int(kept))
        }
        if let through = write.removeThrough, through >= firstIndex {
            let count = min(through - firstIndex + 1, UInt64(hashes.count))
            for hash in hashes[..<Int(count)] { seal.entriesHash &-= hash }
            hashes.removeFirst(Int(count))
            firstIndex += count
        }
        for (index, record) in write.entries {
            if hashes.isEmpty {
                // Reject a first entry that would leave a gap after the snapshot. Overlapping the snapshot is
                // allowed.
                guard index > 0, index <= snapshotIndex + 1 else { throw .contradiction(at: index) }
                firstIndex = index
            }
            guard index == firstIndex + UInt64(hashes.count) else { throw .contradiction(at: index) }
            let hash = XXH64.hash(record)
            hashes.append(hash)
            seal.entriesHash &+= hash
        }
        seal.entryCount = UInt64(hashes.count)
    }

    /// Returns a copy of the builder that includes `writes` as the next transaction.
    func applying(_ writes: [EncodedRaftWrite]) throws(ConsensusStoreError) -> SealBuilder {
        var next = self
        for write in writes { try next.apply(write) }
        next.seal.sequence += 1
        return next
    }
}
