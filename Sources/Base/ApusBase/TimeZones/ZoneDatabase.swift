import Foundation
import Synchronization

/// Finds time zones by name in the system's zone files, and caches them until `reload` sees a change.
package final class ZoneDatabase: Sendable {
    /// The shared database, which searches the directory in `TZDIR` and then the usual system directories.
    package static let system = ZoneDatabase(
        directories: [ProcessInfo.processInfo.environment["TZDIR"] ?? ""].filter { !$0.isEmpty } + [
            "/usr/share/zoneinfo", "/var/db/timezone/zoneinfo", "/usr/share/lib/zoneinfo", "/etc/zoneinfo",
        ])

    private struct Cache {
        var directories: [String]
        /// The cached zones, keyed by lowercase name.
        var zones: [String: (name: String, rules: any ZoneRules)] = [:]
        var generation: UInt64 = 1
    }

    private static let nameBytesMax = 64
    /// The maximum number of cached zones, which is several times the number of real zones.
    private static let zonesMax = 4_096
    /// Files in the zone directory that do not name a place, or whose meaning differs between machines.
    private static let excludedNames: Set<String> = ["localtime", "posixrules", "factory", "posix", "right"]

    private let cache: Mutex<Cache>

    /// Creates a database that searches the directories in order.
    package init(directories: [String]) { cache = Mutex(Cache(directories: directories)) }

    /// Increases whenever the rules of a cached zone change.
    package var generation: UInt64 { cache.withLock { $0.generation } }

    /// Adds a directory to the front of the search path.
    package func prepend(directory: String) { cache.withLock { $0.directories.insert(directory, at: 0) } }

    /// Returns a `FixedOffset`, a `ZoneFile` or, as a last resort, a `FoundationZone`. Letter case is
    /// ignored.
    package func rules(for name: String) -> (any ZoneRules)? {
        if name == "UTC" { return FixedOffset(name) }
        guard name.utf8.count <= Self.nameBytesMax else { return nil }
        let key = name.lowercased()
        let (cached, directories) = cache.withLock { ($0.zones[key]?.rules, $0.directories) }
        if let cached { return cached }
        if let fixed = FixedOffset(name) { return fixed }
        var found: (any ZoneRules)? = Self.file(for: name, in: directories)
        if found == nil { found = FoundationZone(name) }
        guard let found else { return nil }
        return cache.withLock { cache in
            // If another thread cached the zone in the meantime, use its result, so that only `reload`
            // changes a zone's rules.
            if let first = cache.zones[key] { return first.rules }
            if cache.zones.count < Self.zonesMax { cache.zones[key] = (name, found) }
            return found
        }
    }

    /// Reads the files of all cached zones again. A zone whose file is missing or damaged keeps its rules.
    package func reload() {
        let (zones, directories) = cache.withLock { ($0.zones, $0.directories) }
        for (key, zone) in zones {
            guard let file = Self.file(for: zone.name, in: directories), file != zone.rules as? ZoneFile
            else { continue }
            cache.withLock { cache in
                cache.zones[key] = (zone.name, file)
                cache.generation += 1
            }
        }
    }

    private static func file(for name: String, in directories: [String]) -> ZoneFile? {
        ownFile(for: name, in: directories)
            ?? linkTarget(of: name, in: directories).flatMap { ownFile(for: $0, in: directories) }
    }

    /// Resolves a legacy alias such as `Canada/Pacific` from its `L TARGET NAME` line in `tzdata.zi`. Some
    /// systems have no zone file for an alias unless `tzdata-legacy` is installed.
    private static func linkTarget(of name: String, in directories: [String]) -> String? {
        let name = name.lowercased()
        for directory in directories {
            guard let data = FileManager.default.contents(atPath: directory + "/tzdata.zi") else { continue }
            for line in Array(data).split(separator: 0x0A) where line.first == UInt8(ascii: "L") {
                let words = String(decoding: line, as: UTF8.self).split(separator: " ")
                if words.count == 3, words[2].lowercased() == name { return String(words[1]) }
            }
        }
        return nil
    }

    private static func ownFile(for name: String, in directories: [String]) -> ZoneFile? {
        let parts = name.split(separator: "/", omittingEmptySubsequences: false).map(String.init)
        // Reject dots and empty components, so that a name cannot escape the zone directory.
        let isPlain = parts.allSatisfy { part in
            !part.isEmpty
                && part.allSatisfy { $0.isASCII && ($0.isLetter || $0.isNumber || "_+-".contains($0)) }
        }
        guard isPlain, !excludedNames.contains(parts[0].lowercased()) else { return nil }
        for directory in directories {
            guard let path = path(of: parts, in: directory), let handle = FileHandle(forReadingAtPath: path),
                let data = try? handle.read(upToCount: ZoneFile.bytesMax),
                let file = try? ZoneFile.decode(Array(data))
            else { continue }
            return file
        }
        return nil
    }

    private static func path(of parts: [String], in directory: String) -> String? {
        var path = directory
        for part in parts {
            if FileManager.default.fileExists(atPath: "\(path)/\(part)") {
                path += "/\(part)"
                continue
            }
            let entries = (try? FileManager.default.contentsOfDirectory(atPath: path)) ?? []
            guard let entry = entries.first(where: { $0.lowercased() == part.lowercased() }) else {
                return nil
            }
            path += "/\(entry)"
        }
        return path
    }
}
