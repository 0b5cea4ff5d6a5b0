import Apus
import ApusHTTP
import TestSupport

/// Jobs that a client starts within a trace. Half of the node processes have a tracer; the rest only
/// propagate the trace context.
struct Traces: Feature {
    enum Operation: Codable {
        case send(Int, sleepSeconds: Int)
        case sendFromActor(Int, to: String)
    }

    static var targets: [String] { ActorKeys.workers }

    static func randomOperation(_ dice: inout Dice) -> Operation {
        let id = dice.nextID()
        return dice.pick([
            .send(id, sleepSeconds: 0), .send(id, sleepSeconds: dice.number(1...100)),
            .sendFromActor(id, to: ""),
        ])
    }

    func perform(_ operation: Operation, on actor: TestActor) async throws {
        defer { actor.world.traceparent = nil }
        switch operation {
        case .send(let id, _):
            actor.world.traceparent = RecordingTracer.traceparent(UInt64(id))
            try await actor.enqueue("jobs", Call(Self.self, operation).json)
        case .sendFromActor(let id, _):
            guard !actor.hasEnded, !actor.isParked else { return }
            actor.world.traceparent = RecordingTracer.traceparent(UInt64(id))
            let call = try Call(Self.self, .sendFromActor(id, to: actor.key))
            let response = try await actor.world.actor("sender").post("actions/perform", call.json)
            try verify(response.isSuccess, "an actor can send a message", "\(response)")
        }
    }

    func check(_ actor: TestActor) async throws {
        let results = actor.list(Self.name)
        try verify(results.allSatisfy { $0 > 0 }, "a job's HTTP call continues its trace", "\(results)")
        guard actor.key == ActorKeys.workers[0] else { return }
        let open = actor.deployment.tracers.flatMap(\.openSpans).map(\.name)
        let running = open.count { $0.hasPrefix("step ") || $0.hasPrefix("compensate ") }
        // The span of a remote step is open while a worker has the job. `RemoteStepTests` checks its end.
        let remote = open.count { $0 == "step subject.remote" }
        try verify(
            running - remote <= actor.deployment.services.hangingCount
                && !open.contains { $0.hasPrefix("turn ") },
            "only running code has open spans", "\(open)")
    }

    static func runTurn(_ operation: Operation, _ turn: inout Turn<Subject>) throws {
        guard case .sendFromActor(let id, let key) = operation else { return }
        turn.send(try Call(Self.self, .send(id, sleepSeconds: 0)), to: \.jobs, of: \Program.subject, key)
    }

    static func run(
        _ operation: Operation, _ workflow: inout Workflow<Subject>, _ services: ServiceClient
    ) async throws -> Int {
        guard case .send(let id, let seconds) = operation else { return 0 }
        if seconds > 0 { try await workflow.sleep("nap", for: .seconds(seconds)) }
        try await workflow.step("deliver", timeout: nil) { () -> String in
            try await services.call("deliver", id)
            return String(decoding: try await EventService.open().collect().body, as: UTF8.self)
        } commit: { (turn: inout Turn<Subject>, echo: String) in
            turn.append(echo.contains(RecordingTracer.traceID(UInt64(id))) ? id : -id, to: name)
        }
        return id
    }
}
