import ApusProtocol
import ApusTracing
import Testing

/// Drops every span and its context, as swift-otel 1.5.0 does for a span that it does not sample.
private struct DroppingTracer: Tracer {
    enum Parent: ServiceContextKey { typealias Value = String }

    func startSpan<Instant: TracerInstant>(
        _ operationName: String, context: @autoclosure () -> ServiceContext, ofKind kind: SpanKind,
        at instant: @autoclosure () -> Instant, function: String, file fileID: String, line: UInt
    ) -> NoOpTracer.NoOpSpan { NoOpTracer.NoOpSpan(context: .topLevel) }

    func extract<Carrier, Extract: Extractor>(
        _ carrier: Carrier, into context: inout ServiceContext, using extractor: Extract
    ) where Extract.Carrier == Carrier {
        context[Parent.self] = extractor.extract(key: "traceparent", from: carrier)
    }

    func inject<Carrier, Inject: Injector>(
        _ context: ServiceContext, into carrier: inout Carrier, using injector: Inject
    ) where Inject.Carrier == Carrier {}

    func forceFlush() {}
}

@Suite struct DroppedSpanTests {
    @Test("The children of a dropped span have an unsampled parent")
    func droppedSpanIsUnsampledParent() throws {
        let span = TraceSpan.start("request", tracer: DroppingTracer(), parent: nil)
        let parent = try span.enclosingTurn { ServiceContext.current?[DroppingTracer.Parent.self] }
        #expect(span?.trace?.isSampled == false && parent == span?.trace?.traceparent)
    }
}
