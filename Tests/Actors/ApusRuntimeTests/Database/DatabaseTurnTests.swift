import Apus
import ApusBase
import ApusProtocol
import Synchronization
import TestTiers
import Testing

@testable import WorkflowTrials

/// A registry with one kind that uses an actor database.
private struct Library: Registry {
    var shelf = Shelf()
    init() {}
    init(_ migrations: [SQL]) { shelf.more = migrations }
}

private struct Shelf: DurableActor {
    struct Book: Codable, Sendable {
        var title: String
        var copies: Int
    }
    struct Refused: Error {}
    struct State: DurableState { var changes = 0 }
    struct Queues: Declarations { let orders = Queue<String>() }
    struct Actions: Declarations {
        let add = Action<Book, Int> { turn, book in
            turn.state.changes += 1
            return try turn.db.execute(
                """
                INSERT INTO books (title, copies) VALUES (\(book.title), \(book.copies))
                ON CONFLICT (title) DO UPDATE SET copies = copies + excluded.copies
                """
            ).changedRows
        }
        let addAndFail = Action<Book, Int> { turn, book in
            try turn.db.execute("INSERT INTO books (title, copies) VALUES (\(book.title), 1)")
            throw Refused()
        }
        let addTooMuch = Action<Int, NoOutput> { turn, size in
            turn.state.changes += 1
            try turn.db.execute("INSERT INTO books (title, copies) VALUES (hex(randomblob(\(size))), 1)")
        }
        let list = Query<[Book]> { view in
            try view.db.query(Book.self, "SELECT title, copies FROM books ORDER BY title")
        }
        let writeInQuery = Query<String> { view in
            do { try view.db.execute("DELETE FROM books") } catch let error as DatabaseError {
                return error.reason.rawValue
            }
            return "deleted"
        }
        let keep = Action<NoInput, String> { turn, _ in
            let earlier = Self.kept.exchange(turn.db)
            do { _ = try earlier?.rows("SELECT 1") } catch let error as DatabaseError {
                return error.reason.rawValue
            }
            return "none"
        }
        private static let kept = HandleRetainer()
        let count = AsyncAction<NoInput, [Int]> { context, _ in
            let before = try await context.db.first(Int.self, "SELECT sum(copies) FROM books") ?? 0
            try await context.turn { try $0.db.execute("UPDATE books SET copies = copies * 2") }
            return [before] + (try await context.db.query(Int.self, "SELECT copies FROM books"))
        }
    }

    var more: [SQL] = []
    var migrations: [SQL] {
        ["CREATE TABLE books (title TEXT PRIMARY KEY, copies INTEGER NOT NULL CHECK (copies < 100))"] + more
    }

    func run(_ workflow: inout Workflow<Self>) async throws {
        try await workflow.loop("orders") { loop in
            let order = try await loop.next("order", from: \.orders)
            let copies = try await loop.turn("take") { turn in
                try turn.db.execute("UPDATE books SET copies = copies - 1 WHERE title = \(order.body)")
                return try turn.db.first(Int.self, "SELECT copies FROM books WHERE title = \(order.body)")
                    ?? 0
            }
            try await loop.step("send") {
            } commit: { turn in
                let title = "sent: \(order.body), \(copies) left"
                try turn.db.execute("INSERT INTO books (title, copies) VALUES (\(title), 1)")
            }
        }
    }
}

/// Retains a database handle after its turn has ended, as user code might.
private final class HandleRetainer: Sendable {
    private let retainedDatabase = Mutex<Database?>(nil)
    func exchange(_ database: Database) -> Database? {
        retainedDatabase.withLock { held in
            defer { held = database }
            return held
        }
    }
}

/// A registry for two versions of a diary: one stores pages in its state, the other in a table.
private struct Diary<Keeper: DurableActor>: Registry {
    let diary: Keeper
    init() { preconditionFailure("a diary is made with its keeper") }
    init(_ keeper: Keeper) { diary = keeper }
}

private struct StateDiary: DurableActor {
    struct State: DurableState { var pages: [String] = [] }
    struct Queues: Declarations { let pages = Queue<String>(messageBytesMax: 1 << 20) }
    func run(_ workflow: inout Workflow<Self>) async throws {
        try await workflow.loop("pages") { loop in
            let page = try await loop.next("page", from: \.pages)
            try await loop.turn("keep") { $0.state.pages.append(page.body) }
        }
    }
}

