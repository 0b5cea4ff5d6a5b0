import ApusProtocol
import Synchronization
@_exported import Tracing

/// One operation in a distributed trace.
///
/// Without a tracer, the span records nothing and only propagates its parent's trace context. A span that is
/// deallocated before `end` is called ends with the error `abandoned`, so spans are never left open.
package final class TraceSpan: Sendable {
    /// The current task's active span.
    @TaskLocal private static var current: TraceSpan?

    /// The trace context to propagate to child operations.
    package let trace: TraceContext?
    private let recording: (tracer: any Tracer, span: any Tracing.Span)?
    /// The context in which child spans start.
    private let context: ServiceContext
    private let hasEnded = Atomic(false)

    /// The tracer of the current task or of the process, or `nil` if none is installed.
    package static var installedTracer: (any Tracer)? {
        let tracer = InstrumentationSystem.tracer
        return tracer is NoOpTracer ? nil : tracer
    }

    /// The trace context to send with a request that the current task makes.
    package static var outgoingTrace: TraceContext? {
        guard let context = ServiceContext.current, let tracer = installedTracer else {
            return current?.trace
        }
        return tracer.trace(of: context) ?? current?.trace
    }

    /// Starts a child span of a stored or received trace context, or a new trace if `parent` is nil.
    /// - Returns: `nil` if there is neither a tracer nor a trace context to propagate.
    package static func start(
        _ name: @autoclosure () -> String, kind: SpanKind = .internal, tracer: (any Tracer)?,
        parent: TraceContext?, attributes: (inout SpanAttributes) -> Void = { _ in }
    ) -> TraceSpan? {
        guard let tracer else { return parent.map { TraceSpan(passingOn: $0) } }
        let span = tracer.startSpan(name(), context: tracer.context(of: parent), ofKind: kind)
        return TraceSpan(span, of: tracer, parent: parent, attributes)
    }

    /// Starts a child of the current task's span, which user code may have started.
    /// - Parameter elapsed: How long the operation has already been running. The span's start is backdated by
    ///   this duration.
    package static func startChild(
        _ name: @autoclosure () -> String, kind: SpanKind = .internal, elapsed: Duration = .zero,
        attributes: (inout SpanAttributes) -> Void = { _ in }
    ) -> TraceSpan? {
        guard let tracer = installedTracer else { return current?.trace.map { TraceSpan(passingOn: $0) } }
        let now = DefaultTracerClock.now.nanosecondsSinceEpoch
        let nanoseconds = UInt64(clamping: elapsed.attoseconds / 1_000_000_000)
        let start = DefaultTracerClock.Timestamp(nanosecondsSinceEpoch: now - min(now, nanoseconds))
        let span = tracer.startSpan(name(), context: .current ?? .topLevel, ofKind: kind, at: start)
        return TraceSpan(span, of: tracer, parent: current?.trace, attributes)
    }

    private init(passingOn parent: TraceContext) {
        trace = parent
        recording = nil
        context = .topLevel
    }

    private init(
        _ span: any Tracing.Span, of tracer: any Tracer, parent: TraceContext?,
        _ attributes: (inout SpanAttributes) -> Void
    ) {
        recording = (tracer, span)
        if !span.isRecording, span.context.isEmpty {
            // swift-otel up to 1.5.0 gives a dropped span no context, so each child would start a new trace.
            trace = parent ?? TraceContext(unsampled: .random(in: 0 ... .max), .random(in: 0 ... .max))
            context = tracer.context(of: trace)
        } else {
            trace = tracer.trace(of: span.context) ?? parent
            context = span.context
        }
        annotate(attributes)
    }

    deinit { end(error: "abandoned") }

    /// Sets attributes. The closure runs only if the span is sampled.
    package func annotate(_ update: (inout SpanAttributes) -> Void) {
        if let span = recording?.span, span.isRecording { span.updateAttributes(update) }
    }

    package func rename(to name: String) { recording?.span.operationName = name }

    /// Links the span to a span of another trace.
    package func link(to other: TraceContext) {
        guard let (tracer, span) = recording, span.isRecording else { return }
        span.addLink(SpanLink(context: tracer.context(of: other), attributes: [:]))
    }

    /// Ends the span. Later calls have no effect.
    /// - Parameter error: The error type, if the operation failed. Never pass an error message, because it
    ///   can contain user data.
    package func end(error: String? = nil) {
        guard let span = recording?.span, !hasEnded.exchange(true, ordering: .relaxed) else { return }
        if let error {
            span.attributes["error.type"] = error
            span.setStatus(SpanStatus(code: .error))
        }
        span.end()
    }

    /// Ends the span as failed. It records the code of an `ActorError`, or the type name of any other error.
    package func end(throwing error: any Error) {
        guard recording != nil else { return }
        if error is CancellationError { return end(error: "cancelled") }
        end(error: (error as? ActorError).map { "\($0.group).\($0.code)" } ?? "\(type(of: error))")
    }
}

extension TraceSpan? {
    /// Runs code with this span as the parent of the spans and requests that the code starts.
    package func asCurrent<Value>(_ body: () async throws -> Value) async throws -> Value {
        guard let self else { return try await body() }
        return try await self.bind(body)
    }

    /// Runs the synchronous `body` with this span as the current span, and then ends the span, recording any
    /// error.
    package func enclosingTurn<Value>(_ body: () throws -> Value) throws -> Value {
        guard let self else { return try body() }
        defer { self.end() }
        do {
            return try self.bindInTurn(body)
        } catch {
            self.end(throwing: error)
            throw error
        }
    }

    /// Runs `body` with this span as the current span, and then ends the span, recording any error.
    package func enclosing<Value>(_ body: () async throws -> Value) async throws -> Value {
        defer { self?.end() }
        do {
            return try await asCurrent(body)
        } catch {
            self?.end(throwing: error)
            throw error
        }
    }
}

extension TraceSpan {
    fileprivate func bindInTurn<Value>(_ body: () throws -> Value) throws -> Value {
        try Self.$current.withValue(self) {
            guard let tracer = recording?.tracer else { return try body() }
            return try withTracer(tracer) {
                try ServiceContext.$current.withValue(context, operation: body)
            }
        }
    }

    fileprivate func bind<Value>(_ body: () async throws -> Value) async throws -> Value {
        try await Self.$current.withValue(self) {
            guard let tracer = recording?.tracer else { return try await body() }
            return try await withTracer(tracer) {
                try await ServiceContext.$current.withValue(context) { try await body() }
            }
        }
    }
}
