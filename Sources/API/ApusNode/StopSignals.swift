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

    /// How long before the deadline the exit is announced, so that the line can still be written.
    private static let warningSeconds: UInt32 = 2

    /// - Parameter warn: Receives an explanation shortly before a stop misses its deadline.
    init(warn: @escaping @Sendable (String) -> Void) {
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
                let seconds: UInt32 = Self.stopSecondsMax + StepAttempt.longestHandoverDelaySeconds
                apus_process_set_deadline(seconds)
                queue.asyncAfter(deadline: .now() + .seconds(Int(seconds - Self.warningSeconds))) {
                    warn(
                        """
                        the stop is about to exceed its limit of \(seconds) s, which ends the process; \
                        check for a slow disk or a blocked thread
                        """)
                }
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
