import Synchronization
@_exported import Tracing

/// Keeps spans in memory, and propagates W3C Trace Context like an OpenTelemetry tracer.
///
/// The library's `InMemoryTracer` uses its own headers, which Apus does not store.
package final class RecordingTracer: Tracer {
    /// The recorded data of one span.
    package struct Record: Sendable {
        package var name: String
        package var traceID: String
        package var id: String
        package var parentID: String?
        package var kind: SpanKind
        package var startNanoseconds: UInt64
        package var attributes = SpanAttributes()
        package var linkedTraceIDs: [String] = []
        package var isError = false
        /// The number of times the span was ended. More than once is a bug.
        package var endCount = 0

        /// Returns the attribute with the given name as a string, or nil if it is not set.
        package subscript(name: String) -> String? {
            switch attributes[name]?.toSpanAttribute() {
            case .string(let text)?: text
            case .int64(let number)?: "\(number)"
            case .stringArray(let texts)?: texts.joined(separator: ",")
            case let other: other.map { "\($0)" }
            }
        }
    }

    package final class Span: Tracing.Span {
        package let context: ServiceContext
        fileprivate let record: Mutex<Record>

        fileprivate init(_ record: Record, in parent: ServiceContext) {
            var context = parent
            context[Position.self] = Position(traceID: record.traceID, spanID: record.id)
            self.context = context
            self.record = Mutex(record)
        }

        package var isRecording: Bool { record.withLock { $0.endCount == 0 } }

        package var operationName: String {
            get { record.withLock { $0.name } }
            set { record.withLock { $0.name = newValue } }
        }

        package var attributes: SpanAttributes {
            get { record.withLock { $0.attributes } }
            set { record.withLock { $0.attributes = newValue } }
        }

        package func setStatus(_ status: SpanStatus) {
            record.withLock { $0.isError = status.code == .error }
        }
        package func addEvent(_ event: SpanEvent) { attributes.merge(event.attributes) }

        package func recordError<Instant: TracerInstant>(
            _ error: any Error, attributes: SpanAttributes, at instant: @autoclosure () -> Instant
        ) { self.attributes["exception.message"] = "\(error)" }

        package func addLink(_ link: SpanLink) {
            guard let position = link.context[Position.self] else { return }
            record.withLock { $0.linkedTraceIDs.append(position.traceID) }
        }

        package func end<Instant: TracerInstant>(at instant: @autoclosure () -> Instant) {
            record.withLock { $0.endCount += 1 }
        }
    }

    private struct Position: ServiceContextKey {
        typealias Value = Position
        var traceID: String
        var spanID: String
    }

    private let startedSpans = Mutex<[Span]>([])

    package init() {}

    /// All spans, in the order in which they started.
    package var spans: [Record] { startedSpans.withLock { $0 }.map { $0.record.withLock { $0 } } }
    package var openSpans: [Record] { spans.filter { $0.endCount == 0 } }

    package func spans(named name: String) -> [Record] { spans.filter { $0.name == name } }

    /// Returns the names of the span's ancestors, root first, followed by the span's own name.
    package func path(to span: Record) -> [String] {
        (spans.first { $0.id == span.parentID }.map(path) ?? []) + [span.name]
    }

    /// Returns a trace ID that cannot collide with the IDs that this tracer generates.
    package static func traceID(_ number: UInt64) -> String { "a" + hexadecimal(number, digits: 31) }
    package static func traceparent(_ number: UInt64) -> String {
        "00-\(traceID(number))-ffffffffffffffff-01"
    }

    private static func hexadecimal(_ number: UInt64, digits: Int) -> String {
        let text = String(number, radix: 16)
        return String(repeating: "0", count: digits - text.count) + text
    }

    // MARK: Tracer

    package func startSpan<Instant: TracerInstant>(
        _ operationName: String, context: @autoclosure () -> ServiceContext, ofKind kind: SpanKind,
        at instant: @autoclosure () -> Instant, function: String, file fileID: String, line: UInt
    ) -> Span {
        let context = context()
        let start = instant().nanosecondsSinceEpoch
        return startedSpans.withLock { started in
            let number = UInt64(started.count + 1)
            let parent = context[Position.self]
            let record = Record(
                name: operationName, traceID: parent?.traceID ?? Self.hexadecimal(number, digits: 32),
                id: Self.hexadecimal(number, digits: 16), parentID: parent?.spanID, kind: kind,
                startNanoseconds: start)
            let span = Span(record, in: context)
            started.append(span)
            return span
        }
    }

    package func forceFlush() {}

    package func inject<Carrier, Inject: Injector>(
        _ context: ServiceContext, into carrier: inout Carrier, using injector: Inject
    ) where Inject.Carrier == Carrier {
        guard let position = context[Position.self] else { return }
        injector.inject("00-\(position.traceID)-\(position.spanID)-01", forKey: "traceparent", into: &carrier)
    }

    package func extract<Carrier, Extract: Extractor>(
        _ carrier: Carrier, into context: inout ServiceContext, using extractor: Extract
    ) where Extract.Carrier == Carrier {
        guard let fields = extractor.extract(key: "traceparent", from: carrier)?.split(separator: "-") else {
            return
        }
        context[Position.self] = Position(traceID: String(fields[1]), spanID: String(fields[2]))
    }
}
