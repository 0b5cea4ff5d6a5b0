import Apus
import ApusCLI

/// Tests deploys that add a database migration. Each migration is split across many records, except in the
/// reference run.
struct Migrations: Feature {
    enum Operation: Codable { case deploy, read }

    static var migrations: [SQL] {
        ["CREATE TABLE counter (n INTEGER); INSERT INTO counter VALUES (0); CREATE TABLE pad (body BLOB)"]
    }

    /// The migration that each deploy appends.
    static var addedMigration: SQL {
        "UPDATE counter SET n = n + 1; INSERT INTO pad VALUES (randomblob(60000))"
    }
    static var closingOperations: [Operation] { [.read] }

    static func randomOperation(_ dice: inout Dice) -> Operation { dice.oneIn(2) ? .deploy : .read }

    func perform(_ operation: Operation, on actor: TestActor) async throws {
        let deployment = actor.deployment
        if operation == .deploy, deployment.addedMigrations < 2 {
            deployment.addedMigrations += 1
            return try await deployment.crashAndRestart()
        }
        // The action wakes the actor, which migrates its database.
        guard try await actor.call(Self.self, operation) else { return }
        let query = #"{"sql":"SELECT n, (SELECT count(*) FROM pad WHERE length(body) = 60000) FROM counter"}"#
        let response = try await actor.post("database/query", query)
        let count = deployment.addedMigrations
        try verify(
            response.body["rows"]?.description == "[[\(count),\(count)]]", "each migration runs once",
            "\(response), expected \(count)")
        let integrity = try await actor.post("database/query", #"{"sql":"PRAGMA integrity_check"}"#)
        try verify(
            integrity.body["rows"]?.description == #"[["ok"]]"#, "the database is intact", "\(integrity)")
    }
}
