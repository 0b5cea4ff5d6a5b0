import ApusBase
import Logging
import Synchronization

/// A clock that treats a lasting forward step of the system clock as a suspend of the machine.
///
/// When its host sleeps, a virtual machine may step only its wall clock. Adding the step to the monotonic
/// time makes every `SteadyClock` and `PartitionClock` of the node follow at the same moment.
final class AdoptingClock: HostClock {
    private static let checkInterval: Duration = .seconds(1)

    private let base: any HostClock
    private let adoptedMicros: Atomic<UInt64> = Atomic(0)
    private let detector: Mutex<ClockStepDetector>

    /// Creates a clock that adopts a forward step after `delay`, or never if that is nil.
    init(_ base: any HostClock, delay: Duration?) {
        self.base = base
        detector = Mutex(ClockStepDetector(base.reading(), delay: delay))
    }

    var isRealTime: Bool { base.isRealTime }

    func reading() -> ClockReading {
        var reading = base.reading()
        reading.monotonic += adoptedMicros.load(ordering: .relaxed)
        return reading
    }

    /// Starts a task that checks the system clock regularly, and wakes the shards after an adoption.
    func monitor(_ shards: [Shard], logger: Logger) -> Task<Void, any Error> {
        Task {
            while true {
                try await Task.sleep(for: Self.checkInterval)
                guard check(logger: logger) else { continue }
                for shard in shards { shard.executor.wakeUp() }
            }
        }
    }

    /// Reports or adopts a step of the system clock. Returns whether the node's time has moved.
    func check(logger: Logger) -> Bool {
        switch detector.withLock({ $0.observe(reading()) }) {
        case nil: return false
        case .stepped(let offset):
            let difference = "\(offset.magnitude / 1_000_000) s \(offset > 0 ? "ahead of" : "behind")"
            logger.warning("the system clock has jumped, and is \(difference) the time of actors")
            return false
        case .adopt(let micros):
            adoptedMicros.add(micros, ordering: .relaxed)
            logger.notice("the time of actors advanced by \(micros / 1_000_000) s to follow the system clock")
            return true
        }
    }
}
