import AccessCore
import ApusIdentifiers
import ByteCoding
import DurableFiles
import Foundation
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
    /// An encoded `AccessBook`, which has digests instead of the tokens themselves. nil if the nodes or the
    /// `apus` tool were of an earlier release.
    var accessTokens: Data?

    /// nil if the backup does not include access tokens.
    func accessBook() throws(OperatorFailure) -> AccessBook? {
        guard let accessTokens else { return nil }
        do { return try AccessBook.decode(Array(accessTokens)) } catch {
            throw .ended("cannot read the backup's access tokens: \(error)")
        }
    }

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

    /// Why a path cannot name a folder; nil if it can. A URL would otherwise be taken for a relative path.
    static func objection(to path: String) -> String? {
        guard !path.isEmpty else { return "the folder name is empty" }
        guard path.prefixMatch(of: /\s*[A-Za-z][A-Za-z0-9+.-]+:\//) != nil else { return nil }
        return """
            "\(path)" is a URL; expected a folder on this machine. To use object storage, mount it as a \
            folder, or copy the backup folder there after each backup
            """
    }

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
    /// - Parameter cluster: considers only this cluster's backups; a prefix of its ID is enough.
    func name(at time: String?, of cluster: String? = nil) throws(OperatorFailure) -> String {
        var known = try names()
        if let cluster {
            // An unreadable backup may be the wanted one, so it stays a candidate and reports its own error.
            known = known.filter { (try? manifest($0))?.cluster.hasPrefix(cluster.lowercased()) ?? true }
            if known.isEmpty { throw .ended("there is no backup of cluster \(cluster) in \(path)") }
        }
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

    /// The IDs of the clusters that have readable backups here, sorted.
    func clusters() throws(OperatorFailure) -> [String] {
        Set(try names().compactMap { try? manifest($0).cluster }).sorted()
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
        let encoder = JSONEncoder()
        encoder.outputFormatting = [.sortedKeys, .prettyPrinted]
        let temporary = "\(path)/\(manifest.cluster).new"
        do {
            try encoder.encode(manifest).write(to: URL(filePath: temporary))
            if let new = FileHandle(forUpdatingAtPath: temporary) {
                // Unlike `synchronize`, this also flushes the drive's cache on macOS.
                guard FileCalls.current.sync(new.fileDescriptor, true) == 0 else {
                    throw POSIXError(POSIXErrorCode(rawValue: errno) ?? .EIO)
                }
                try new.close()
            }
            let name = freeName(for: manifest.cluster, at: Date())
            guard rename(temporary, "\(path)/\(name).json") == 0 else { throw CocoaError(.fileWriteUnknown) }
            return name
        } catch { throw .ended("cannot write \(path): \(error.localizedDescription)") }
    }

    /// The name for a backup at that time, or at the next second that no other cluster's backup has.
    func freeName(for cluster: String, at time: Date) -> String {
        var time = time
        while true {
            let name = time.formatted(.iso8601).replacingOccurrences(of: ":", with: "-")
            let exists = FileManager.default.fileExists(atPath: "\(path)/\(name).json")
            if !exists || (try? manifest(name))?.cluster == cluster { return name }
            time += 1
        }
    }

    /// Deletes all but the newest backups of one cluster, and the tables that only they used.
    func keep(_ count: Int, of cluster: String) throws(OperatorFailure) {
        var all: [(name: String, manifest: BackupManifest)] = []
        for name in try names() {
            do { all.append((name, try manifest(name))) } catch {
                // Its cluster and its tables are unknown, so nothing is safe to delete.
                throw .ended("no backups were deleted: \(error); repair or remove that file")
            }
        }
        let expired = Set(all.filter { $0.manifest.cluster == cluster }.dropLast(count).map(\.name))
        var (used, released) = (Set<String>(), Set<String>())
        for (name, manifest) in all {
            let files = manifest.parts.map(\.fileName)
            if expired.contains(name), unlink("\(path)/\(name).json") == 0 {
                released.formUnion(files)
            } else {
                used.formUnion(files)
            }
        }
        let files = (try? FileManager.default.contentsOfDirectory(atPath: parts)) ?? []
        for file in files where !used.contains(file) && (released.contains(file) || isAbandoned(file)) {
            try? FileManager.default.removeItem(atPath: parts + "/" + file)
        }
    }

    /// A recent file that no backup lists may belong to another cluster's backup that is still running.
    private func isAbandoned(_ file: String) -> Bool {
        let attributes = try? FileManager.default.attributesOfItem(atPath: parts + "/" + file)
        return (attributes?[.modificationDate] as? Date).map { -$0.timeIntervalSinceNow > 86_400 } ?? false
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
