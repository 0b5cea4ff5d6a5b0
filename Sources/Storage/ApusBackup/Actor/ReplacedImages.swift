import ApusBase
import ApusStorage
import ApusTransport
import Foundation

/// Stores the data that each restore of one actor overwrote, so that another restore can bring it back. The
/// copies are immutable files in the backup folder's `replaced/` directory.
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
    private let writer: String

    /// - Parameter writer: The deployment's timeline (D311). Release 0.8 and earlier used the cluster ID.
    init(of address: ActorAddress, writer: String, folder: BackupFolder) {
        store = folder.store
        self.address = address
        self.writer = writer
    }

    private var hash: String { String(XXH64.hash(Array("\(writer)/\(address)".utf8)), radix: 16) }
    private var markerPath: String { "\(Self.directory)/\(hash).unfinished" }

    /// Returns the saved copies, oldest first.
    func copies() async throws(OperatorFailure) -> [SavedCopy] {
        let all: [SavedCopy] = try await store.list(Self.directory).keys.compactMap(SavedCopy.init(file:))
        let hash: String = hash
        return all.filter { $0.hash == hash }.sorted { $0.number < $1.number }
    }

    /// Reads the marker. Returns nil if it is missing or damaged.
    func unfinishedRestore() async throws(OperatorFailure) -> UnfinishedRestore? {
        try await store.read(markerPath).flatMap {
            try? JSONDecoder().decode(UnfinishedRestore.self, from: Data($0))
        }
    }

    /// Returns the copy with a name. Without a name, returns the copy that the last restore saved.
    func copy(named name: String?) async throws(OperatorFailure) -> SavedCopy? {
        let all: [SavedCopy] = try await copies()
        if let name { return all.first { $0.name == name } }
        // An undo saves a copy too, so its retry needs the one that it was restoring.
        guard let number = try await unfinishedRestore()?.undoes else { return all.last }
        return all.first { $0.number == number }
    }

    func image(of copy: SavedCopy) async throws(OperatorFailure) -> ActorImage {
        let location: String = store.path(copy.path)
        guard let bytes = try await store.read(copy.path) else { throw .ended("cannot read \(location)") }
        do {
            return try ActorImage.decode(bytes)
        } catch {
            throw .ended("cannot read \(location): \(error)")
        }
    }

    /// Stores the next copy, and then marks the restore as unfinished. The copy is durable first, because a
    /// retry that finds the marker saves none.
    func save(
        _ image: ActorImage, isUndo: Bool, staysParked: Bool
    ) async throws(OperatorFailure) -> SavedCopy {
        do {
            let undone: SavedCopy? = isUndo ? try await copy(named: nil) : nil
            let restore = UnfinishedRestore(undoes: undone?.number, staysParked: staysParked)
            let nowMillis = Int(Date().timeIntervalSince1970 * 1_000)
            let lastNumber: Int = try await copies().last?.number ?? 0
            let saved = SavedCopy(hash: hash, number: max(nowMillis, lastNumber + 1), writer: writer)
            try await store.write(image.encoded(), to: saved.path)
            try await store.sync(Self.directory)
            try await store.write(Array(JSONEncoder().encode(restore)), to: markerPath)
            try await store.sync(Self.directory)
            return saved
        } catch {
            throw .ended("nothing was restored, because the copy for --undo could not be saved: \(error)")
        }
    }

    /// Reverts `save` after a restore that changed nothing, so that `--undo` applies to the previous restore.
    func discard(_ copy: SavedCopy) async throws(OperatorFailure) {
        try await finish()
        try await store.delete(copy.path)
    }

    func finish() async throws(OperatorFailure) { try await store.delete(markerPath) }
}

// MARK: Expiry

extension ReplacedImages {
    /// The oldest data of an on-demand or a continuous backup.
    private struct BackupStart {
        /// Nil if the backup's manifest is unreadable.
        let writer: String?
        let time: UInt64
    }

    /// Deletes the files from before `horizon`, unless their deployment still has an older backup. A file
    /// that does not name its deployment stays while any deployment has one.
    /// - Parameter horizon: The time of the caller's oldest remaining backup, in microseconds since 1970.
    static func expire(before horizon: UInt64, in store: any BackupStore) async throws {
        var expired: [(file: String, writer: String?, time: UInt64)] = []
        for (file, attributes) in try await store.list(directory) where isOwn(file) {
            let copy: SavedCopy? = SavedCopy(file: file)
            let modifiedSeconds = UInt64(max(0, attributes.modifiedAt.timeIntervalSince1970))
            // Use whole seconds, as the name of a backup does.
            let time: UInt64 = (copy?.savedAtSeconds ?? modifiedSeconds) * 1_000_000
            if time <= horizon { expired.append((file, copy?.writer, time)) }
        }
        guard !expired.isEmpty else { return }
        let starts: [BackupStart] = try await backupStarts(in: BackupFolder(store: store))
        for (file, writer, time) in expired {
            let hasOlderBackup: Bool = starts.contains {
                $0.time < time && (writer == nil || $0.writer == nil || $0.writer == writer)
            }
            if !hasOlderBackup { try await store.delete("\(directory)/\(file)") }
        }
    }

    /// Whether any release has written this file. A shared bucket can contain those of other applications.
    private static func isOwn(_ file: String) -> Bool {
        let isMarker: Bool = file.wholeMatch(of: /[0-9a-f]{1,16}(\.unfinished|-\d+_before_.+)/) != nil
        return isMarker || SavedCopy(file: file) != nil
    }

    private static func backupStarts(in folder: BackupFolder) async throws -> [BackupStart] {
        var starts: [BackupStart] = []
        for entry in try await folder.backups() {
            guard let time = RestorePoint.parseTime(entry.name) else { continue }
            starts.append(BackupStart(writer: try? entry.manifest.get().writer, time: time))
        }
        for catalog in try await folder.catalogs() {
            let time: UInt64 = max(catalog.startedAt, catalog.earliestTime)
            starts.append(BackupStart(writer: catalog.timeline.name, time: time))
        }
        return starts
    }
}
