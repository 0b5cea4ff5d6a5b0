import CApusTraps
import Synchronization

/// Runs the rounds of simulated hosts on a disposable thread, so that a trap in user code does not stop the
/// simulator's thread. After a trap, the next round starts a new thread.
///
/// The caller waits for each round, so execution stays deterministic. Trapped threads remain until the
/// process exits.
package final class SteppingThread: Sendable {
    enum Outcome {
        /// The round finished. `isBusy` is true if more work may be ready.
        case done(isBusy: Bool)
        case trapped(Trap)
    }

    private final class Runner: Sendable {
        let startSignal = Parker()
        let completionSignal = Parker()
        let round = Mutex<(@Sendable () -> Bool)?>(nil)
        let isBusy = Mutex<Bool?>(nil)
        /// The address of the thread's `apus_actor_thread`, which is never freed.
        let thread = Atomic<UInt>(0)
        let isStopped = Atomic<Bool>(false)

        func run() {
            guard let thread = apus_thread_register() else { return }
            self.thread.store(UInt(bitPattern: thread), ordering: .releasing)
            while !isStopped.load(ordering: .acquiring) {
                if let round = round.withLock({ $0.take() }) {
                    let isBusy = round()
                    self.isBusy.withLock { $0 = isBusy }
                    completionSignal.unpark()
                }
                startSignal.park(micros: nil)
            }
        }
    }

    private let runner = Mutex<Runner?>(nil)
    /// The thread's stack size, which is large enough for a simulation's user code and for SQLite.
    private static let stackBytes = 1 << 20
    /// The polling interval for traps. A signal handler cannot signal a condition variable.
    private static let trapPollMicros: UInt64 = 1_000

    package init() { apus_traps_install() }

    /// Stops the thread after the last round.
    package func stop() {
        guard let last = runner.withLock({ $0.take() }) else { return }
        last.isStopped.store(true, ordering: .releasing)
        last.startSignal.unpark()
    }

    func run(_ round: @escaping @Sendable () -> Bool) -> Outcome {
        let current = runner.withLock { runner in
            if let runner { return runner }
            let made = Runner()
            SystemThread.start(name: "apus-steps", stackBytes: Self.stackBytes) { made.run() }
            runner = made
            return made
        }
        current.round.withLock { $0 = round }
        current.startSignal.unpark()
        while true {
            current.completionSignal.park(micros: Self.trapPollMicros)
            if let isBusy = current.isBusy.withLock({ $0.take() }) { return .done(isBusy: isBusy) }
            let address = current.thread.load(ordering: .acquiring)
            guard let thread = UnsafeMutablePointer<apus_actor_thread>(bitPattern: address),
                apus_thread_has_trapped(thread)
            else { continue }
            runner.withLock { $0 = nil }
            // Omit the source location, so that a given seed produces the same records in every build.
            return .trapped(Trap(of: thread))
        }
    }
}

/// Configures how a simulated host handles traps in user code.
package struct SteppedTraps: Sendable {
    var thread: SteppingThread
    /// Receives a description of the trapped code, and decides whether the trap is fatal to the process.
    var isFatal: @Sendable (String) -> Bool
    /// Called instead of exiting the process, after a fatal trap has been recorded and committed.
    package var endProcess: @Sendable () -> Void

    package init(
        on thread: SteppingThread, isFatal: @escaping @Sendable (String) -> Bool,
        endProcess: @escaping @Sendable () -> Void
    ) {
        self.thread = thread
        self.isFatal = isFatal
        self.endProcess = endProcess
    }
}
