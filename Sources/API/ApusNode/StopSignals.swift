import Apus
import CApusTraps
import Dispatch
import Foundation

/// Delivers SIGTERM and SIGINT to an async caller. A repeated signal exits the process immediately. The
/// process also exits if the graceful stop misses its deadline, for example because a thread is blocked.
///
/// `@unchecked Sendable`: `sources` only keeps the dispatch sources alive, and is never accessed after
/// initialization.
final class StopSignals: @unchecked Sendable {
    private let stream: AsyncStream<String>
    private let sources: [any DispatchSourceSignal]

    /// The deadline for a graceful stop, excluding any extra time that steps request. It exceeds the sum of
    /// the shutdown timeouts, and is below the 45 seconds that the deployment files allow.
    private static let stopSecondsMax: UInt32 = 40

    init() {
        // Use a private serial queue, which gets a thread even if user code blocks the global pool.
        let queue = DispatchQueue(label: "apus-signals")
        let (stream, continuation) = AsyncStream<String>.makeStream(bufferingPolicy: .bufferingNewest(2))
        self.stream = stream
        sources = [(SIGTERM, "SIGTERM"), (SIGINT, "SIGINT")].map { number, name in
            signal(number, SIG_IGN)
            let source = DispatchSource.makeSignalSource(signal: number, queue: queue)
            // Safe: only the handler accesses this, on a serial queue.
            nonisolated(unsafe) var count = 0
            source.setEventHandler {
                count += 1
                if count > 1 { _exit(130) }
                continuation.yield(name)
                apus_process_set_deadline(Self.stopSecondsMax + StepAttempt.longestHandoverDelaySeconds)
                DispatchQueue(label: "apus-deadline").async { apus_process_await_deadline() }
            }
            source.resume()
            return source
        }
    }

    func next() async -> String {
        for await name in stream { return name }
        return "stop"
    }
}
