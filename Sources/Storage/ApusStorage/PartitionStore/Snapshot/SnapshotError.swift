import ApusBase

/// A failure to create, read, write or install a snapshot. It is not fatal to the store, unless I/O on the
/// journal or a state store failed.
package enum SnapshotError: Error, Hashable, Sendable, CustomStringConvertible {
    /// A file could not be read or written.
    case store(StoreError)
    /// The snapshot was invalidated, because keeping it open made the journal or the state store's
    /// write-ahead log exceed its size limit.
    case outgrown
    /// The partition is already importing another snapshot.
    case busy
    /// The snapshot would leave too little free disk space.
    case noSpace(byteCount: Int)
    /// The snapshot is no newer than the local state store, which is at the given position.
    case older(than: LogPosition)
    /// The partition number is out of range.
    case unknownPartition
    /// A newer release created the snapshot.
    case newerFormat(found: UInt32, newest: UInt32)
    /// The chunk is out of order.
    case wrongChunk(found: Int, expected: Int)
    /// The chunk's length does not match the header.
    case wrongLength(chunk: Int)
    /// This chunk or an earlier one was corrupted in transit.
    case wrongHash(chunk: Int)
    /// The file arrived intact, but its contents are invalid or do not match the header.
    case headerMismatch(String)
    /// The snapshot was already closed, cancelled or installed.
    case ended

    package var description: String {
        switch self {
        case .store(let error): error.description
        case .outgrown: "too much data was written while the snapshot was open; take a new snapshot"
        case .busy: "a snapshot of this partition is already being received"
        case .noSpace(let byteCount): "the disk lacks space for a snapshot of \(byteCount) bytes"
        case .older(let position): "the state store is already up to date through record \(position.rawValue)"
        case .unknownPartition: "this node has no such partition"
        case .newerFormat(let found, let newest):
            "the state store has format \(found), but this program supports formats up to \(newest)"
        case .wrongChunk(let found, let expected): "received chunk \(found), but expected chunk \(expected)"
        case .wrongLength(let chunk): "chunk \(chunk) has the wrong length"
        case .wrongHash(let chunk): "chunk \(chunk) or an earlier chunk was corrupted in transit"
        case .headerMismatch(let detail): "the snapshot does not match its header: \(detail)"
        case .ended: "the snapshot was closed"
        }
    }
}
