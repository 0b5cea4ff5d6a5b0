import ApusBase
import ApusStorage
import Logging
import Synchronization

/// A clock that reports steps of the system clock. In development, it treats a forward step as a suspend of
/// the machine.
///
/// When its host sleeps, a virtual machine may step only its wall clock. Adding the step to the monotonic
/// time makes every `SteadyClock` and `PartitionClock` of the node follow at the same moment.
package final class AdoptingClock: HostClock {
    private static let checkInterval: Duration = .seconds(1)

    private let base: any HostClock
    private let adoptedTotal: Atomic<UInt64> = Atomic(0)
    private let detector: Mutex<ClockStepDetector>

    package init(_ base: any HostClock, adoptsSteps: Bool) {
        self.base = base
        detector = Mutex(ClockStepDetector(base.reading(), adoptsSteps: adoptsSteps))
    }

    package var isRealTime: Bool { base.isRealTime }
    /// The sum of the adopted steps. Time limits treat it as a pause of the process (D56).
    package var adoptedMicros: UInt64 { adoptedTotal.load(ordering: .relaxed) }

    package func reading() -> ClockReading {
        var reading = base.reading()
        reading.adoptedMicros = adoptedMicros
        reading.monotonic += reading.adoptedMicros
        return reading
    }

    /// Starts a task that checks the system clock regularly, and wakes the shards after an adoption.
    package func monitor(_ executors: [ShardExecutor], logger: Logger) -> Task<Void, any Error> {
        Task {
            while true {
                try await Task.sleep(for: Self.checkInterval)
                guard check(logger: logger) else { continue }
                for executor in executors { executor.wakeUp() }
            }
        }
    }

    /// Reports or adopts a step of the system clock. Returns whether the node's time has moved.
    func check(logger: Logger) -> Bool {
        switch detector.withLock({ $0.observe(reading()) }) {
        case nil: return false
        case .stepped(let offset):
            let difference = "\(offset.magnitude / 1_000_000) s \(offset > 0 ? "ahead of" : "behind")"
            let alternative: String = offset > 0 ? "restart the node" : "wait until it has caught up"
            logger.warning(
                """
                the system clock has jumped, and is \(difference) the time of actors; correct the clock or, \
                if it is right, \(alternative)
                """)
            return false
        case .adopt(let micros):
            adoptedTotal.add(micros, ordering: .relaxed)
            logger.notice("the time of actors advanced by \(micros / 1_000_000) s to follow the system clock")
            return true
        }
    }
}
