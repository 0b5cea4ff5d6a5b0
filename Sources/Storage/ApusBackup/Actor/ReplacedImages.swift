import ApusBase
import ApusStorage
import ApusTransport
import Foundation

/// Stores the data that each restore of one actor overwrote, so that `--undo` can revert the restore. The
/// images are numbered, immutable files in the backup folder's `replaced/` directory.
struct ReplacedImages {
    /// A marker for a restore that saved the actor's previous image but did not finish. It prevents a retry
    /// from saving the partly restored actor as the image for `--undo`.
    struct UnfinishedRestore: Codable {
        /// For an undo, the number of the image being restored.
        var undoes: Int?
        var staysParked: Bool
    }

    static let directory: String = "replaced"
    private let store: any BackupStore
    private let address: ActorAddress
    private let cluster: String
    private let timeline: String?

    /// - Parameter timeline: The deployment's timeline (D311), or nil for the images of earlier releases.
    init(of address: ActorAddress, cluster: String, timeline: String?, folder: BackupFolder) {
        store = folder.store
        self.address = address
        self.cluster = cluster
        self.timeline = timeline
    }

    private var writer: String { timeline ?? cluster }
    private var markerPath: String { "\(Self.directory)/\(filePrefix(of: writer)).unfinished" }

    private func filePrefix(of writer: String) -> String {
        String(XXH64.hash(Array("\(writer)/\(address)".utf8)), radix: 16)
    }

    private func imagePath(_ number: Int) -> String {
        "\(Self.directory)/\(filePrefix(of: writer))-\(number).actor"
    }

    /// Counts the saved images, which are numbered consecutively from 1.
    func count() async throws(OperatorFailure) -> Int {
        count(of: writer, in: try await store.list(Self.directory))
    }

    private func count(of writer: String, in files: [String: StoredFile]) -> Int {
        let prefix: String = filePrefix(of: writer)
        var count = 0
        while files["\(prefix)-\(count + 1).actor"] != nil {
            count += 1
        }
        return count
    }

    /// Returns how the names of the current order files begin. Each continues with `TIMELINE_NUMBER`, and
    /// records that this image is newer than the last one without a timeline. A copied folder would lose an
    /// order that relied on the times of its files.
    private func orderPrefix(in files: [String: StoredFile]) -> String {
        "\(filePrefix(of: cluster))-\(count(of: cluster, in: files))_before_"
    }

    /// Returns the timelines whose last image is newer than all images without a timeline.
    func laterTimelines() async throws(OperatorFailure) -> [String] {
        let files: [String: StoredFile] = try await store.list(Self.directory)
        let prefix: String = orderPrefix(in: files)
        return files.keys.filter { $0.hasPrefix(prefix) }.sorted().compactMap { name in
            let parts: [String] = name.dropFirst(prefix.count).components(separatedBy: "_")
            guard parts.count == 2, Int(parts[1]) == count(of: parts[0], in: files) else { return nil }
            return parts[0]
        }
    }

    /// Reads the marker. Returns nil if it is missing or damaged.
    func unfinishedRestore() async throws(OperatorFailure) -> UnfinishedRestore? {
        try await store.read(markerPath).flatMap {
            try? JSONDecoder().decode(UnfinishedRestore.self, from: Data($0))
        }
    }

    private func numberToUndo() async throws(OperatorFailure) -> Int {
        if let number = try await unfinishedRestore()?.undoes { return number }
        return try await count()
    }

    /// The image that the last restore replaced, or `nil` if there was no restore.
    func imageToUndo() async throws(OperatorFailure) -> ActorImage? {
        let name = imagePath(try await numberToUndo())
        guard let bytes = try await store.read(name) else { return nil }
        do {
            return try ActorImage.decode(bytes)
        } catch {
            throw .ended("cannot read \(store.path(name)): \(error)")
        }
    }

    /// Stores the next image, and then marks the restore as unfinished. The image is durable first, because a
    /// retry that finds the marker saves no image.
    func save(_ image: ActorImage, isUndo: Bool, staysParked: Bool) async throws(OperatorFailure) {
        do {
            // An undo saves an image too, so a retry needs the number of the image that it was restoring.
            let undoneNumber = isUndo ? try await numberToUndo() : nil
            let restore = UnfinishedRestore(undoes: undoneNumber, staysParked: staysParked)
            let files: [String: StoredFile] = try await store.list(Self.directory)
            let number: Int = count(of: writer, in: files) + 1
            if let timeline {
                let orderFile: String = "\(orderPrefix(in: files))\(timeline)_\(number)"
                try await store.write(Array("\n".utf8), to: "\(Self.directory)/\(orderFile)")
            }
            try await store.write(image.encoded(), to: imagePath(number))
            try await store.sync(Self.directory)
            try await store.write(Array(JSONEncoder().encode(restore)), to: markerPath)
            try await store.sync(Self.directory)
        } catch {
            throw .ended("nothing was restored, because the copy for --undo could not be saved: \(error)")
        }
    }

    /// Reverts `save` after a restore that changed nothing, so that `--undo` applies to the previous restore.
    func discardLast() async throws(OperatorFailure) {
        try await finish()
        try await store.delete(imagePath(await count()))
    }

    func finish() async throws(OperatorFailure) { try await store.delete(markerPath) }
}
