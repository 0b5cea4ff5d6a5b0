import Foundation

/// The open file that stores the `Witness`: the sequence number and hash of the journal's last row.
final class WitnessFile {
    private let descriptor: Int32
    private let path: String
    /// Whether the file has been written since it was last synced.
    private(set) var isUnsynced = false

    init(path: String) throws(StoreError) {
        self.path = path
        descriptor = try StoreFile.open(path, O_WRONLY | O_CLOEXEC)
    }

    deinit { StoreFile.close(descriptor) }

    /// Overwrites the witness without syncing. The write survives a process crash, but not a power failure.
    func write(_ witness: Witness) throws(StoreError) {
        try StoreFile.writeAll(descriptor, witness.encoded(), at: 0, path: path)
        isUnsynced = true
    }

    func sync() throws(StoreError) {
        guard isUnsynced else { return }
        try StoreFile.sync(descriptor, path: path, withMetadata: false)
        isUnsynced = false
    }
}
