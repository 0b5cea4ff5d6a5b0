import DequeModule
import Foundation
import Synchronization

/// Writes log lines on a dedicated thread, so that a stalled log reader blocks no other thread (D58).
package final class LogQueue: Sendable {
    private struct State {
        /// The pending lines. The first one is being written.
        var lines: Deque<(byteCount: Int, write: @Sendable () -> Void)> = []
        var byteCount: Int = 0
        var droppedCount: Int = 0
        var unreportedCount: Int = 0
    }

    package static let shared: LogQueue = {
        atexit { LogQueue.shared.flush() }
        return LogQueue(bytesMax: 4 << 20)
    }()

    /// The memory that a queued line needs in addition to its text.
    private static let overheadBytes: Int = 256

    private let bytesMax: Int
    private let state: Mutex<State> = Mutex(State())
    private let parker: Parker = Parker()

    init(bytesMax: Int) {
        self.bytesMax = bytesMax
        SystemThread.start(name: "apus-log") { [self] in run() }
    }

    /// The number of lines that were dropped because the queue was full.
    package var droppedCount: Int { state.withLock { $0.droppedCount } }

    /// Queues a line, or drops it if the queue is full.
    /// - Parameter reportDrops: Writes a warning with the given text in place of the dropped lines.
    package func add(
        byteCount: Int, write: @escaping @Sendable () -> Void,
        reportDrops: @escaping @Sendable (String) -> Void
    ) {
        state.withLock { state in
            guard state.byteCount >= bytesMax else {
                state.byteCount += byteCount + Self.overheadBytes
                return state.lines.append((byteCount + Self.overheadBytes, write))
            }
            state.droppedCount += 1
            state.unreportedCount += 1
            guard state.unreportedCount == 1 else { return }
            let report: @Sendable () -> Void = { [self] in
                let count = self.state.withLock { exchange(&$0.unreportedCount, with: 0) }
                reportDrops("dropped \(count) log lines because the log's reader was too slow")
            }
            state.lines.append((0, report))
        }
        parker.unpark()
    }

    /// Waits up to a second for the queued lines. Call this before the process exits.
    package func flush() {
        for _ in 0..<200 where state.withLockIfAvailable({ $0.lines.isEmpty }) != true { usleep(5_000) }
    }

    private func run() {
        while true {
            while let line = state.withLock({ $0.lines.first }) {
                line.write()
                state.withLock { $0.byteCount -= $0.lines.removeFirst().byteCount }
            }
            parker.park(micros: nil)
        }
    }
}
