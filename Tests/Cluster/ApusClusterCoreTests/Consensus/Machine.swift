import ApusBase
import ApusClusterCore

/// A test state machine that hashes all applied entries, so two machines agree at an index only if they agree
/// on every earlier entry.
struct Machine: Equatable {
    /// The size of an encoded state. It exceeds one chunk, so that snapshots need several messages.
    static let encodedBytes = 40
    static let initial = Machine(index: 1)

    var index: UInt64 = 0
    var digest: UInt64 = 0

    mutating func apply(_ entry: Raft.Entry) {
        var writer = ByteWriter()
        writer.fixed(digest)
        writer.raw(entry.encoded())
        digest = XXH64.hash(writer.bytes)
        index = entry.index
    }

    func encoded() -> [UInt8] {
        var writer = ByteWriter()
        writer.fixed(index)
        writer.fixed(digest)
        writer.raw(repeatElement(0, count: Self.encodedBytes - 16))
        return writer.bytes
    }

    init(index: UInt64) { self.index = index }

    /// Restores a snapshot. The snapshot is empty if the disk has never belonged to a group.
    init(_ snapshot: Raft.Snapshot) throws {
        guard !snapshot.state.isEmpty else { return }
        var reader = ByteReader(snapshot.state)
        index = try reader.fixed()
        digest = try reader.fixed()
    }
}
