import Apus
import ApusBase
import ApusCLI
import NIOHTTP1

/// Synchronous and asynchronous actions. A successful action takes effect once, a failed one not at all.
struct Actions: Feature {
    enum Operation: Codable {
        case append(Int)
        case appendAsync(Int)
        case appendAsTool(Int)
        case appendAndThrow(Int)
        /// Pads the state. Above a size threshold, the host stores edits instead of the whole state.
        case pad(bytes: Int)
        /// Makes the actor call its own asynchronous action with `appendAndWait`. Random scripts omit this
        /// and the next two operations, because the action would time out.
        case beginCall(Int)
        case appendAndWait(Int)
        /// Deletes that call, which a crash has interrupted after its turn.
        case endCall
    }

    private var expectedValues: [Int] = []

    static func randomOperation(_ dice: inout Dice) -> Operation {
        let id = dice.nextID()
        let bytes = dice.pick([0, 4_000, 9_000])
        return dice.pick([
            .append(id), .append(id), .appendAsTool(id), .appendAsync(id), .appendAndThrow(id),
            .pad(bytes: bytes),
        ])
    }

    mutating func perform(_ operation: Operation, on actor: TestActor) async throws {
        switch operation {
        case .endCall:
            let sender = try await actor.world.get(actor.path)
            try verify(
                sender.body["undelivered"]?.description.contains("action_interrupted") == true,
                "an interrupted call is undelivered", "\(sender)")
            let resend = try await actor.post("resend-undelivered", "{}")
            try verify(resend.errorCode == "not_recoverable", "a resend repeats no change", "\(resend)")
            _ = try await actor.post("discard-undelivered", "{}")
        case .append(let id), .beginCall(let id), .appendAndWait(let id):
            if try await actor.call(Self.self, operation) { expectedValues.append(id) }
        case .appendAsync(let id):
            if try await actor.call(Self.self, operation, action: "performAsync") {
                expectedValues.append(id)
            }
        case .appendAsTool(let id):
            guard actor.acceptsActions || actor.isParked else { return }
            let arguments = #"{"key":"\#(actor.key)","input":\#(try Call(Self.self, operation).json)}"#
            let parameters = #"{"name":"subject_perform","arguments":\#(arguments)}"#
            let response = try await actor.world.send(
                .POST, "/mcp", #"{"jsonrpc":"2.0","id":1,"method":"tools/call","params":\#(parameters)}"#)
            try verify(
                response.body["result"]?["isError"]?.description == "\(actor.isParked)",
                "an MCP tool runs unless its actor is parked", "\(response)")
            if !actor.isParked { expectedValues.append(id) }
            try await checkReadOnlyTool(absentKey: "absent-\(id)", actor.world)
        case .appendAndThrow: _ = try await actor.call(Self.self, operation, expecting: 422)
        case .pad:
            if try await actor.call(Self.self, operation) { try await checkDates(actor) }
        }
    }

    private func checkReadOnlyTool(absentKey key: String, _ world: World) async throws {
        let arguments = #"{"key":"\#(key)","input":"2026-12-31T00:00:00Z"}"#
        let parameters = #"{"name":"subject_echoDate","arguments":\#(arguments)}"#
        let response = try await world.send(
            .POST, "/mcp", #"{"jsonrpc":"2.0","id":1,"method":"tools/call","params":\#(parameters)}"#)
        try verify(
            response.body["result"]?["content"]?.description.contains("not_found") == true,
            "a read-only MCP tool creates no actor", "\(response)")
    }

    private func checkDates(_ actor: TestActor) async throws {
        let date = "2026-12-31T23:59:59.999999Z"
        let echo = try await actor.post("actions/echoDate", "\"\(date)\"")
        try verify(echo.body["output"]?.string == date, "a date returns unchanged", "\(echo)")
        let unixTime = try await actor.post("actions/echoDate", "1798761600")
        try verify(unixTime.errorCode == "validation_error", "a Unix time is not a date", "\(unixTime)")
    }

    func check(_ actor: TestActor) async throws {
        try verify(
            actor.list(Self.name) == expectedValues, "an acknowledged action takes effect once",
            "\(actor.key) has \(actor.list(Self.name)), expected \(expectedValues)")
    }

    static func runTurn(_ operation: Operation, _ turn: inout Turn<Subject>) throws {
        switch operation {
        case .append(let id), .appendAsync(let id), .appendAsTool(let id), .appendAndWait(let id):
            turn.append(id, to: name)
        case .beginCall(let id):
            let call = try Call(Self.self, .appendAndWait(id))
            turn.call(\Program.subject, turn.key) { $0.performAsync(call) }
        case .endCall: break
        case .appendAndThrow(let id):
            turn.append(id, to: name)
            throw ActorError("expected", "the action fails on purpose")
        case .pad(let bytes): turn.state.padding = filler(bytes)
        }
    }
}

extension Call {
    /// Keeps the action of `Actions.Operation.appendAndWait` in progress until a crash.
    func waitIfHeld(in context: ActionContext<Subject>) async throws {
        guard feature == Actions.name, case .appendAndWait = try decoded(for: Actions.self) else { return }
        _ = try await context.wait(within: .seconds(50)) { _ in false }
    }
}
