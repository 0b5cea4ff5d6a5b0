import ApusBase
import ApusProtocol
import ApusTracing
import NIOCore
import Synchronization

/// Submits client requests to the `ActorService`, and records latency metrics, error counts and a tracing
/// span for each. Any thread can call it.
final class RequestMonitor: Sendable {
    private struct Series {
        var durations = LatencyHistogram()
        var errorCount: UInt64 = 0
    }

    private let service: any ActorService
    private let tracer: (any Tracer)?
    private let observer: LatencyMetric.Observer?
    private let series = Mutex<[String: Series]>([:])

    init(_ service: any ActorService, _ configuration: GatewayConfiguration) {
        self.service = service
        tracer = configuration.tracer
        observer = configuration.latencyObserver
    }

    /// Submits a request for a caller that receives only the public form of an error (A230).
    func submit(
        _ request: ActorRequest, reply: @escaping @Sendable (Result<ActorReply, ActorError>) -> Void
    ) -> RequestToken {
        submit(request, mayReadActor: false, reply: reply)
    }

    func submit(
        _ request: ActorRequest, mayReadActor: Bool,
        reply: @escaping @Sendable (Result<ActorReply, ActorError>) -> Void
    ) -> RequestToken {
        var request = request
        let operation = request.monitoredOperation
        let start = NIODeadline.now()
        let span = tracer.flatMap {
            TraceSpan.start(operation, kind: .server, tracer: $0, parent: request.trace) {
                $0.setActor(request.target)
            }
        }
        let name =
            span == nil ? nil : "\(operation) \(request.target.kind)\(request.member.map { ".\($0)" } ?? "")"
        if let trace = span?.trace { request.context?.trace = trace }
        return service.submit(request) { [self] result in
            let micros = UInt64(clamping: (NIODeadline.now() - start).nanoseconds / 1_000)
            let error: ActorError? =
                if case .failure(let error) = result {
                    error
                } else {
                    nil
                }
            series.withLock { series in
                series[operation, default: Series()].durations.observe(micros: micros)
                if error != nil { series[operation]?.errorCount += 1 }
            }
            observer?(.requests, operation, micros)
            // Rename the span only for known kinds and actions, because tracing backends index span names.
            if let name, error?.isUnknownName != true { span?.rename(to: name) }
            if let error {
                span?.end(throwing: error)
            } else {
                span?.end()
            }
            reply(mayReadActor ? result : result.mapError(\.publicForm))
        }
    }

    var metrics: [NodeMetric] {
        let series = series.withLock { $0 }
        return LatencyMetric.requests.metrics(series.mapValues(\.durations))
            + series.sorted { $0.key < $1.key }.map { operation, series in
                NodeMetric(
                    "apus_request_errors_total", .counter,
                    "Accepted client requests that ended with an error, by operation.",
                    Double(series.errorCount),
                    labels: ["operation": operation])
            }
    }
}

extension ActorRequest {
    /// The `operation` metric label. Requests that wait for a message's completion have a separate label, so
    /// that they do not distort the latency of `send`.
    fileprivate var monitoredOperation: String {
        if case .request = operation { return "send and wait" }
        return operation.definition.label
    }

    /// The name of the target action or queue, or `nil` for other operations.
    var member: String? {
        switch operation {
        case .action(let name, _), .send(let name, _, _), .request(let name, _, _, _): name
        default: nil
        }
    }
}

extension ActorError {
    fileprivate var isUnknownName: Bool {
        [.kindNotFound, .actionNotFound, .queueUnknown].contains(typedCode)
    }
}
