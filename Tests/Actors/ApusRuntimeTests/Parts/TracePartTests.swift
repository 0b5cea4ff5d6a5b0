import Apus
import ApusActorCore
import ApusBase
import ApusProtocol
import TestSupport
import Testing

@testable import ApusRuntime
@testable import WorkflowTrials

private struct Office: Registry {
    struct Desk: DurableActor {}
    let desk = Desk()
}

@Suite("The traces of an actor")
struct TracePartTests {
    private let trace = TraceContext(traceparent: RecordingTracer.traceparent(1), tracestate: "a=1")

    @Test("An actor and its messages store their trace")
    func traceIsStored() throws {
        let host = try FakeHost(Office())
        host.record(host.parts.traces.create(in: trace, host)) {}
        host.commit()
        let next = try host.reactivated()
        #expect(next.parts.traces.origin(next) == trace)
        let message = host.message(.call(action: "a", input: []), to: host.address, in: trace)
        #expect(try ActorMessage.decode(message.encoded()).trace == trace)
    }

    @Test("A trap ends the span of its turn")
    func aTrapEndsTheSpanOfItsTurn() throws {
        let host = try FakeHost(Office())
        let tracer = RecordingTracer()
        host.settings.tracer = tracer
        _ = try host.turns.perform(.action("crash"), in: trace) {
            host.parts.traces.turnTrapped()
            #expect(tracer.openSpans.isEmpty)
            return ((), nil)
        }
        #expect(tracer.spans.map(\.endCount) == [1] && tracer.spans.map(\.isError) == [true])
    }

    @Test("Only an action starts a new trace")
    func onlyAnActionStartsANewTrace() throws {
        let host = try FakeHost(Office())
        let tracer = RecordingTracer()
        host.settings.tracer = tracer
        for place in [TurnSite.hook("onSleep"), .action("tick")] {
            _ = try host.turns.perform(place) { ((), nil) }
        }
        #expect(tracer.spans.map(\.name) == ["turn desk.tick"])
    }
}
