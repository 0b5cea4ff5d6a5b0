import Apus
import ApusBase
import ApusProtocol
import Testing

@testable import WorkflowTrials

private struct Ledger: DurableActor {
    struct State: DurableState {}
    struct Queues: Declarations { let notes = Queue<String>() }

    var scripts: [String] = []
    var migrations: [SQL] {
        let schema: SQL = """
            CREATE TABLE member (id INTEGER PRIMARY KEY, name); INSERT INTO member VALUES (1, 'bob');
            CREATE TABLE payout (member REFERENCES member ON DELETE CASCADE); INSERT INTO payout VALUES (1);
            """
        return [schema] + scripts.map { SQL(text: $0) }
    }
}

private struct Ledgers: Registry { var ledger = Ledger() }

private let replacement: String = "DELETE FROM member; INSERT INTO member (name) VALUES ('eve');"
private let rebuild: String = """
    CREATE TABLE next (id INTEGER PRIMARY KEY, name); INSERT INTO next SELECT * FROM member;
    DROP TABLE member; ALTER TABLE next RENAME TO member;
    """

@Suite("Scripts that rebuild a table and cause a cascade")
struct CascadingScriptTests {
    private let node: SteppedNode

    init() throws {
        node = try SteppedNode(Ledgers())
        try node.send(#""a""#, to: "notes", of: "ledger/a")
    }

    private func payees() throws -> String? {
        let query: Payload = .object(["sql": "SELECT name FROM payout JOIN member ON id = member"])
        let reply: ActorReply = try node.perform(.database(DatabaseRequest(.query, query)), on: "ledger/a")
        guard case .output(let response) = reply else { return nil }
        return response["rows"]?.text
    }

    @Test("Such a migration changes nothing, and works as two entries")
    func migrationChangesNothing() throws {
        try node.deploy(Ledgers(ledger: Ledger(scripts: [rebuild + replacement])))
        let error = #expect(throws: ActorError.self) { try node.send(#""b""#, to: "notes", of: "ledger/a") }
        #expect(error?.code == "database_unreadable")
        #expect(try payees() == #"[["bob"]]"#)

        try node.deploy(Ledgers(ledger: Ledger(scripts: [rebuild, replacement])))
        try node.send(#""b""#, to: "notes", of: "ledger/a")
        #expect(try payees() == "[]")
    }

    @Test("Such a script of an operator changes nothing, and its error names the right form")
    func scriptChangesNothing() throws {
        let request = DatabaseRequest(.query, .object(["sql": rebuild + replacement, "write": true]))
        let error = #expect(throws: ActorError.self) { try node.perform(.database(request), on: "ledger/a") }
        #expect(error?.message.contains("PRAGMA foreign_keys = OFF") == true)
        #expect(try payees() == #"[["bob"]]"#)
    }
}
