import ApusBase
import ApusCrypto
import ApusProtocol
import ApusTransport
import Foundation

/// Writes the folder of `apus actors export`. `docs/operating/tenants.md` describes its files.
struct ExportFolder: Sendable {
    /// The members of an actor's line. A node and a backup have the same values for them.
    static let fields: Set<String> = [
        "createdAt", "state", "input", "run", "schedules", "attributes", "parent", "callers",
    ]

    private static let readableNameBytesMax: Int = 64
    private static let digestBytes: Int = 16

    private let path: String
    private let includesContents: Bool
    private let index: FileHandle

    /// Creates the folder. An existing one must be empty, because older files could contain deleted data.
    init(path: String, includesContents: Bool) throws(OperatorFailure) {
        self.path = path
        self.includesContents = includesContents
        try Self.createDirectory(path)
        guard (try? FileManager.default.contentsOfDirectory(atPath: path))?.isEmpty == true else {
            throw .ended("\(path) is not empty; specify a new or empty folder")
        }
        index = try Self.createFile("\(path)/actors.jsonl.partial")
    }

    /// Returns a name that is valid and distinct on every file system, also one that ignores letter case.
    static func folderName(of address: ActorAddress) -> String {
        let text: String = ([address.kind.name] + address.key.parts).joined(separator: "-")
        let readable: [UInt8] = text.lowercased().utf8.prefix(readableNameBytesMax).map { byte in
            let isSafe: Bool = 0x30...0x39 ~= byte || 0x61...0x7A ~= byte
            return isSafe ? byte : UInt8(ascii: "-")
        }
        let digest: String = HashFunction.sha256.hash(Array(address.description.utf8)).prefix(digestBytes).hex
        return String(decoding: readable, as: UTF8.self) + "-" + digest
    }

    /// Writes an actor's files, and returns its line for `add`. After an error, none of its files remain.
    func export(_ actor: any SelectedActor) async throws -> Payload {
        let description: Payload = try actor.description()
        guard includesContents else { return description }
        let name: String = "actors/\(Self.folderName(of: actor.address))"
        let folder: String = "\(path)/\(name)"
        TemporaryPaths.add(folder)
        defer { TemporaryPaths.release(folder) }
        try Self.createDirectory(folder)
        do {
            try await writeDatabase(of: actor, in: folder)
            try await writeContents(of: actor, in: folder)
        } catch {
            try? FileManager.default.removeItem(atPath: folder)
            throw error
        }
        return description.setting("folder", to: Payload(encoding: name))
    }

    /// Adds an actor's line to the list, completely or not at all.
    func add(_ line: Payload) throws(OperatorFailure) {
        let end: off_t = lseek(index.fileDescriptor, 0, SEEK_CUR)
        do {
            try write(Self.line(line), to: index)
        } catch {
            _ = ftruncate(index.fileDescriptor, end)
            throw error
        }
    }

    /// Gives the list of actors its final name, or records why the export is incomplete.
    func finish(omissions: [String]) throws(OperatorFailure) {
        if !omissions.isEmpty {
            let text: String = omissions.joined(separator: "\n") + "\n"
            try write(Array(text.utf8), to: Self.createFile("\(path)/INCOMPLETE.txt"))
        }
        // Some file systems report a full disk only when a file is synced.
        guard fsync(index.fileDescriptor) == 0 else { throw ReplacementFile.systemFailure(path) }
        guard rename("\(path)/actors.jsonl.partial", "\(path)/actors.jsonl") == 0 else {
            throw ReplacementFile.systemFailure("\(path)/actors.jsonl")
        }
    }

    /// Deletes what this export has written, so that the command can be repeated with the same folder.
    func discard() {
        for name in ["actors", "actors.jsonl.partial"] {
            try? FileManager.default.removeItem(atPath: "\(path)/\(name)")
        }
    }

    private func writeDatabase(of actor: any SelectedActor, in folder: String) async throws {
        let file = try ExportFile(path: "\(folder)/database.sqlite")
        let size: Int = try await DatabaseDownload.run(read: actor.databaseChunk, write: file.write)
        guard size > 0 else { return }
        try file.finish()
    }

    private func writeContents(of actor: any SelectedActor, in folder: String) async throws {
        let file: FileHandle = try Self.createFile("\(folder)/contents.jsonl")
        var cursor: String?
        repeat {
            let page: [String: Payload] = try await actor.contents(after: cursor).allMembers()
            let records: [Payload] = page["contents"]?.elements ?? []
            try write(records.flatMap(Self.line), to: file)
            for record in records where record["type"]?.string == ExportContents.blobType {
                guard let blob = record["value"].flatMap(Blob.init), Blob.isValid(id: blob.id) else {
                    throw OperatorFailure.ended("the description of a blob is invalid")
                }
                try await writeBlob(blob, of: actor, in: folder)
            }
            cursor = page["next"]?.string
        } while cursor != nil
    }

    private func writeBlob(_ blob: Blob, of actor: any SelectedActor, in folder: String) async throws {
        try Self.createDirectory("\(folder)/blobs")
        let file: FileHandle = try Self.createFile("\(folder)/blobs/\(blob.id)")
        var offset: Int = 0
        while offset < blob.size {
            let bytes: [UInt8] = try await actor.blobChunk(of: blob.id, at: offset)
            guard !bytes.isEmpty else { throw OperatorFailure.ended("a part of blob \(blob.id) is missing") }
            try write(bytes, to: file)
            offset += bytes.count
        }
    }

    /// Returns JSON as one line, with dates as text. A line break in valid JSON is only whitespace.
    private static func line(_ json: Payload) -> [UInt8] {
        DateMarker.asText(json.bytes).filter { $0 != 0x0A && $0 != 0x0D } + [0x0A]
    }

    private func write(_ bytes: [UInt8], to file: FileHandle) throws(OperatorFailure) {
        do {
            try file.write(contentsOf: bytes)
        } catch {
            throw .ended("cannot write to \(path): \(error.fileReason)")
        }
    }

    private static func createDirectory(_ path: String) throws(OperatorFailure) {
        do {
            try FileManager.default.createDirectory(
                atPath: path, withIntermediateDirectories: true, attributes: [.posixPermissions: 0o700])
        } catch {
            throw .ended("cannot create the folder \(path): \(error.localizedDescription)")
        }
    }

    private static func createFile(_ path: String) throws(OperatorFailure) -> FileHandle {
        let descriptor: Int32 = open(path, O_WRONLY | O_CREAT | O_EXCL | O_CLOEXEC, 0o600)
        guard descriptor >= 0 else { throw ReplacementFile.systemFailure(path) }
        return FileHandle(fileDescriptor: descriptor, closeOnDealloc: true)
    }
}
