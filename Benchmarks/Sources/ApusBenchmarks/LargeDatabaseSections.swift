import Apus
import ApusBase
import ApusProtocol
import ApusStorage
import Foundation
import Synchronization

/// An actor whose next release adds an index to a large table.
struct Archive: DurableActor {
    static let table = "CREATE TABLE events (id INTEGER PRIMARY KEY, tag TEXT NOT NULL, body TEXT NOT NULL)"
    static let index = "CREATE INDEX events_tag ON events (tag)"
    static let hasIndex = Atomic<Bool>(false)

    struct Actions: Declarations {
        let last = Query<Int> { try $0.db.first(Int.self, "SELECT max(id) FROM events") ?? 0 }
    }

    let migrations: [SQL] =
        Archive.hasIndex.load(ordering: .relaxed)
        ? [SQL(text: Archive.table), SQL(text: Archive.index)] : [SQL(text: Archive.table)]
}

extension Sections {
    struct Measurement {
        var seconds: Double
        var extraMegabytes: Double
        /// The latency of calls to other actors, in milliseconds.
        var latency: (p99: Double, slowest: Double)

        var sideEffects: [BenchResult] {
            [
                BenchResult("  extra memory", extraMegabytes, "MB"),
                BenchResult("  calls of other actors, p99", latency.p99, "ms"),
                BenchResult("  calls of other actors, slowest", latency.slowest, "ms"),
            ]
        }
    }

    /// Imports a database of `BENCH_DATABASE_MB` (default 200) and indexes it in a migration. It needs
    /// about four times that much disk space.
    @Sendable static func largeDatabase() async throws -> [BenchResult] {
        let megabytes = Bench.setting("BENCH_DATABASE_MB") ?? 200
        Archive.hasIndex.store(false, ordering: .relaxed)
        let first = try await BenchNode()
        defer { first.remove() }
        let source = first.directory + "/source.db"
        let rows = try writeArchive(to: source, megabytes: megabytes)
        let plain = try plainArchive(from: source, to: first.directory + "/plain.db")
        _ = try await first.perform("archive", "a", .getOrCreate(input: nil))
        let imported = try await measure(first, rows: rows) { try await upload(source, to: first) }
        try await first.stop()
        Archive.hasIndex.store(true, ordering: .relaxed)
        let second = try await BenchNode(directory: first.directory)
        let indexed = try await measure(second, rows: rows) {}
        try await second.stop()
        return metrics(
            "import of \(megabytes) MB", imported, beside: plain.copy, "plain copy and quick_check")
            + metrics("migration that indexes \(megabytes) MB", indexed, beside: plain.index, "plain file")
    }

    private static func metrics(
        _ name: String, _ found: Measurement, beside plain: Double, _ plainName: String
    ) -> [BenchResult] {
        [BenchResult(name, found.seconds, "s", beside: (plain, plainName))] + found.sideEffects
    }

    /// Times `work` and the archive's next response.
    private static func measure(
        _ bench: BenchNode, rows: Int, _ work: () async throws -> Void
    ) async throws -> Measurement {
        try await measure(bench) {
            try await work()
            let reply = try await bench.perform("archive", "a", .action("last", input: .null))
            guard reply == .output(Payload("\(rows)")) else {
                throw BenchError("the archive lost rows: \(reply)")
            }
        }
    }

    /// Times `work` while calling other actors and sampling memory.
    static func measure(_ bench: BenchNode, _ work: () async throws -> Void) async throws -> Measurement {
        let increment = ActorRequest.Operation.action("increment", input: Payload("1"))
        for key in 0..<64 { _ = try await bench.perform("tally", "\(key)", increment) }
        let calls = Samples()
        let before = ResidentMemory.megabytes
        let others = Task { () async throws -> Double in
            var peak = before
            for round in 0... {
                guard !Task.isCancelled else { break }
                try await calls.time { try await bench.perform("tally", "\(round % 64)", increment) }
                peak = max(peak, ResidentMemory.megabytes)
                try? await Task.sleep(for: .milliseconds(10))
            }
            return peak
        }
        defer { others.cancel() }
        let began = ContinuousClock.now
        try await work()
        let seconds = (ContinuousClock.now - began).inSeconds
        others.cancel()
        return Measurement(
            seconds: seconds, extraMegabytes: try await others.value - before,
            latency: (calls.percentile(0.99) / 1_000, calls.percentile(1) / 1_000))
    }

    /// Sends the requests that `apus actors import` sends, without HTTP.
    private static func upload(_ path: String, to bench: BenchNode) async throws {
        let file = try FileHandle(forReadingFrom: URL(filePath: path))
        let size = try file.seekToEnd()
        try file.seek(toOffset: 0)
        var offset = 0
        while let bytes = try file.read(upToCount: 384 << 10), !bytes.isEmpty {
            var body = Array(#"{"offset":\#(offset),"size":\#(size),"bytes":""#.utf8)
            body += bytes.base64EncodedData()
            body += #""}"#.utf8
            _ = try await bench.perform("archive", "a", .database(DatabaseRequest(.replace, Payload(body))))
            offset += bytes.count
        }
    }

    /// - Returns: the number of rows, each of which has about 200 bytes.
    private static func writeArchive(to path: String, megabytes: Int) throws -> Int {
        let rows = megabytes * 5_000
        try Connection(path: path, create: true).execute(
            """
            PRAGMA user_version = 1; \(Archive.table);
            WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n LIMIT \(rows))
            INSERT INTO events (tag, body) SELECT hex(randomblob(16)), hex(randomblob(80)) FROM n
            """)
        return rows
    }

    /// The seconds that SQLite needs to copy and check the file, and to index the copy, durably.
    private static func plainArchive(
        from source: String, to path: String
    ) throws -> (copy: Double, index: Double) {
        defer { try? FileManager.default.removeItem(atPath: path) }
        var began = ContinuousClock.now
        try Connection(path: source, create: false).execute("VACUUM INTO '\(path)'")
        try FileHandle(forUpdating: URL(filePath: path)).synchronize()
        let connection = try Connection(path: path, create: false)
        try connection.pragma("quick_check")
        let copy = (ContinuousClock.now - began).inSeconds
        for pragma in ["journal_mode=WAL", "synchronous=FULL"] { try connection.pragma(pragma) }
        began = .now
        try connection.execute(Archive.index)
        _ = try connection.checkpoint()
        return (copy, (ContinuousClock.now - began).inSeconds)
    }
}
