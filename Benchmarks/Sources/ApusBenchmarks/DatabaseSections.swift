import Apus
import ApusBase
import ApusProtocol
import ApusStorage
import Foundation

/// An actor that keeps everything in its database.
struct Notes: DurableActor {
    let migrations: [SQL] = [
        "CREATE TABLE total (count INTEGER NOT NULL)", "INSERT INTO total VALUES (0)",
        "CREATE TABLE notes (id INTEGER PRIMARY KEY, text TEXT NOT NULL)",
    ]

    struct Actions: Declarations {
        let increment = Action<Int, Int> { turn, amount in
            try turn.db.execute("UPDATE total SET count = count + \(amount)")
            return try turn.db.first(Int.self, "SELECT count FROM total") ?? 0
        }
        /// Inserts the given number of 100-byte notes.
        let fill = Action<Int, NoOutput> { turn, count in
            for number in 0..<count {
                try turn.db.execute("INSERT INTO notes (text) VALUES (\(Notes.text(number)))")
            }
        }
        /// Replaces the text of one note with a different text of the same length.
        let edit = Action<Int, NoOutput> { turn, id in
            try turn.db.execute("UPDATE notes SET text = substr(text, 2) || 'e' WHERE id = \(id)")
        }
        let read: Action<Int, Int> = Action { turn, count in
            try turn.db.query(Int.self, "SELECT a.id FROM notes a, notes b LIMIT \(count)").count
        }
        let last = Query<Int> { try $0.db.first(Int.self, "SELECT max(id) FROM notes") ?? 0 }
        let scan = Query<Int> { try $0.db.first(Int.self, "SELECT sum(length(text)) FROM notes") ?? 0 }
    }

    static func text(_ number: Int) -> String {
        let digits = String(number)
        return String(repeating: "n", count: 100 - digits.utf8.count) + digits
    }
}

extension Sections {
    private static let notesOfOneTurn = 10_000

    @Sendable static func database() async throws -> [BenchResult] {
        let bench = try await BenchNode(idle: .seconds(1))
        defer { bench.remove() }
        let onState = Samples()
        let onRows = Samples()
        for round in 0..<2_500 {
            // Interleave the measurements, so that both see the same machine load.
            for (kind, samples) in [("tally", onState), ("notes", onRows)] {
                let began = ContinuousClock.now
                _ = try await bench.perform(kind, "a", .action("increment", input: Payload("1")))
                if round >= 500 { samples.add(ContinuousClock.now - began) }
            }
        }
        let state = onState.percentile(0.5)
        let rows = onRows.percentile(0.5)
        let inserts = Samples()
        for _ in 0..<40 {
            let began = ContinuousClock.now
            _ = try await bench.perform(
                "notes", "big", .action("fill", input: Payload("\(notesOfOneTurn)")))
            inserts.add(ContinuousClock.now - began)
        }
        let (plain, plainScan) = try plainFile(in: bench.directory, turns: 40)
        let scan = try await fastest(bench, "scan", of: 5)
        let first = Samples()
        for _ in 0..<10 {
            try await bench.allAsleep()
            let began = ContinuousClock.now
            _ = try await bench.perform("notes", "big", .action("last", input: .null))
            first.add(ContinuousClock.now - began)
        }
        try await bench.stop()
        let fill = inserts.percentile(0.5) / 1_000
        let wake = first.percentile(0.5) / 1_000
        return [
            BenchResult(
                "turn with an UPDATE and a SELECT, p50", rows, "us",
                beside: (state, "the same on the state")),
            BenchResult(
                "10,000 inserts of 100 bytes in one turn, p50", fill, "ms",
                beside: (plain, "plain file, synchronous=FULL")),
            BenchResult("scan of 40 MB", scan, "ms", beside: (plainScan, "plain file")),
            BenchResult("first query of a hibernated actor with 45 MB, p50", wake, "ms"),
        ]
    }

    private static func fastest(
        _ bench: BenchNode, _ action: String, of count: Int
    ) async throws -> Double {
        let samples = Samples()
        for _ in 0..<count {
            let began = ContinuousClock.now
            _ = try await bench.perform("notes", "big", .action(action, input: .null))
            samples.add(ContinuousClock.now - began)
        }
        return samples.percentile(0) / 1_000
    }

    /// Times the same inserts and scan on a plain SQLite file, in milliseconds.
    private static func plainFile(in directory: String, turns: Int) throws -> (insert: Double, scan: Double) {
        let connection = try Connection(path: directory + "/plain.db", create: true)
        for pragma in ["journal_mode=WAL", "synchronous=FULL", "locking_mode=EXCLUSIVE"] {
            _ = try connection.pragma(pragma)
        }
        try connection.execute("CREATE TABLE notes (id INTEGER PRIMARY KEY, text TEXT NOT NULL)")
        let insert = try connection.statement("INSERT INTO notes (text) VALUES (?)")
        let inserts = Samples()
        let scans = Samples()
        for _ in 0..<turns {
            let began = ContinuousClock.now
            try connection.execute("BEGIN")
            for number in 0..<notesOfOneTurn {
                try insert.bind(text: Notes.text(number), at: 1)
                try insert.run()
            }
            try connection.execute("COMMIT")
            inserts.add(ContinuousClock.now - began)
        }
        _ = try connection.checkpoint()
        for _ in 0..<5 {
            let began = ContinuousClock.now
            let sum = try connection.statement("SELECT sum(length(text)) FROM notes")
            _ = try sum.step()
            sum.reset()
            scans.add(ContinuousClock.now - began)
        }
        return (inserts.percentile(0.5) / 1_000, scans.percentile(0) / 1_000)
    }
}
