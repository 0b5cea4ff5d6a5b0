import ApusBase
import ApusProtocol
import ApusStorage
import ApusTransport
import ApusWorkflowCore
import Foundation

/// Restores one actor of a running cluster from an image, and saves the replaced image for `--undo`.
package struct ActorRestore: Sendable {
    /// The result of `parkAndSave`.
    private struct Preparation {
        /// Whether the actor was already parked for another reason than a restore.
        var staysParked: Bool
        /// Whether this attempt saved an image for `--undo`. False if it resumes an interrupted restore.
        var didSaveImage: Bool
    }

    /// The maximum chunk size, which fits the action input limit after base64 encoding.
    private static let chunkBytesMax = 3_000_000
    private static let parkingReason = "for a restore"

    let address: ActorAddress
    let node: any NodeClient
    let folder: BackupFolder
    let operatorName: String
    let reason: String
    /// The backup's state store file, set by `image(in:)`. It is kept so that the actor's blobs can be read
    /// from it later.
    private var backupFile: ScratchFile?

    package init(
        address: ActorAddress, node: any NodeClient, folder: BackupFolder, operatorName: String,
        reason: String = ""
    ) {
        self.address = address
        self.node = node
        self.folder = folder
        self.operatorName = operatorName
        self.reason = reason
    }

    // MARK: Images

    /// Returns the backup for the values of `--at` and `--cluster`.
    package func restorePoint(at text: String?, of selection: String?) async throws -> RestorePoint {
        if let selection { return try await folder.restorePoint(at: text, of: selection, for: address) }
        let status: StatusDocument = try await fetchStatus()
        let source = ActorRestoreSource(
            folder: folder, address: address, cluster: status.cluster, timeline: status.timeline)
        return try await source.restorePoint(at: text)
    }

    /// Extracts the actor's image from a backup. `onLoad` receives the findings of reading the backup.
    /// Keeps the partition's state store in `backupFile`, from which `apply` restores the actor's blobs.
    package mutating func image(
        in point: RestorePoint, onLoad: (RestoreReport) -> Void = { _ in }
    ) async throws -> ActorImage {
        let partition = try await restorablePartition(in: point)
        let outcome = try await point.load(only: partition, into: NSTemporaryDirectory())
        onLoad(outcome.report)
        backupFile = outcome.files[partition]
        return try restorableImage(in: backupFile, ofBackup: point.name)
    }

    /// Returns the actor's partition. Throws unless the backup is of this cluster and covers that partition.
    private func restorablePartition(in point: RestorePoint) async throws -> PartitionID {
        let name = point.name
        let manifest = point.manifest
        guard let partition = manifest.origin?.ring.partition(of: address) else {
            throw OperatorFailure.ended("\(name) is damaged")
        }
        let cluster = try await fetchStatus().cluster
        guard cluster == manifest.cluster else {
            throw OperatorFailure.ended("\(name) is a backup of another cluster, \(manifest.cluster)")
        }
        guard manifest.unavailable?.contains(partition.rawValue) != true else {
            throw OperatorFailure.ended(
                "\(address) was unavailable during backup \(name); choose an earlier backup with --at")
        }
        return partition
    }

    /// Reads the actor's image, and throws unless the actor exists and is complete. `file` is nil if the
    /// partition was empty.
    private func restorableImage(in file: ScratchFile?, ofBackup name: String) throws -> ActorImage {
        let image: ActorImage?
        do {
            image = try file.map { try ActorImage(of: address, inTables: $0.path) }
        } catch {
            throw OperatorFailure.ended("\(error)")
        }
        guard let image, image.actorExists, image.run?.status != .destroyed else {
            throw OperatorFailure.ended(
                "backup \(name) does not contain actor \(address); choose another backup with --at")
        }
        guard !image.isPartlyRestored else {
            throw OperatorFailure.ended(
                "\(address) was only partly restored in backup \(name); choose an earlier backup with --at")
        }
        return image
    }

    /// Returns the image that the last restore replaced in this deployment, or in `timeline`. If there is
    /// none, returns one that an earlier release has saved for the cluster, and passes a warning to `warn`.
    package func replacedImage(
        in timeline: String? = nil, warn: (String) -> Void = { _ in }
    ) async throws(OperatorFailure) -> ActorImage {
        let status: StatusDocument = try await fetchStatus()
        let source = UndoSource(
            folder: folder, address: address, cluster: status.cluster, timeline: status.timeline)
        return try await source.image(selecting: timeline, warn: warn)
    }

    /// Whether this deployment's last restore or undo of the actor has finished, and has saved an image.
    package func hasFinishedRestore() async throws(OperatorFailure) -> Bool {
        let images: ReplacedImages = try await replacedImages()
        guard try await images.count() > 0 else { return false }
        return try await images.unfinishedRestore() == nil
    }

    private func fetchStatus() async throws(OperatorFailure) -> StatusDocument {
        try await node.fetch(NodeAPI.status.request())
    }

    private func replacedImages() async throws(OperatorFailure) -> ReplacedImages {
        let status: StatusDocument = try await fetchStatus()
        return ReplacedImages(of: address, cluster: status.cluster, timeline: status.timeline, folder: folder)
    }

    /// Downloads the current image of the actor, which must be parked.
    private func currentImage() async throws(OperatorFailure) -> ActorImage {
        var image = ActorImage()
        for number in UInt64(0)... {
            let text = try await sendCommand(.readImage(piece: number)).detail
            // A decoding error means that the releases differ, which is more useful to report.
            guard let data = Data(base64Encoded: text), let piece = try? ActorImage.decode(Array(data)) else {
                throw .ended(
                    """
                    cannot decode the node's image of \(address); use the `apus` tool from the node's \
                    release
                    """)
            }
            if image.head == nil { image.head = piece.head }
            image.items += piece.items
            if piece.isLast { break }
        }
        let database = try await node.downloadDatabase(of: address)
        image.items += Self.pageItems(of: database)
        return image
    }

    /// Splits a database file into an item for the page count and one for each page, numbered from 1. An
    /// actor without a database has an empty file, and no items.
    private static func pageItems(of file: [UInt8]) -> [ActorImage.Item] {
        guard !file.isEmpty else { return [] }
        let size = PageDelta.pageBytes
        let count = file.count / size
        var items = [ActorImage.Item(.page, id: PageItems.countID, body: TurnOperation.itemID(UInt64(count)))]
        for index in 0..<count {
            let page = Array(file[index * size..<(index + 1) * size])
            items.append(.init(.page, id: PageItems.id(of: UInt32(index + 1)), body: page))
        }
        return items
    }

    // MARK: Restoring

    /// Replaces the actor's data with `image`, or destroys the actor if the image is empty.
    /// - Parameters:
    ///   - image: The data to restore.
    ///   - source: The name of the image's origin, for the node.
    ///   - createdAt: The time of the image's backup, or nil to skip the check for lost messages.
    ///   - isUndo: Whether the image is the one that the last restore replaced.
    /// - Returns: True if the actor was already parked before the restore, and therefore remains parked.
    package func apply(
        _ image: ActorImage, from source: String, createdAt: Date? = nil, isUndo: Bool = false
    ) async throws(OperatorFailure) -> Bool {
        let chunks = try Self.encodedChunks(of: image)
        let replaced = try await replacedImages()
        let preparation = try await parkAndSave(in: replaced, isUndo: isUndo, destroys: !image.actorExists) {
            (current) throws(OperatorFailure) in
            if let createdAt { try requireNoLoss(of: current, byRestoring: image, createdAt: createdAt) }
        }
        guard image.actorExists else {
            // The image is empty when undoing the restore of an actor that did not exist.
            try await destroyIfPresent()
            try await replaced.finish()
            return false
        }
        for (number, chunk) in chunks.enumerated() {
            // The last chunk completes the restore, so the blobs must precede it.
            if number == chunks.count - 1 { try await restoreBlobs(of: image) }
            do {
                _ = try await sendCommand(.restore(piece: Data(chunk).base64EncodedString(), source: source))
            } catch {
                // If the node rejected the first chunk, this attempt has replaced no data.
                if number == 0, case .refused(let refusal) = error, refusal.is(.notRestorable) {
                    try await revert(preparation, in: replaced)
                }
                throw error
            }
        }
        if !preparation.staysParked { _ = try await sendCommand(.release) }
        try await replaced.finish()
        return preparation.staysParked
    }

    private func destroyIfPresent() async throws(OperatorFailure) {
        do {
            _ = try await performOnce(.destroy)
        } catch {
            guard case .refused(let refusal) = error, refusal.is(.actorNotFound) else { throw error }
        }
    }

    /// Reverts `parkAndSave`, unless an earlier attempt may have replaced some of the actor's data.
    private func revert(_ preparation: Preparation, in replaced: ReplacedImages) async throws(OperatorFailure)
    {
        guard preparation.didSaveImage else { return }
        if !preparation.staysParked { await releaseAfterFailure() }
        try await replaced.discardLast()
    }

    /// Releases the actor, and ignores any error, which would hide the reason why the restore failed.
    private func releaseAfterFailure() async {
        _ = try? await sendCommand(.release)
    }

    /// Uploads the blobs that are in the backup but missing from the actor. Blobs created after the backup
    /// are kept, because queued messages and the image for `--undo` may refer to them.
    private func restoreBlobs(of image: ActorImage) async throws(OperatorFailure) {
        // An undo has no backup file, so it cannot restore the blobs that a deletion has removed.
        guard let backupFile, let head = image.head else { return }
        do {
            let blobs = try BackupBlobs(of: head.id, inTables: backupFile.path)
            for record in blobs.records {
                var part = BlobWrite(record.reference(in: address), from: .trusted)
                repeat {
                    let bytes = try blobs.bytes(of: record, from: part.end, count: BlobWrite.clientPartBytes)
                    part.advance(to: bytes)
                    let completeBlob = try await upload(part)
                    if completeBlob != nil { break }
                } while !part.isLast
            }
        } catch {
            throw error as? OperatorFailure ?? .ended("\(error)")
        }
    }

    /// Sends one part of a blob.
    /// - Returns: The blob if the node now has all of it, possibly from before the restore, or else nil.
    private func upload(_ part: BlobWrite) async throws(OperatorFailure) -> Blob? {
        let reply = try await node.perform(.blob(.write(part)), on: address, key: nil, onceWithin: nil)
        return Payload(reply)["output"].flatMap { Blob($0) }
    }

    /// Throws if restoring `image`, from a backup of the time `createdAt`, would delete newer messages.
    private func requireNoLoss(
        of current: ActorImage, byRestoring image: ActorImage, createdAt: Date
    ) throws(OperatorFailure) {
        let count = ImageMessages(current).countLost(byRestoring: ImageMessages(image), createdAt: createdAt)
        guard count > 0 else { return }
        throw .ended(
            """
            this backup would delete \(count) of the unprocessed messages of \(address), because an \
            earlier backup was restored after it; choose another backup with --at, revert a restore of \
            this actor with --undo, or remove the messages with `apus queues cancel`
            """)
    }

    /// Splits an image into the chunks of the `restore` command. Omits its pending calls, and throws if a
    /// chunk is too large to send.
    private static func encodedChunks(of image: ActorImage) throws(OperatorFailure) -> [[UInt8]] {
        var image = image
        // Drop pending calls so that the run repeats them. Their replies may already have been consumed, in
        // which case the run would wait forever.
        image.items.removeAll { $0.pendingCallTarget != nil }
        var chunks = image.chunks
        if chunks.count == 1 {
            // Use at least two chunks, because blobs are uploaded after the first chunk has created the actor
            // and before the last chunk completes the restore.
            chunks[0].isLast = false
            chunks.append(ActorImage())
        }
        let encoded = chunks.map { $0.encoded() }
        guard encoded.allSatisfy({ $0.count <= chunkBytesMax }) else {
            throw .ended(
                "cannot restore the actor: an input, a message or a result exceeds the limit of 3 MB")
        }
        return encoded
    }

    /// Parks the actor and saves its current image for `--undo`. `check` can throw to abort the restore.
    /// For an actor that does not exist, saves an empty image, so that `--undo` destroys the actor again.
    /// After an interrupted restore, skips `check` and saves nothing, because the original image is saved.
    private func parkAndSave(
        in replaced: ReplacedImages, isUndo: Bool, destroys: Bool,
        check: (ActorImage) throws(OperatorFailure) -> Void
    ) async throws(OperatorFailure) -> Preparation {
        let parked: SteeringOutcome
        do {
            parked = try await sendCommand(.park(reason: Self.parkingReason))
        } catch {
            guard case .refused(let refusal) = error, refusal.is(.actorNotFound) else { throw error }
            // An interrupted undo has destroyed the actor. An empty image would hide the one that it saved.
            if destroys, try await replaced.unfinishedRestore()?.undoes != nil {
                return Preparation(staysParked: false, didSaveImage: false)
            }
            try await replaced.save(ActorImage(), isUndo: isUndo, staysParked: false)
            return Preparation(staysParked: false, didSaveImage: true)
        }
        // Resume an unfinished restore only if the actor is still parked by a restore. If an operator has
        // released the actor since, the marker file is stale.
        if Self.wasAlreadyParkedByRestore(parked) {
            let unfinished = try await replaced.unfinishedRestore()
            if let unfinished { return Preparation(staysParked: unfinished.staysParked, didSaveImage: false) }
        }
        // The detail ends with the reason for which the actor is parked, which can be an earlier one.
        let staysParked = !parked.detail.hasSuffix(Self.parkingReason)
        do throws(OperatorFailure) {
            let image = try await currentImage()
            // Fail now if the current image is too large for `--undo` to restore later.
            _ = try Self.encodedChunks(of: image)
            try check(image)
            try await replaced.save(image, isUndo: isUndo, staysParked: staysParked)
        } catch {
            // An interrupted restore from another backup folder can leave the actor half restored. That
            // folder already has the original image, so continue without saving another.
            if case .refused(let refusal) = error, refusal.is(.halfRestored) {
                return Preparation(staysParked: false, didSaveImage: false)
            }
            if parked.changed { await releaseAfterFailure() }
            throw error
        }
        return Preparation(staysParked: staysParked, didSaveImage: true)
    }

    /// Interprets the outcome of a `park` command. Released nodes state the earlier reason only in its text.
    private static func wasAlreadyParkedByRestore(_ outcome: SteeringOutcome) -> Bool {
        let restoreReasons = [parkingReason, Steering.restoringPrefix, Steering.restoredPrefix]
        return !outcome.changed && restoreReasons.contains { outcome.detail.contains($0) }
    }

    private func sendCommand(_ command: Steering.Command) async throws(OperatorFailure) -> SteeringOutcome {
        let steering = Steering(command, options: [], reason: reason, by: operatorName)
        let json = try await performOnce(.steer(steering))
        // A command that has no HTTP route is sent as an action, which returns its result under the `output`
        // key.
        return try node.decode(SteeringOutcome.self, from: Payload(json)["output"]?.bytes ?? json)
    }

    private func performOnce(_ operation: ActorRequest.Operation) async throws(OperatorFailure) -> [UInt8] {
        try await node.perform(operation, on: address, key: nil, onceWithin: type(of: node).responseTimeout)
    }
}

extension ActorImage {
    package var run: RunRecord? { head.flatMap { try? RunRecord.decode($0.run) } }

    fileprivate var actorExists: Bool { head != nil }

    /// Whether the image was taken between the first and the last chunk of a restore.
    fileprivate var isPartlyRestored: Bool {
        guard let parking = run?.parking else { return false }
        return parking.reason.hasPrefix(Steering.restoringPrefix)
    }
}

extension ActorImage.Item {
    /// The target of the call, if this item is the history entry of a pending call.
    package var pendingCallTarget: String? {
        guard space == .history, case .call(let sent, _, .waiting)? = try? HistoryEntry.decode(body).operation
        else { return nil }
        return sent.target
    }
}
