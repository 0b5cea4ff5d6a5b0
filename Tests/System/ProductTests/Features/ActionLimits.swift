import Apus
import ApusCLI

/// Calls actions that write data just below or above a size limit. An acknowledged action must survive a
/// crash. A rejected action must return a typed error and change nothing.
struct ActionLimits: Feature {
    enum Limit: String, Codable, CaseIterable {
        case state, scheduleInput, scheduleCount, message, messageCount, messageBytes, databaseChange
        /// The size limit of a journal record, reached with many schedules or events that are each within
        /// their own limit.
        case recordOfSchedules, recordOfEvents
    }

    enum Operation: Codable {
        case write(Int, limit: Limit, isAbove: Bool)
        case cleanUp
    }

    private var expectedValues: [Int] = []

    static var usage: FeatureUsage { .expensive }

    static func randomOperation(_ dice: inout Dice) -> Operation {
        .write(dice.nextID(), limit: dice.pick(Limit.allCases), isAbove: !dice.oneIn(3))
    }

    mutating func perform(_ operation: Operation, on actor: TestActor) async throws {
        guard case .write(let id, let limit, let isAbove) = operation, actor.acceptsActions else { return }
        let response = try await actor.post("actions/perform", Call(Self.self, operation).json)
        // Events are stored a second time for connected clients, so the record may be too large even if
        // `isAbove` is false.
        let isDoubled = limit == .recordOfEvents && actor.model(of: Connections.self).hasClients
        try verify(
            response.isSuccess || isAbove || isDoubled, "a value below a limit is accepted",
            "\(limit): \(response)")
        try verify(response.status < 500, "a value above a limit gets a typed error", "\(limit): \(response)")
        if response.isSuccess { expectedValues.append(id) }
        try await actor.deployment.crashAndRestart()
        _ = try await actor.call(Self.self, .cleanUp)
    }

    func check(_ actor: TestActor) async throws {
        try verify(
            actor.list(Self.name) == expectedValues, "a large action takes effect only if it is acknowledged",
            "\(actor.key) has \(actor.list(Self.name)), expected \(expectedValues)")
    }

    static var migrations: [SQL] { ["CREATE TABLE bulk (body BLOB)"] }

    static func runTurn(_ operation: Operation, _ turn: inout Turn<Subject>) throws {
        guard case .write(let id, let limit, let isAbove) = operation else {
            turn.state.padding = ""
            let count = turn.state.lists.removeValue(forKey: "bulk")?.first ?? 0
            for number in 0..<count { turn.cancelSchedule("bulk-\(number)") }
            _ = try turn.db.execute("DELETE FROM bulk")
            return
        }
        turn.append(id, to: name)
        func near(_ size: Int, by margin: Int) -> Int { isAbove ? size + margin : size - margin }
        let record = near(270, by: 20)
        switch limit {
        case .state: turn.state.padding = filler(near(1 << 20, by: 4_000))
        case .scheduleInput: try schedule(1, bytes: near(64 << 10, by: 200), &turn)
        case .scheduleCount: try schedule(near(1_000, by: 5), bytes: 0, &turn)
        case .recordOfSchedules: try schedule(record, bytes: 60_000, &turn)
        case .message: send(1, bytes: near(64 << 10, by: 10), &turn)
        case .messageCount: send(near(1_000, by: 30), bytes: 1, &turn)
        case .messageBytes: send(near(69, by: 3), bytes: 60_000, &turn)
        case .recordOfEvents:
            for _ in 0..<record { turn.broadcast(\.page, filler(60_000)) }
        case .databaseChange:
            _ = try turn.db.execute("INSERT INTO bulk VALUES (randomblob(\(near(10 << 20, by: 500_000))))")
        }
    }

    private static func schedule(_ count: Int, bytes: Int, _ turn: inout Turn<Subject>) throws {
        let call = try Call(Self.self, .cleanUp, padding: filler(bytes))
        turn.append(count, to: "bulk")
        for number in 0..<count {
            _ = turn.schedule(after: .days(1), named: "bulk-\(number)") { $0.perform(call) }
        }
    }

    private static func send(_ count: Int, bytes: Int, _ turn: inout Turn<Subject>) {
        for _ in 0..<count { turn.send(filler(bytes), to: \.texts, of: \Program.subject, "sink") }
    }
}
