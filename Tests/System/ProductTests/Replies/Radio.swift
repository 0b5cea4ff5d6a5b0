import Apus
import Synchronization

/// Counts the running producers of `Radio` and the values that they yield, across nodes and restarts.
final class RadioProbe: Sendable {
    let yieldedCount = Atomic(0)
    let runningCount = Atomic(0)

    func track(_ body: () async throws -> Void) async rethrows {
        runningCount.add(1, ordering: .relaxed)
        defer { runningCount.subtract(1, ordering: .relaxed) }
        try await body()
    }
}

struct Station: Registry {
    var radio = Radio()
    let silent = Silent()

    struct Silent: DurableActor {}
}

/// An actor with streaming actions, an `onRequest` handler, and entry points that report their caller's
/// identity.
struct Radio: DurableActor {
    struct State: DurableState {
        var count = 0
        var creator: String?
        var senders: [String] = []
    }

    struct Queues: Declarations { let notes = Queue<Int>() }

    struct Actions: Declarations {
        let whoami = Action<NoInput, [String?]> { (turn: inout Turn<Radio>) -> [String?] in
            let caller = turn.caller
            let deadline: String? = caller?.deadline.map { $0 > turn.now ? "future" : "past" }
            return [caller?.name, caller?.connection?.description, caller?.trace?.traceparent, deadline]
        }
        let note = Action<NoInput, NoOutput> { turn in turn.send(0, to: \.notes) }
        let plus = QueryWithInput<Int, Int> { view, number in view.state.count + number }

        let numbers = StreamAction<Int, Int> { context, end, stream in
            let first = stream.position.flatMap { Int($0) }.map { $0 + 1 } ?? 0
            for number in stride(from: first, to: end, by: 1) {
                try await stream.yield(number, position: String(number))
            }
        }
        /// An endless stream without resume positions.
        let noise = StreamAction<NoInput, String> { context, stream in
            let probe = context.definition.probe
            try await probe.track {
                while true {
                    try await stream.yield(filler(8_000))
                    probe.yieldedCount.add(1, ordering: .relaxed)
                }
            }
        }
        let countAndFail = StreamAction<NoInput, Int> { context, stream in
            let count: Int = try await context.turn { turn in
                turn.state.count += 1
                return turn.state.count
            }
            try await stream.yield(count)
            throw ActorError("static", "the signal is lost")
        }
    }

    var probe = RadioProbe()

    func onCreate(_ turn: inout Turn<Self>, input: Input?) { turn.state.creator = turn.caller?.name }

    func authorize(_ caller: Caller, _ request: AccessRequest) throws -> Bool {
        guard case .httpRequest = request.operation else { return true }
        return request.http != AccessRequest.HTTP(method: "DELETE", path: ["echo"])
    }

    func onRequest(
        _ context: ActionContext<Self>, _ request: ActorHTTPRequest
    ) async throws -> ActorHTTPResponse {
        switch request.path.first {
        case "echo":
            var headers: HTTPFields = [.location: request.head.path ?? "", .contentLength: "1"]
            headers[.server] = "\(request.method) \(context.caller?.name ?? "") \(request.query("q") ?? "")"
            headers[.eTag] = request.headers[.authorization] ?? "hidden"
            return ActorHTTPResponse(status: .created, headers: headers, body: request.body)
        case "add":
            let amount = try request.decode(Int.self)
            try await context.turn { $0.state.count += amount }
            return try .json(try await context.state.count)
        case "events":
            return .eventStream { writer in
                try await writer.event("a\r\nb", name: "greeting", id: "1")
                if request.query("fail") != nil { throw ActorError("static", "the signal is lost") }
            }
        case "noise":
            return .stream { [probe] writer in
                try await probe.track {
                    while true {
                        try await writer.write([UInt8](repeating: 0x61, count: 32_000))
                        probe.yieldedCount.add(1, ordering: .relaxed)
                    }
                }
            }
        case "hang":
            try await probe.track { try await Task.sleep(for: .seconds(600)) }
            return .text("late")
        default: return ActorHTTPResponse(status: .noContent, body: [1])
        }
    }

    func run(_ workflow: inout Workflow<Self>) async throws {
        try await workflow.loop("notes") { (loop: inout Workflow<Self>) async throws -> Void in
            let sender = try await loop.next("note", from: \.notes).sender
            // Sleep so that the test can restart the node here. The replay must then read the sender from the
            // history.
            try await loop.sleep("pause", for: .seconds(1))
            let text = "\(sender?.name ?? "-") \(sender?.trace?.parentID ?? "-")"
            try await loop.turn("record") { $0.state.senders.append(text) }
        }
    }
}
