import ApusModels
import CApusSQLite
import Foundation
import Testing

/// An archive of `Tests/Released`, and the part of it whose export is stored in the folder `exports`.
struct ReleasedExport: CustomTestStringConvertible {
    enum Source {
        case backup(String)
        /// The directory of a single node, which is exported through a new backup.
        case directory(String)
        /// The directories of three members, which are recovered first.
        case members
    }

    let name: String
    let archive: String
    let source: Source

    var path: String { "exports/\(name).tar.gz" }

    var testDescription: String { name }

    static func all() throws -> [ReleasedExport] {
        let releases: [ReleasedExport] = try ReleasedFixture.all().map { release in
            let source: Source =
                release.backups == nil ? .directory("base-data") : .backup("base-backups/on-demand")
            return ReleasedExport(
                name: release.version, archive: "\(release.version)/data.tar.gz", source: source)
        }
        let clusters: [ReleasedExport] = ReleasedCluster.versions.map { version in
            ReleasedExport(name: "cluster-\(version)", archive: "cluster/\(version).tar.gz", source: .members)
        }
        let others: [String: Source] = [
            "0.4.0-continuous-backup": .backup("backups"), "0.5.0-package": .directory("data"),
        ]
        return releases + clusters
            + others.map { ReleasedExport(name: $0.key, archive: "\($0.key).tar.gz", source: $0.value) }
    }

    /// Expects a new export to have the files and values of a stored one. Its JSON objects may have further
    /// members, and the inputs of its schedules are in each actor's contents.
    static func compare(stored: String, new: String) throws {
        let paths = try files(in: stored)
        try #require(paths.contains("actors.jsonl"))
        try #require(try files(in: new) == paths)
        for path in paths {
            let storedFile = URL(filePath: "\(stored)/\(path)")
            let newFile = URL(filePath: "\(new)/\(path)")
            switch storedFile.pathExtension {
            case "jsonl":
                var newLines = try lines(of: newFile).filter { !isSchedule($0) }
                if path == "actors.jsonl" {
                    newLines = try newLines.map { try addingInputs(to: $0, in: new) }
                }
                let storedLines = try lines(of: storedFile)
                #expect(differences(from: .array(storedLines), to: .array(newLines), at: path).isEmpty)
            case "sqlite":
                // The bytes of a database depend on the version of SQLite.
                #expect(try contents(ofDatabase: newFile) == contents(ofDatabase: storedFile), "\(path)")
            default:
                #expect(try Data(contentsOf: newFile) == Data(contentsOf: storedFile), "\(path)")
            }
        }
    }

    /// Returns the relative paths of all files below a folder.
    static func files(in folder: String) throws -> [String] {
        let paths = try FileManager.default.subpathsOfDirectory(atPath: folder)
        return try paths.sorted().filter { path in
            try URL(filePath: "\(folder)/\(path)").resourceValues(forKeys: [.isDirectoryKey]).isDirectory
                != true
        }
    }

    private static func lines(of file: URL) throws -> [RawJSON] {
        let lines = try Data(contentsOf: file).split(separator: UInt8(ascii: "\n"))
        return try lines.map { try #require(RawJSON(bytes: Array($0))) }
    }

    private static func isSchedule(_ record: RawJSON) -> Bool { record["type"]?.string == "schedule" }

    /// Returns an actor's line with the input of each schedule, as the stored exports have it.
    private static func addingInputs(to actor: RawJSON, in export: String) throws -> RawJSON {
        guard let schedules = actor["schedules"]?.elements, !schedules.isEmpty else { return actor }
        let folder = try #require(actor["folder"]?.string)
        let records = try lines(of: URL(filePath: "\(export)/\(folder)/contents.jsonl")).filter(isSchedule)
        #expect(records.count == schedules.count)
        let complete = try schedules.map { schedule in
            let record = try #require(records.first { $0["value"]?["name"] == schedule["name"] })
            return try setting("input", to: record["value"]?["input"]?.description ?? "null", in: schedule)
        }
        return try setting("schedules", to: RawJSON.array(complete).description, in: actor)
    }

    private static func setting(_ name: String, to json: String, in object: RawJSON) throws -> RawJSON {
        let others = try #require(object.members).filter { $0.name != name }.map {
            "\"\($0.name)\":\($0.value)"
        }
        let text = "{" + (others + ["\"\(name)\":\(json)"]).joined(separator: ",") + "}"
        return try #require(RawJSON(bytes: Array(text.utf8)))
    }

