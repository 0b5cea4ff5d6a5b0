import Apus
import ApusBase
import ApusProtocol
import Testing

private struct Ledger: DurableActor {
    struct State: DurableState {}
    struct Queues: Declarations { let notes = Queue<String>() }

    var script: String
    var migrations: [SQL] {
        [
            """
            CREATE TABLE member (id INTEGER PRIMARY KEY); INSERT INTO member VALUES (1);
            CREATE TABLE payout (member REFERENCES member ON DELETE CASCADE); INSERT INTO payout VALUES (1);
            CREATE TABLE bank (id INTEGER PRIMARY KEY); INSERT INTO bank VALUES (1);
            CREATE TABLE account (bank REFERENCES bank ON DELETE RESTRICT); INSERT INTO account VALUES (1);
            """, SQL(text: script),
        ]
    }
}

private struct Ledgers: Registry { var ledger = Ledger(script: "") }

private let warning = "ran again without foreign keys"
private let replacement = "DELETE FROM member; INSERT INTO member VALUES (1);"
private let rebuild = """
    CREATE TABLE next (id INTEGER PRIMARY KEY); INSERT INTO next SELECT * FROM member; DROP TABLE member;
    ALTER TABLE next RENAME TO member;
    """

@Suite("Scripts that run again without foreign keys")
struct RepeatedScriptTests {
    @Test(
        "The log names a migration whose foreign key actions were skipped, once for each kind",
        arguments: [
            (rebuild + replacement, 1), (rebuild, 0), (replacement, 0),
            ("PRAGMA foreign_keys=ON; DELETE FROM bank; INSERT INTO bank VALUES (1)", 1),
            ("PRAGMA foreign_keys=OFF; DELETE FROM bank; INSERT INTO bank VALUES (1)", 0),
            ("PRAGMA foreign_keys=ON;" + rebuild + replacement, 1),
        ])
    func repeatedMigrationIsLogged(script: String, warningCount: Int) throws {
        let node = try SteppedNode(Ledgers(ledger: Ledger(script: script)))
        for path in ["ledger/a", "ledger/b"] { try node.send(#""a""#, to: "notes", of: path) }
        #expect(node.logLines(with: "migration 2 of 2 \(warning)").count == warningCount)
    }

    @Test(
        "The response to an operator's script says that its foreign key actions were skipped",
        arguments: [(rebuild + replacement, true), (rebuild, false), (replacement, false)])
    func repeatedScriptIsReported(script: String, isRepeated: Bool) throws {
        let node = try SteppedNode(Ledgers())
        try node.send(#""a""#, to: "notes", of: "ledger/a")
        let request = DatabaseRequest(.query, .object(["sql": script, "write": true]))
        guard case .output(let response) = try node.perform(.database(request), on: "ledger/a") else {
            Issue.record("the script has no output")
            return
        }
        #expect((response["warning"]?.string ?? "").contains(warning) == isRepeated)
    }
}
