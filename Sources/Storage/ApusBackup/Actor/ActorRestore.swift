import ApusActorData
import ApusBase
import ApusProtocol
import ApusStorage
import ApusTransport
import ApusWorkflowCore
import Foundation

/// Restores one actor of a running cluster from an image, and saves the replaced image for `--undo`.
///
/// An existing actor receives only the image's state and database. A deleted one returns whole (D330).
package struct ActorRestore: Sendable {
    /// The result of a restore.
    package struct Outcome: Sendable {
        /// Whether the actor was already parked for another reason than a restore, and therefore remains
        /// parked.
        package var staysParked: Bool
        /// The copy of the replaced data. It is nil if an earlier, interrupted attempt has saved it.
        package var savedCopy: SavedCopy?
    }

    /// The maximum size of an encoded chunk, which fits the limit of an action's input.
    private static let pieceBytesMax: Int = 4_000_000
    private static let parkingReason = "for a restore"

    let address: ActorAddress
    let node: any NodeClient
    let folder: BackupFolder
    let operatorName: String
    let reason: String
    /// The values of `--repeat`, which accept the unfinished work of a deleted actor.
    package var repeats: [String] = []
    /// Whether to restore a saved copy although some of its blobs have been deleted.
    package var acceptsDataLoss: Bool = false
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

    /// Returns a copy that a restore has saved.
    /// - Parameters:
    ///   - name: The copy's name, or nil for the copy that the last restore saved.
    ///   - selection: The value of `--cluster`, or nil for this deployment.
    package func savedImage(
        named name: String? = nil, in selection: String? = nil
    ) async throws(OperatorFailure) -> (image: ActorImage, name: String) {
        try await folder.store.requireMatchingKey()
        let status: StatusDocument = try await fetchStatus()
        var writer: String = status.writer
        if let selection, selection.hasPrefix(status.cluster + ".") {
            writer = selection == status.earliestWriterName ? status.cluster : selection
        }
        let images = ReplacedImages(of: address, writer: writer, folder: folder)
        guard let copy = try await images.copy(named: name) else {
            throw try await absence(ofCopy: name, in: writer, status)
        }
        let image: ActorImage = try await images.image(of: copy)
        guard image.actorExists else {
            throw .ended(
                "\(address) did not exist before that restore; to delete it again, run `apus actors delete`")
        }
        return (image, copy.name)
    }

    /// Returns the error for a missing copy, which lists the actor's other copies.
    private func absence(
        ofCopy name: String?, in writer: String, _ status: StatusDocument
    ) async throws(OperatorFailure) -> OperatorFailure {
        let subject: String = name.map { "copy \($0)" } ?? "saved copy"
        var message: String = "\(folder.path) has no \(subject) of \(address) from the deployment \(writer)"
        var writers: Set<String> = Set(try await folder.writers()).union([status.cluster, status.writer])
        writers.formUnion(
            try await folder.store.list(ReplacedImages.directory).keys.compactMap {
                SavedCopy(file: $0)?.writer
            })
        for other in writers.sorted() where other.hasPrefix(status.cluster) {
            let copies: [SavedCopy] = try await ReplacedImages(of: address, writer: other, folder: folder)
                .copies()
            guard !copies.isEmpty else { continue }
            let selection: String = other == status.cluster ? status.earliestWriterName : other
            let names: String = copies.suffix(10).map(\.name).joined(separator: ", ")
            message +=
                other == writer ? "; it has \(names)" : "; with --cluster \(selection), it has \(names)"
        }
        return .ended(message)
    }

    private func fetchStatus() async throws(OperatorFailure) -> StatusDocument {
        try await node.fetch(NodeAPI.status.request())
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
        image.blobIDs = try await currentBlobIDs()
        return image
    }

    /// Lists the actor's blobs. A deleted actor has none.
    private func currentBlobIDs() async throws(OperatorFailure) -> [String] {
        struct Page: Decodable {
            let blobs: [Blob]
            let more: Bool
        }
        var ids: [String] = []
        while true {
            let json: [UInt8]
            do {
                json = try await node.perform(
                    .blob(.list(after: ids.last ?? "")), on: address, key: nil, onceWithin: nil)
            } catch {
                if case .refused(let refusal) = error, refusal.is(.actorNotFound) { return [] }
                throw error
            }
            let page: Page = try node.decode(Page.self, from: json)
            ids += page.blobs.map(\.id)
            if !page.more { return ids }
        }
    }

    /// Throws if the actor lacks a blob of a saved copy, which contains only the IDs of its blobs.
    package func requireBlobs(of image: ActorImage) async throws(OperatorFailure) {
        guard !acceptsDataLoss, !image.blobIDs.isEmpty else { return }
        let present = Set(try await currentBlobIDs())
        let missing: [String] = image.blobIDs.filter { !present.contains($0) }
        guard !missing.isEmpty else { return }
        let names: String = missing.abridged(to: 10)
        throw .ended(
            """
            the saved copy of \(address) may refer to blobs that have since been deleted: \(names); \
            restore a backup that contains them, and then pass this copy's name as --at, or pass \
            --accept-data-loss to restore the copy without them
            """)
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

    /// Asks the node which part of `image` it would restore, and changes nothing.
    /// - Throws: If the node would reject the restore.
    package func scope(for image: ActorImage) async throws(OperatorFailure) -> ActorImage.Scope {
        try await requireCurrentRelease()
        var first = ActorImage()
        first.head = image.limited(to: .data).head
        do throws(OperatorFailure) {
            _ = try await sendCommand(.restore(piece: first.piece(for: .data), source: ""), options: .preview)
            return .data
        } catch {
            guard case .refused(let refusal) = error else { throw error }
            // `half_restored` means that the restore of the deleted actor was interrupted.
            if refusal.is(.actorNotFound) || refusal.is(.halfRestored) { return .whole }
            // The node of an earlier release has no such preview.
            throw refusal.metadata["field"] == "options" ? Self.earlierRelease(on: "the node") : error
        }
    }

    /// Throws if a member runs an earlier release. It would reject its chunks after a failover, and leave the
    /// actor partly restored.
    private func requireCurrentRelease() async throws(OperatorFailure) {
        let cluster: ClusterDocument = try await node.fetch(ClusterAPI.describe.request())
        for member in cluster.releases ?? [] {
            guard let version = member.supportedFormatVersion else { continue }
            if version < Int(FormatVersion.v11.rawValue) {
                throw Self.earlierRelease(on: "node \(member.node)")
            }
        }
    }

    private static func earlierRelease(on node: String) -> OperatorFailure {
        .ended("\(node) runs an earlier release; upgrade every node, or use that release's `apus` tool")
    }

    /// Restores the part of `image` that `scope(for:)` has returned.
    /// - Parameters:
    ///   - image: The data to restore.
    ///   - scope: The part to restore. The node rejects it if the actor was created or deleted meanwhile.
    ///   - source: The name of the image's origin, for the node.
    ///   - isUndo: Whether the image is the one that the last restore replaced.
    package func apply(
        _ image: ActorImage, _ scope: ActorImage.Scope, from source: String, isUndo: Bool = false
    ) async throws(OperatorFailure) -> Outcome {
        let pieces: [String] = try Self.pieces(of: image, for: scope)
        let replaced = ReplacedImages(of: address, writer: try await fetchStatus().writer, folder: folder)
        let outcome: Outcome = try await parkAndSave(in: replaced, for: scope, isUndo: isUndo)
        do {
            // The actor's code could delete a blob until the actor was parked.
            try await requireBlobs(of: image)
        } catch {
            try await revert(outcome, in: replaced)
            throw error
        }
        for (number, piece) in pieces.enumerated() {
            // The last chunk completes the restore, so the blobs must precede it.
            if number == pieces.count - 1 { try await restoreBlobs(of: image) }
            do {
                _ = try await sendCommand(.restore(piece: piece, source: source), repeats: repeats)
            } catch {
                // If the node rejected the first chunk, this attempt has replaced no data.
                if number == 0, case .refused(let refusal) = error,
                    refusal.is(.notRestorable) || refusal.is(.acceptanceRequired)
                {
                    try await revert(outcome, in: replaced)
                }
                throw error
            }
        }
        if !outcome.staysParked { _ = try await sendCommand(.release) }
        try await replaced.finish()
        return outcome
    }

    /// Reverts `parkAndSave`, unless an earlier attempt may have replaced some of the actor's data.
    private func revert(_ outcome: Outcome, in replaced: ReplacedImages) async throws(OperatorFailure) {
        guard let copy = outcome.savedCopy else { return }
        if !outcome.staysParked { await releaseAfterFailure() }
        try await replaced.discard(copy)
    }

    /// Releases the actor, and ignores any error, which would hide the reason why the restore failed.
    private func releaseAfterFailure() async {
        _ = try? await sendCommand(.release)
    }

    /// Uploads the blobs that are in the backup but missing from the actor. Blobs created after the backup
    /// are kept, because queued messages and the image for `--undo` may refer to them.
    private func restoreBlobs(of image: ActorImage) async throws(OperatorFailure) {
        // A saved copy has only the IDs of its blobs.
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

    /// Splits an image into the arguments of the `restore` command. Throws if a chunk is too large to send.
    private static func pieces(
        of image: ActorImage, for scope: ActorImage.Scope
    ) throws(OperatorFailure) -> [String] {
        var chunks = image.limited(to: scope).resolvingPendingCalls().chunks
        if chunks.count == 1 {
            // Use at least two chunks, because blobs are uploaded after the first chunk has created the actor
            // and before the last chunk completes the restore.
            chunks[0].isLast = false
            chunks.append(ActorImage())
        }
        let pieces: [String] = chunks.map { $0.piece(for: scope) }
        guard pieces.allSatisfy({ $0.utf8.count <= pieceBytesMax }) else {
            throw .ended(
                "cannot restore the actor: an input, a message or a result exceeds the limit of 3 MB")
        }
        return pieces
    }

    /// Parks the actor and saves its current image. For an actor that does not exist, saves an empty image,
    /// so that `--undo` does not apply to an earlier restore. After an interrupted restore, saves nothing.
    private func parkAndSave(
        in replaced: ReplacedImages, for scope: ActorImage.Scope, isUndo: Bool
    ) async throws(OperatorFailure) -> Outcome {
        let parked: SteeringOutcome
        do {
            parked = try await sendCommand(.park(reason: Self.parkingReason))
        } catch {
            guard scope == .whole, case .refused(let refusal) = error, refusal.is(.actorNotFound) else {
                throw error
            }
            let copy: SavedCopy = try await replaced.save(ActorImage(), isUndo: isUndo, staysParked: false)
            return Outcome(staysParked: false, savedCopy: copy)
        }
        // Resume an unfinished restore only if the actor is still parked by a restore. If an operator has
        // released the actor since, the marker file is stale.
        if Self.wasAlreadyParkedByRestore(parked), let unfinished = try await replaced.unfinishedRestore() {
            return Outcome(staysParked: unfinished.staysParked)
        }
        let staysParked: Bool = !parked.changed && !Self.hasOwnReason(parked)
        do throws(OperatorFailure) {
            let image: ActorImage = try await currentImage()
            let copy: SavedCopy = try await replaced.save(image, isUndo: isUndo, staysParked: staysParked)
            return Outcome(staysParked: staysParked, savedCopy: copy)
        } catch {
            // An interrupted restore from another backup folder can leave the actor half restored. That
            // folder already has the original image, so continue without saving another.
            if case .refused(let refusal) = error, refusal.is(.halfRestored) {
                return Outcome(staysParked: false)
            }
            if parked.changed { await releaseAfterFailure() }
            throw error
        }
    }

    /// Interprets the outcome of a `park` command. Released nodes state the earlier reason only in its text.
    private static func wasAlreadyParkedByRestore(_ outcome: SteeringOutcome) -> Bool {
        guard !outcome.changed else { return false }
        let nodeReasons: [String] = [Steering.restoringPrefix, Steering.restoredPrefix]
        return hasOwnReason(outcome) || nodeReasons.contains { outcome.detail.contains($0) }
    }

    /// Whether `parkingReason` is the whole reason, and not the end of an operator's own one.
    private static func hasOwnReason(_ outcome: SteeringOutcome) -> Bool {
        outcome.detail.hasSuffix(": " + parkingReason)
    }

    private func sendCommand(
        _ command: Steering.Command, options: Steering.Options = [], repeats: [String] = []
    ) async throws(OperatorFailure) -> SteeringOutcome {
        var steering = Steering(command, options: options, reason: reason, by: operatorName)
        steering.repeats = repeats
        let json = try await performOnce(.steer(steering))
        // A command that has no HTTP route is sent as an action, which returns its result under the `output`
        // key.
        return try node.decode(SteeringOutcome.self, from: Payload(json)["output"]?.bytes ?? json)
    }

    private func performOnce(_ operation: ActorRequest.Operation) async throws(OperatorFailure) -> [UInt8] {
        try await node.perform(operation, on: address, key: nil, onceWithin: type(of: node).responseTimeout)
    }
}

extension StatusDocument {
    fileprivate var writer: String { timeline ?? cluster }

    /// The value of `--cluster` that selects the copies of release 0.8 and earlier, which name no timeline.
    fileprivate var earliestWriterName: String { cluster + ".earlier" }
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
