import ApusTransport
import Foundation

/// Storage for the files of a backup folder. Names are relative paths, such as `parts/7-00ff.pages`.
package protocol BackupStore: Sendable {
    /// The path or URL of the backup folder.
    var location: String { get }
    /// A local directory that has room for a few partitions while a backup is created.
    var scratchDirectory: String { get }
    /// The encryption of the files that this store writes.
    var encryption: BackupEncryption { get }
    /// A view of the same folder that does not decrypt files.
    var rawFiles: any BackupStore { get }
    /// The number of known files whose attributes one audit checks again.
    var repeatedChecksMax: Int { get }

    /// Creates the backup folder if it does not exist.
    func create() async throws(OperatorFailure)

    /// Reads the bytes in `range`, which must not be empty, or the whole file if `range` is `nil`. Returns
    /// `nil` if the file does not exist.
    func read(_ name: String, range: Range<Int>?) async throws(OperatorFailure) -> [UInt8]?

    /// Reads a whole file. Returns `nil` if it does not exist or cannot be decrypted.
    func readUnlessDamaged(_ name: String) async throws(OperatorFailure) -> [UInt8]?

    /// Creates or replaces a file atomically. The file is durable after `sync`.
    func write(_ bytes: [UInt8], to name: String) async throws(OperatorFailure)

    /// Makes earlier writes in a directory durable.
    func sync(_ directory: String) async throws(OperatorFailure)

    /// Lists the files in a directory, keyed by file name. Pass an empty string for the root of the backup
    /// folder. Below the root, the result includes subdirectories.
    func list(_ directory: String) async throws(OperatorFailure) -> [String: StoredFile]

    /// Returns the size and modification time of one file, or `nil` if it does not exist.
    func attributes(of name: String) async throws(OperatorFailure) -> StoredFile?

    /// Deletes a file if it exists.
    func delete(_ name: String) async throws(OperatorFailure)
}

extension BackupStore {
    package var scratchDirectory: String { NSTemporaryDirectory() }
    package var encryption: BackupEncryption { .plaintext }
    package var rawFiles: any BackupStore { self }
    /// The default is small, because object storage charges for each request.
    package var repeatedChecksMax: Int { 16 }

    package func readUnlessDamaged(_ name: String) async throws(OperatorFailure) -> [UInt8]? {
        try await read(name)
    }

    package func read(_ name: String) async throws(OperatorFailure) -> [UInt8]? {
        try await read(name, range: nil)
    }

    /// The full path or URL of a file, for messages.
    package func path(_ name: String) -> String { location + "/" + name }
}

/// An entry of a directory listing.
package struct StoredFile: Sendable, Equatable {
    package var bytes: Int
    package var modifiedAt: Date

    package init(bytes: Int, modified: Date) {
        self.bytes = bytes
        self.modifiedAt = modified
    }
}
