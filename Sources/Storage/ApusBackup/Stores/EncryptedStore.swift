import ApusCrypto
import ApusTransport
import Foundation

/// A `BackupStore` wrapper that encrypts each file with the operator's key.
///
/// A file consists of `APUSENC1`, an 8-byte key ID, a 24-byte salt and AES-256-GCM ciphertext. Each file's
/// key is derived from its salt and its name, so a renamed or swapped file fails to decrypt.
package struct EncryptedStore: BackupStore {
    fileprivate static let magic: [UInt8] = Array("APUSENC1".utf8)
    private static let headerBytes: Int = 40
    private static let keyIDBytes: Int = 8
    fileprivate static let prefixBytes: Int = magic.count + keyIDBytes
    private static let keyBytesMin: Int = 32
    private static let keyFileBytesMax: Int = 4_096

    let base: any BackupStore
    /// The magic bytes and the key ID.
    private let prefix: [UInt8]
    private let secret: [UInt8]

    package var location: String { base.location }
    package var scratchDirectory: String { base.scratchDirectory }
    package var encryption: BackupEncryption { .encrypted(prefix: prefix) }
    package var rawFiles: any BackupStore { base }
    package var repeatedChecksMax: Int { base.repeatedChecksMax }

    package init(_ base: any BackupStore, keyFile: String) throws(OperatorFailure) {
        // Read one extra byte to detect a file that is too long. One message covers all read errors.
        let data = try? FileHandle(forReadingAtPath: keyFile)?.read(upToCount: Self.keyFileBytesMax + 1)
        guard let data else {
            throw .ended("the backup key file \(keyFile) is missing, unreadable or empty")
        }
        // Trim whitespace and any byte order mark, which a text editor may add to the key file.
        // A key that is not UTF-8 text is used unchanged.
        let padding = CharacterSet.whitespacesAndNewlines.union(CharacterSet(charactersIn: "\u{FEFF}"))
        secret =
            String(validating: data, as: UTF8.self).map { Array($0.trimmingCharacters(in: padding).utf8) }
            ?? Array(data)
        guard secret.count >= Self.keyBytesMin, data.count <= Self.keyFileBytesMax else {
            throw .ended(
                "the backup key in \(keyFile) must have 32 to 4096 bytes; use `openssl rand -hex 32`")
        }
        self.base = base
        prefix = Self.magic + HashFunction.sha256.hmac(Self.magic, key: secret).prefix(Self.keyIDBytes)
    }

    package func create() async throws(OperatorFailure) { try await base.create() }
    package func sync(_ directory: String) async throws(OperatorFailure) { try await base.sync(directory) }
    package func delete(_ name: String) async throws(OperatorFailure) { try await base.delete(name) }

    package func list(_ directory: String) async throws(OperatorFailure) -> [String: StoredFile] {
        try await base.list(directory).mapValues(Self.withPlaintextSize)
    }

    package func attributes(of name: String) async throws(OperatorFailure) -> StoredFile? {
        try await base.attributes(of: name).map(Self.withPlaintextSize)
    }

    private static func withPlaintextSize(_ file: StoredFile) -> StoredFile {
        StoredFile(bytes: file.bytes - headerBytes - AESGCM.tagBytes, modified: file.modifiedAt)
    }

    package func read(_ name: String, range: Range<Int>?) async throws(OperatorFailure) -> [UInt8]? {
        guard let file = try await base.read(name) else { return nil }
        guard let bytes = decrypt(file, named: name)
        else { throw .ended("\(path(name)) is damaged, or was not encrypted with this backup key") }
        return range.map { Array(bytes.dropFirst($0.lowerBound).prefix($0.count)) } ?? bytes
    }

    package func readUnlessDamaged(_ name: String) async throws(OperatorFailure) -> [UInt8]? {
        guard let file = try await base.read(name) else { return nil }
        return decrypt(file, named: name)
    }

    package func write(_ bytes: [UInt8], to name: String) async throws(OperatorFailure) {
        let header = prefix + (prefix.count..<Self.headerBytes).map { _ in UInt8.random(in: 0 ... .max) }
        guard let sealed = cipher(header: header, name: name).seal(bytes) else {
            throw .ended("cannot encrypt \(path(name))")
        }
        try await base.write(header + sealed, to: name)
    }

    func decrypt(_ file: [UInt8], named name: String) -> [UInt8]? {
        let header = Array(file.prefix(Self.headerBytes))
        return cipher(header: header, name: name).open(file.dropFirst(Self.headerBytes))
    }

    private func cipher(header: [UInt8], name: String) -> AESGCM {
        AESGCM(singleUseKey: HashFunction.sha256.hmac(header + name.utf8, key: secret))
    }
}

/// Whether the files of a backup are encrypted, and with which key.
package enum BackupEncryption: Sendable {
    case plaintext
    /// `prefix` is the start of each file, which identifies the key.
    case encrypted(prefix: [UInt8])

    /// Recognizes the encryption of a JSON file by its first bytes. Returns nil if the file is damaged.
    fileprivate init?(fileStart: [UInt8]) {
        if fileStart.starts(with: EncryptedStore.magic), fileStart.count == EncryptedStore.prefixBytes {
            self = .encrypted(prefix: fileStart)
        } else if fileStart.first == UInt8(ascii: "{") {
            self = .plaintext
        } else {
            return nil
        }
    }
}

extension BackupStore {
    /// Throws if this store's encryption setting or key differs from that of the existing backups. Backups
    /// share files, so writing with another key would corrupt the earlier backups.
    package func requireMatchingKey() async throws(OperatorFailure) {
        guard let existing = try await encryptionOfExistingBackups() else { return }
        let problem: String
        switch (existing, encryption) {
        case (.plaintext, .plaintext): return
        case (.plaintext, .encrypted): problem = "not encrypted; omit the backup key, or use another folder"
        case (.encrypted, .plaintext):
            problem = "encrypted; pass --backup-key-file FILE or set APUS_BACKUP_KEY_FILE"
        case (.encrypted(let existingPrefix), .encrypted(let ownPrefix)):
            if existingPrefix == ownPrefix { return }
            problem = "encrypted with another key; use that key, or another folder"
        }
        throw .ended("the backups in \(location) are \(problem)")
    }

    /// Whether the store has a manifest or a timeline marker, which determines the key of all its backups.
    func hasBackups() async throws(OperatorFailure) -> Bool { try await encryptionOfExistingBackups() != nil }

    /// Returns the encryption of the first recognizable manifest or timeline marker, or nil if there is none.
    private func encryptionOfExistingBackups() async throws(OperatorFailure) -> BackupEncryption? {
        let manifests = try await BackupFolder(store: rawFiles).backupNames().map(BackupFolder.manifestFile)
        let markers = try await Timeline.all(in: rawFiles).map(\.markerFile)
        for name in manifests + markers {
            let start = try await rawFiles.read(name, range: 0..<EncryptedStore.prefixBytes)
            if let start, let found = BackupEncryption(fileStart: start) { return found }
        }
        return nil
    }
}
