import Apus

/// An actor whose migrations depend on options that differ between builds of SQLite.
public struct Renamer: DurableActor {
    public let migrations: [SQL] = [
        "CREATE TABLE draft (text); CREATE VIEW texts AS SELECT text FROM draft",
        #"INSERT INTO draft VALUES ("kept")"#,
        "ALTER TABLE draft RENAME TO note",
    ]

    public init() {}

    public struct Actions: Declarations {
        let read = Action<NoInput, [String]> { turn in
            try turn.db.query(String.self, "SELECT text FROM texts")
        }
        public init() {}
    }
}
