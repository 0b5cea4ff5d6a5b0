import ApusProtocol
import Tracing

/// Converts between a tracer's private context and the W3C form that Apus stores and sends.
extension Tracer {
    func context(of trace: TraceContext?) -> ServiceContext {
        var context = ServiceContext.topLevel
        if let trace { extract(TraceHeaders(trace), into: &context, using: TraceHeaders.Accessor()) }
        return context
    }

    /// Returns the W3C trace context, or `nil` if the tracer does not propagate that format.
    func trace(of context: ServiceContext) -> TraceContext? {
        var headers = TraceHeaders()
        inject(context, into: &headers, using: TraceHeaders.Accessor())
        return headers.parent.flatMap { TraceContext(traceparent: $0, tracestate: headers.state) }
    }
}

private struct TraceHeaders {
    var parent: String?
    var state: String?

    init(_ trace: TraceContext? = nil) {
        parent = trace?.traceparent
        state = trace?.tracestate
    }

    struct Accessor: Injector, Extractor {
        func inject(_ value: String, forKey key: String, into headers: inout TraceHeaders) {
            if key == "traceparent" { headers.parent = value }
            if key == "tracestate" { headers.state = value }
        }

        func extract(key: String, from headers: TraceHeaders) -> String? {
            switch key {
            case "traceparent": headers.parent
            case "tracestate": headers.state
            default: nil
            }
        }
    }
}
