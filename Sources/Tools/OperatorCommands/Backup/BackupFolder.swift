import Foundation
import Identifiers
import PartitionStore

/// One backup: what each partition was at moments that fit together.
struct BackupManifest: Codable, Sendable {
    static let formatNewest = 1

    struct Part: Codable, Hashable, Sendable {
        var partition: UInt32
        var position: UInt64
        /// Of the log's chain, in hexadecimal.
        var hash: String
        var bytes: Int

        /// Files are never changed, so that several backups share those of partitions in which nothing
        /// happened.
        var fileName: String { "\(partition)-\(position)-\(hash).db" }
    }

    var format = formatNewest
    /// The program that made it.
    var release: String
    var cluster: String
    var partitions: Int
    var seed: String
    var parts: [Part]

    var origin: RestoredTables.Origin? {
        let ring = StoreID(seed).flatMap { HashRing(partitionCount: partitions, seed: ($0.high, $0.low)) }
        guard let ring, let cluster = ClusterID(cluster) else { return nil }
        return RestoredTables.Origin(cluster: cluster, ring: ring)
    }
}

/// A folder with backups: a file for each, named by its time, and the tables in `parts/`.
struct BackupFolder: Sendable {
    let path: String
    private var parts: String { path + "/parts" }

    func make() throws(OperatorFailure) {
        do { try FileManager.default.createDirectory(atPath: parts, withIntermediateDirectories: true) } catch
        {
            throw .ended("cannot create \(path): \(error.localizedDescription)")
        }
    }

    func file(of part: BackupManifest.Part) -> String { parts + "/" + part.fileName }

    // MARK: Backups

    /// The names of the backups, the oldest first.
    func names() throws(OperatorFailure) -> [String] {
        do {
            return try FileManager.default.contentsOfDirectory(atPath: path)
                .filter { $0.hasSuffix("Z.json") }.map { String($0.dropLast(5)) }.sorted()
        } catch { throw .ended("cannot read \(path): \(error.localizedDescription)") }
    }

    /// The last backup that is no younger than a time, which may be cut off anywhere: a day, an hour.
    func name(at time: String?) throws(OperatorFailure) -> String {
        let known = try names()
        var wanted: String?
        if let time {
            guard let plain = Self.plain(time) else {
                throw .ended(
                    """
                    "\(time)" is not a valid time; expected a UTC time such as 2027-01-31 or \
                    "2027-01-31 14:30"
                    """)
            }
            wanted = plain + "~"
        }
        guard let name = known.last(where: { name in wanted.map { name <= $0 } ?? true }) else {
            throw .ended(
                known.isEmpty
                    ? "there is no backup in \(path)" : "the earliest backup in \(path) is \(known[0])"
            )
        }
        return name
    }

    /// A time as backups are named, as far as it goes; nil for anything else.
    static func plain(_ time: String) -> String? {
        let form = Array("0000-00-00T00-00-00")
        var text = Array(time.uppercased().trimmingCharacters(in: .whitespaces))
        if text.last == "Z" { text.removeLast() }
        guard [10, 13, 16, 19].contains(text.count) else { return nil }
        for (place, wanted) in form.prefix(text.count).enumerated() {
            switch (wanted, text[place]) {
            case ("0", "0"..."9"), ("-", "-"), ("T", "T"): continue
            case ("T", " "): text[place] = "T"
            case ("-", ":") where place > 10: text[place] = "-"
            default: return nil
            }
        }
        return String(text)
    }

    func manifest(_ name: String) throws(OperatorFailure) -> BackupManifest {
        struct Head: Decodable { var format: Int }
        let file = "\(path)/\(name).json"
        guard let data = FileManager.default.contents(atPath: file) else {
            throw .ended("cannot read \(file)")
        }
        do {
            let format = try JSONDecoder().decode(Head.self, from: data).format
            guard format <= BackupManifest.formatNewest else {
                throw OperatorFailure.ended(
                    "\(file) was created by a newer release; use that release's `apus` tool")
            }
            return try JSONDecoder().decode(BackupManifest.self, from: data)
        } catch let failure as OperatorFailure { throw failure } catch {
            throw .ended("\(file) is not a valid backup: \(error)")
        }
    }

    /// - Returns: the name of the backup.
    func save(_ manifest: BackupManifest) throws(OperatorFailure) -> String {
        let time = Date().formatted(.iso8601).replacingOccurrences(of: ":", with: "-")
        let encoder = JSONEncoder()
        encoder.outputFormatting = [.sortedKeys, .prettyPrinted]
        let file = "\(path)/\(time).json"
        do {
            try encoder.encode(manifest).write(to: URL(filePath: file + ".new"))
            if let new = FileHandle(forUpdatingAtPath: file + ".new") {
                try new.synchronize()
                try new.close()
            }
            guard rename(file + ".new", file) == 0 else { throw CocoaError(.fileWriteUnknown) }
        } catch { throw .ended("cannot write \(path): \(error.localizedDescription)") }
        return time
    }

    /// Deletes all but the newest backups, and the tables that only they had.
    func keep(_ count: Int) throws(OperatorFailure) {
        let known = try names()
        var used: Set<String> = []
        for name in known.suffix(count) {
            do { used.formUnion(try manifest(name).parts.map(\.fileName)) } catch {
                // Nobody knows which tables it has, so all stay.
                throw .ended("no backups were deleted: \(error)")
            }
        }
        for name in known.dropLast(count) {
            try? FileManager.default.removeItem(atPath: "\(path)/\(name).json")
        }
        let files = (try? FileManager.default.contentsOfDirectory(atPath: parts)) ?? []
        for file in files where !used.contains(file) {
            try? FileManager.default.removeItem(atPath: parts + "/" + file)
        }
    }

    // MARK: Tables

    /// Proves the tables: their structure, and that they end where the log's chain had that hash.
    func check(_ part: BackupManifest.Part, at path: String? = nil) throws(OperatorFailure) {
        let path = path ?? file(of: part)
        guard let hash = UInt64(part.hash, radix: 16), FileManager.default.fileExists(atPath: path) else {
            throw .ended("\(path) is missing")
        }
        do throws(StoreError) {
            try RestoredTables.check(path, position: LogPosition(rawValue: part.position), hash: hash)
        } catch { throw .ended("\(error)") }
    }
}
