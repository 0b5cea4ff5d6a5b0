import ApusBackup
import ApusBase
import ApusProtocol
import ApusStorage
import Foundation

/// The data that a command restores: a backup from `apus backup create`, or a time in a continuous backup.
struct RestorePoint: Sendable {
    let folder: BackupFolder
    let name: String
    /// The backup's manifest. For a continuous backup, it lists no partition files.
    let manifest: BackupManifest
    var continuousBackup: (catalog: Catalog, time: UInt64)?

    /// Assembles the state store files in `directory` and verifies them. Loads all partitions unless
    /// `partition` is given.
    func load(
        only partition: PartitionID? = nil, into directory: String
    ) async throws -> [PartitionID: ScratchFile] {
        guard let continuousBackup else {
            let parts = manifest.parts.filter { partition == nil || $0.partition == partition?.rawValue }
            let files = try await parts.mapConcurrently {
                (PartitionID(rawValue: $0.partition), try await folder.archive.load($0, into: directory))
            }
            return Dictionary(uniqueKeysWithValues: files)
        }
        let restore = TimelineRestore(continuousBackup.catalog, at: continuousBackup.time, into: directory)
        let outcome = try await restore.run(only: partition.map { Int($0.rawValue) })
        for warning in outcome.warnings { Console.printError("warning: \(warning)") }
        return outcome.files
    }

    /// Verifies the data, and prepares an empty data directory from it.
    func restore(into data: String) async throws {
        guard let origin = manifest.origin else { throw OperatorFailure.ended("\(name) is damaged") }
        let (staged, tokens) = (StagedBackup(directory: data), try manifest.accessTable())
        do {
            // The files are assembled on the data directory's volume, and then moved into place.
            let directory = try staged.makeDownloadDirectory()
            defer { try? FileManager.default.removeItem(atPath: directory) }
            let files = try await load(into: directory)
            defer { withExtendedLifetime(files) {} }
            try staged.stage(origin, files.mapValues(\.path), accessTokens: tokens?.encoded(), moving: true)
        } catch let error as StoreError { throw OperatorFailure.ended("\(error)") }
    }

    /// Parses a time into microseconds since 1970. Omitted fields are zero, and the default zone is UTC.
    static func parseTime(_ text: String) -> UInt64? {
        // Backup names separate hours, minutes and seconds with hyphens. In a time that contains colons, a
        // hyphen starts the UTC offset instead.
        let mark = text.contains(":") ? ":" : "-"
        let clock = #"[T ](\d\d)(?:\#(mark)(\d\d)(?:\#(mark)(\d\d)(?:[.,](\d+))?)?)?"#
        let pattern = #"(\d{4}-\d\d-\d\d)(?:\#(clock)(?: ?([+-])([01]\d)(?::?([0-5]\d))?)?)? ?(?:Z|UTC)?"#
        let trimmed = text.uppercased().trimmingCharacters(in: .whitespacesAndNewlines)
        guard let match = try? Regex(pattern).asciiOnlyDigits().wholeMatch(in: trimmed) else { return nil }
        let fields = match.output.map { String($0.substring ?? "00") }
        let plain = "\(fields[1])T\(fields[2]):\(fields[3]):\(fields[4])Z"
        guard let date = try? Date(plain, strategy: .iso8601), date.formatted(.iso8601) == plain,
            let fraction = Int((fields[5] + "00000").prefix(6)), let hours = Int(fields[7]),
            let minutes = Int(fields[8])
        else { return nil }
        let offset: Int = (fields[6] == "-" ? -60 : 60) * (hours * 60 + minutes)
        return UInt64(exactly: (Int(date.timeIntervalSince1970) - offset) * 1_000_000 + fraction)
    }
}
