import Apus
import ApusCLI
import NIOHTTP1

/// The actor's SQL database, changed by actions and by operators.
struct Databases: Feature {
    enum Operation: Codable {
        case insert(Int, bytes: Int)
        case insertAndThrow(Int)
        case insertAsOperator(Int)
        case deleteMultiples(of: Int)
        case read
        /// Reads the rows as a report does, without waking the actor.
        case report
        /// Joins the rows with the table `apus_actor`, in a report or in an operator's query.
        case joinActor(isReport: Bool)
    }

    private var rows: [Int] = []

    static var migrations: [SQL] { ["CREATE TABLE entry (id INTEGER NOT NULL, body BLOB)"] }
    static var closingOperations: [Operation] { [.read] }

    static func randomOperation(_ dice: inout Dice) -> Operation {
        let id = dice.nextID()
        let bytes = dice.pick([10, 5_000, 40_000])
        return dice.pick([
            .insert(id, bytes: bytes), .insert(id, bytes: 1), .insertAndThrow(id), .insertAsOperator(id),
            .deleteMultiples(of: 3), .read, .report, .joinActor(isReport: id.isMultiple(of: 2)),
        ])
    }

    mutating func perform(_ operation: Operation, on actor: TestActor) async throws {
        switch operation {
        case .insert(let id, _):
            if try await actor.call(Self.self, operation) { rows.append(id) }
        case .insertAndThrow: _ = try await actor.call(Self.self, operation, expecting: 422)
        case .deleteMultiples(let divisor):
            if try await actor.call(Self.self, operation) { rows.removeAll { $0 % divisor == 0 } }
        case .insertAsOperator(let id):
            guard actor.exists, !actor.isParked else { return }
            let sql = "INSERT INTO entry VALUES (?, randomblob(50000))"
            let body = #"{"sql":"\#(sql)","parameters":[\#(id)],"write":true}"#
            let response = try await actor.post("database/query", body)
            try verify(response.isSuccess, "an operator can write SQL", "\(response)")
            rows.append(id)
        case .read, .report:
            guard actor.exists, !actor.isParked else { return }
            let route = if case .report = operation { "export/rows" } else { "database/query" }
            let response = try await actor.world.send(
                .POST, "/v2\(actor.path)/\(route)", #"{"sql":"SELECT id FROM entry ORDER BY id"}"#)
            let found = response.body["rows"]?.array?.compactMap { $0.array?.first?.integer }
            try verify(
                found == rows.sorted(), "acknowledged rows exist once", "\(response), expected \(rows)")
        case .joinActor(let isReport):
            guard actor.exists, !actor.isParked else { return }
            let sql = "SELECT json_valid(key), json_type(state), (SELECT count(*) FROM entry) FROM apus_actor"
            let route = isReport ? "export/rows" : "database/query"
            let response = try await actor.world.send(
                .POST, "/v2\(actor.path)/\(route)", #"{"sql":"\#(sql)"}"#)
            let row = response.body["rows"]?.array?.first?.array ?? []
            let isRight =
                row.compactMap(\.integer) == [1, rows.count] && row.compactMap(\.string) == ["object"]
            try verify(isRight, "SQL reads the actor's key and state", "\(response)")
        }
    }

    static func runTurn(_ operation: Operation, _ turn: inout Turn<Subject>) throws {
        switch operation {
        case .insert(let id, let bytes):
            _ = try turn.db.execute("INSERT INTO entry VALUES (\(id), randomblob(\(bytes)))")
        case .insertAndThrow(let id):
            _ = try turn.db.execute("INSERT INTO entry (id) VALUES (\(id))")
            throw ActorError("expected", "the action fails on purpose")
        case .deleteMultiples(let divisor):
            _ = try turn.db.execute("DELETE FROM entry WHERE id % \(divisor) = 0")
        case .insertAsOperator, .read, .report, .joinActor: break
        }
    }
}
