import ApusActorCore
import ApusStorage
import ApusTransport

/// A copy of a state store that contains no data of deleted actors (D400).
struct ErasedCopy: Sendable {
    let file: ScratchFile
    /// The entry that describes `file`, without any packs.
    let part: BackupManifest.Part

    /// Erases the deleted data from a verified copy, in place.
    init(of file: ScratchFile, _ described: BackupManifest.Part) throws(OperatorFailure) {
        var part: BackupManifest.Part = described
        let hasChanged: Bool
        do {
            let hasRows: Bool = try file.inspect { try $0.hasRows(DeduplicationCore.erasingResponse) }
            if hasRows {
                part.bytes = try DeletedData.eraseRows(in: file.path, DeduplicationCore.erasingResponse)
            }
            let hadUnusedBytes: Bool = try file.inspect { try $0.eraseUnusedBytes() }
            hasChanged = hasRows || hadUnusedBytes
        } catch {
            throw .ended(
                "cannot erase the deleted data from the copy of partition \(part.partition): \(error)")
        }
        if hasChanged { try file.verify(part) }
        self.file = file
        self.part = part
    }

    /// Counts the remaining actors among those that existed at a log position.
    func actorCount(createdThrough position: UInt64) throws -> Int {
        try file.inspect { try $0.actorCount(createdThrough: position) }
    }
}