    /// Describes each stored value that is missing or has changed.
    static func differences(from stored: RawJSON, to new: RawJSON?, at place: String) -> [String] {
        if let members = stored.members, let newMembers = new?.members {
            // A run's explanation is composed for people, and is not a stored value.
            let values = members.filter { $0.name != "explanation" || !place.hasSuffix(".run") }
            return values.flatMap { name, value in
                // The subscript of `RawJSON` would not distinguish null from a missing member.
                let newValue = newMembers.first { $0.name == name }?.value
                return differences(from: value, to: newValue, at: "\(place).\(name)")
            }
        }
        if let elements = stored.elements, let newElements = new?.elements {
            guard elements.count == newElements.count else {
                return ["\(place) has \(newElements.count) elements instead of \(elements.count)"]
            }
            return elements.indices.flatMap { index in
                differences(from: elements[index], to: newElements[index], at: "\(place)[\(index)]")
            }
        }
        return stored == new ? [] : ["\(place) is \(new?.description ?? "missing") instead of \(stored)"]
    }

    /// Returns the schema, the migration number and all rows of a database.
    private static func contents(ofDatabase file: URL) throws -> [[Value]] {
        var database: OpaquePointer?
        let flags = SQLITE_OPEN_READONLY | SQLITE_OPEN_URI
        let status = sqlite3_open_v2("file:\(file.path)?immutable=1", &database, flags, nil)
        defer { sqlite3_close(database) }
        try #require(status == SQLITE_OK)
        var contents = try rows("PRAGMA user_version", in: database)
        contents += try rows("SELECT type, name, sql FROM sqlite_master ORDER BY name", in: database)
        let tables = "SELECT name FROM sqlite_master WHERE type = 'table' AND rootpage > 0 ORDER BY name"
        for table in try rows(tables, in: database) {
            guard case .text(let name) = table[0] else { continue }
            contents += try rows("SELECT * FROM \"\(String(decoding: name, as: UTF8.self))\"", in: database)
        }
        return contents
    }

    private static func rows(_ sql: String, in database: OpaquePointer?) throws -> [[Value]] {
        var statement: OpaquePointer?
        try #require(sqlite3_prepare_v2(database, sql, -1, &statement, nil) == SQLITE_OK, "\(sql)")
        defer { sqlite3_finalize(statement) }
        var rows: [[Value]] = []
        var status = sqlite3_step(statement)
        while status == SQLITE_ROW {
            rows.append((0..<sqlite3_column_count(statement)).map { Value(column: $0, of: statement) })
            status = sqlite3_step(statement)
        }
        try #require(status == SQLITE_DONE, "\(sql)")
        return rows
    }

    private enum Value: Equatable {
        case null
        case integer(Int64)
        case real(Double)
        case text(Data)
        case blob(Data)

        init(column: Int32, of statement: OpaquePointer?) {
            switch sqlite3_column_type(statement, column) {
            case SQLITE_NULL: self = .null
            case SQLITE_INTEGER: self = .integer(sqlite3_column_int64(statement, column))
            case SQLITE_FLOAT: self = .real(sqlite3_column_double(statement, column))
            case let type:
                let start = sqlite3_column_blob(statement, column)
                let count = Int(sqlite3_column_bytes(statement, column))
                let bytes = Data(UnsafeRawBufferPointer(start: start, count: count))
                self = type == SQLITE_TEXT ? .text(bytes) : .blob(bytes)
            }
        }
    }
}
