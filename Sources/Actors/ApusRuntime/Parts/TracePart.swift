import Apus
import ApusActorData
import ApusBase
import ApusProtocol
import ApusTracing
import Logging

/// Stores the trace in which an actor was created, so that its run continues that trace after hibernation
/// and failover. Starts the spans of the actor's turns.
final class TracePart: ActorPart {
    private var origin: TraceContext?
    /// Whether `origin` is loaded. It is read on demand, because most activations run no step.
    private var isLoaded = true
    /// The span of the current turn. It is not a local variable, because a trap abandons the stack.
    private var turnSpan: TraceSpan?

    func restore(_ host: any PartHost) { isLoaded = false }

    /// Sets the trace context in which a new actor is created, and returns the operations that store it.
    func create(in trace: TraceContext?, _ host: any PartHost) -> [TurnOperation] {
        origin = trace
        guard let trace else { return [] }
        return [.put(.trace, id: [], trace.encodedItem())]
    }

    /// The trace of the request or message that created the actor.
    func origin(_ host: any PartHost) -> TraceContext? {
        guard !isLoaded else { return origin }
        isLoaded = true
        do {
            origin = try host.storage.item([], in: .trace).map(TraceContext.decodeItem)
        } catch { host.logger.error("cannot read the trace context of \(host.address): \(error)") }
        return origin
    }

    // MARK: Turns

    /// Runs the code of a turn in a span, and adds the span's trace context to the turn's messages.
    func perform<Value>(
        _ place: TurnSite, in parent: TraceContext?, _ host: any PartHost,
        _ body: () throws -> (Value, TurnEffects?)
    ) throws -> (Value, TurnEffects?) {
        // Do not trace a hook without a parent, such as `onSleep`: its trace would have only one span.
        let tracer = parent != nil || place.isAction ? host.settings.tracer : nil
        guard tracer != nil || parent != nil else { return try body() }
        let span = TraceSpan.start(place.spanName(in: host.address.kind.name), tracer: tracer, parent: parent)
        span?.annotate { $0.setActor(host.address) }
        turnSpan = span
        defer { turnSpan = nil }
        var (value, effects) = try span.enclosingTurn(body)
        if let trace = span?.trace { effects?.propagate(trace) }
        return (value, effects)
    }

    func turnTrapped() { turnSpan.take()?.end(throwing: ActorError.codeTrapped) }

    // MARK: Retention

    /// A trace is no unfinished work.
    static func expiryBlocker(on actor: DescribedActor) -> ExpiryBlocker? { nil }
}

extension TurnEffects {
    fileprivate mutating func propagate(_ trace: TraceContext) {
        for index in posts.indices { posts[index].trace = trace }
        for index in messages.indices {
            var origin = messages[index].sender.flatMap { try? RequestOrigin.decode($0) } ?? RequestOrigin()
            origin.trace = trace
            messages[index].sender = origin.encoded()
        }
    }
}

extension TurnSite {
    fileprivate func spanName(in kind: String) -> String {
        switch self {
        case .turn(let name), .action(let name), .ofAction(let name), .hook(let name): "turn \(kind).\(name)"
        case .commit(let step): "commit \(kind).\(step)"
        case .state, .value: "turn \(kind)"
        }
    }
}

extension TurnCaller {
    var trace: TraceContext? {
        switch self {
        case .request(let request): request.request.trace
        case .message(let message, _, _): message.trace
        }
    }
}