private struct TableDiary: DurableActor {
    struct State: DurableState { var pages: [String] = [] }
    struct Queues: Declarations { let pages = Queue<String>(messageBytesMax: 1 << 20) }
    struct Actions: Declarations {
        let sizes = Query<[Int]> { try $0.db.query(Int.self, "SELECT length(text) FROM pages ORDER BY id") }
    }
    let migrations: [SQL] = ["CREATE TABLE pages (id INTEGER PRIMARY KEY, text TEXT NOT NULL)"]
    func onWake(_ turn: inout Turn<Self>) throws {
        for page in turn.state.pages { try turn.db.execute("INSERT INTO pages (text) VALUES (\(page))") }
        turn.state.pages = []
    }
    func run(_ workflow: inout Workflow<Self>) async throws {
        try await workflow.loop("pages") { loop in
            let page = try await loop.next("page", from: \.pages)
            try await loop.turn("keep") { turn in
                try turn.db.execute("INSERT INTO pages (text) VALUES (\(page.body))")
            }
        }
    }
}

@Suite("Actor databases")
struct DatabaseTurnTests {
    private static func bookJSON(_ title: String, _ copies: Int) -> String {
        #"{"title":"\#(title)","copies":\#(copies)}"#
    }

    @Test("W20: SQL, state, step results and messages commit atomically and exactly once")
    func turnCommitsAtomically() async throws {
        let (seen, _) = try await WorkflowHarness { _ in Library() }.run { node in
            _ = try await node.call("shelf", "a", "add", Self.bookJSON("Emma", 3))
            _ = try await node.call("shelf", "a", "add", Self.bookJSON("Emma", 2))
            _ = try await node.call("shelf", "b", "add", Self.bookJSON("Ulysses", 1))
            let failed = try await node.errorCode(
                "shelf", "a", .action("addAndFail", input: Payload(Self.bookJSON("Lost", 1))))
            // This call violates a CHECK constraint, which must also roll back the turn's state change.
            _ = try await node.errorCode(
                "shelf", "a", .action("add", input: Payload(Self.bookJSON("Emma", 95))))
            for _ in 0..<2 { try await node.send("shelf", "a", "orders", #""Emma""#) }
            _ = try await node.settle("shelf", "a")
            return [
                failed ?? "", try await node.call("shelf", "a", "list"),
                try await node.call("shelf", "b", "list"), try await node.describe("shelf", "a").state,
            ]
        }
        #expect(
            seen == [
                "internal.internal_error",
                """
                [{"copies":3,"title":"Emma"},{"copies":1,"title":"sent: Emma, 3 left"},\
                {"copies":1,"title":"sent: Emma, 4 left"}]
                """, #"[{"copies":1,"title":"Ulysses"}]"#, #"{"changes":2}"#,
            ])
    }

    #if SYSTEM_TIER
    @Test(
        "Queries cannot write, a handle expires with its turn, and an oversized turn has no effect",
        .systemTier)
    func databaseRestrictionsAreEnforced() async throws {
        let seen = try await WorkflowHarness { _ in Library() }.runWithoutCrashes { node in
            _ = try await node.call("shelf", "a", "add", Self.bookJSON("Emma", 3))
            _ = try await node.call("shelf", "a", "keep")
            let tooLarge = try await node.errorCode(
                "shelf", "a", .action("addTooMuch", input: Payload("7500000")))
            return [
                try await node.call("shelf", "a", "writeInQuery"), try await node.call("shelf", "a", "keep"),
                tooLarge ?? "", try await node.call("shelf", "a", "list"),
                try await node.call("shelf", "a", "count"),
                try await node.describe("shelf", "a").state,
            ]
        }
        #expect(
            seen == [
                #""refused""#, #""ended""#, "database.limit", #"[{"copies":3,"title":"Emma"}]"#,
                "[3,6]", #"{"changes":1}"#,
            ])
    }

    @Test(
        "A20: a run whose state exceeds the limit stalls, and new code resumes it without loss", .systemTier)
    func oversizedStateStallsRun() async throws {
        let seen = try await WorkflowHarness { _ in Diary(StateDiary()) }.runWithoutCrashes { node in
            for letter in ["a", "b", "c", "d"] {
                let page = String(repeating: letter, count: 400_000)
                try await node.send("diary", "a", "pages", "\"\(page)\"")
            }
            let full = try await node.settle("diary", "a")
            try node.deploy(Diary(TableDiary()))
            let all = "[400000,400000,400000,400000]"
            try await node.waitFor("all pages are there") {
                try await node.call("diary", "a", "sizes") == all
            }
            return [full.status, full.reason]
        }
        #expect(
            seen == [
                "stalled",
                "the actor's state exceeds the limit of 1048576 bytes; "
                    + "store growing data in the actor's database (`turn.db`)",
            ])
    }
    #endif

    @Test("An operator can query and modify a database, and copy it to another actor")
    func operatorQueriesAndCopiesDatabase() async throws {
        let (seen, _) = try await WorkflowHarness { _ in Library() }.run { node in
            func ask(
                _ key: String, _ command: DatabaseRequest.Command, _ json: String
            ) async throws -> String {
                let request = DatabaseRequest(command, Payload(json))
                guard case .output(let answer) = try await node.perform("shelf", key, .database(request))
                else { return "" }
                return answer.text
            }
            _ = try await node.call("shelf", "a", "add", Self.bookJSON("Emma", 3))
            try await node.create("shelf", "b")
            var seen = [
                try await ask("a", .query, #"{"sql":"SELECT title, ? AS x FROM books","parameters":[null]}"#),
                try await ask("a", .query, #"{"sql":"UPDATE books SET copies = 4","write":true}"#),
            ]
            for wrong in [
                #"{"sql":"DELETE FROM books"}"#, #"{"sql":"SELECT"}"#, "{}",
                #"{"sql":"INSERT INTO books VALUES ('x', 100)","write":true}"#,
            ] {
                let request = DatabaseRequest(.query, Payload(wrong))
                seen.append(try await node.errorCode("shelf", "a", .database(request)) ?? "")
            }
            let file = try await ask("a", .read, #"{"offset":0}"#)
            seen.append(try await ask("b", .replace, file))
            seen.append(try await node.call("shelf", "b", "list"))
            let describeRequest = DatabaseRequest(.describe)
            seen.append(try await node.errorCode("shelf", "c", .database(describeRequest)) ?? "")
            return seen
        }
        #expect(
            seen == [
                #"{"columns":["title","x"],"rows":[["Emma",null]]}"#, #"{"changedRows":1,"lastRowId":0}"#,
                "database.refused", "database.statement", "actor.validation_error", "database.constraint",
                #"{"received":12288}"#, #"[{"copies":4,"title":"Emma"}]"#, "actor.not_found",
            ])
    }

    #if SYSTEM_TIER
    @Test(
        "Evicting an actor's SQLite connection loses no committed data", .systemTier
    )
    func connectionEvictionLosesNoData() async throws {
        let (seen, _, _) = try await WorkflowHarness { _ in Library() }.run(.live) { node in
            for round in 0..<2 {
                for key in 0..<600 {
                    _ = try await node.call("shelf", "\(key)", "add", Self.bookJSON("Emma", key % 7 + round))
                }
            }
            var wrong: [Int] = []
            for key in 0..<600 {
                let list = try await node.call("shelf", "\(key)", "list")
                let copies = key % 7 * 2 + 1
                if list != #"[{"copies":\#(copies),"title":"Emma"}]"# { wrong.append(key) }
            }
            return wrong
        }
        #expect(seen == [])
    }
    #endif

    @Test("Each migration runs once, and a failed one parks the actor until compatible code is deployed")
    func eachMigrationRunsOnce() async throws {
        let (seen, _) = try await WorkflowHarness { _ in Library() }.run { node in
            _ = try await node.call("shelf", "a", "add", Self.bookJSON("Emma", 3))
            try node.deploy(Library(["ALTER TABLE books ADD COLUMN shelf TEXT", "DROP TABLE magazines"]))
            let wrong = try await node.errorCode("shelf", "a", .action("list", input: .null))
            let reason = try await node.describe("shelf", "a").reason
            let corrected: [SQL] = [
                "ALTER TABLE books ADD COLUMN shelf TEXT", "UPDATE books SET copies = copies + 1",
            ]
            try node.deploy(Library(corrected))
            _ = try await node.call("shelf", "a", "add", Self.bookJSON("Emma", 10))
            let newer = try await node.call("shelf", "a", "list")
            try node.deploy(Library())
            let older = try await node.errorCode("shelf", "a", .action("list", input: .null))
            return [wrong ?? "", reason, newer, older ?? "", try await node.describe("shelf", "a").reason]
        }
        #expect(
            seen == [
                "actor.database_unreadable",
                """
                the database migration failed: migration 3 of 3: no such table: magazines, in: DROP TABLE \
                magazines
                """, #"[{"copies":14,"title":"Emma"}]"#, "actor.database_unreadable",
                """
                the database migration failed: the database has 3 migrations applied, but this code \
                declares only 1; deploy the newer release
                """,
            ])
    }
}
