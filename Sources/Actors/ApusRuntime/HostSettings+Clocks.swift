import ApusExecutor
import ApusStorage

extension HostSettings {
    /// Sets the clocks with which a host notices pauses of its process and steps of the system clock.
    mutating func followRealTime(of clock: any HostClock) {
        runningClock = .shared
        adoptingClock = AdoptingClock(clock, adoptsSteps: adoptsClockSteps)
    }

    /// The time by which the actors' clock has advanced while the process did not run, as far as it is known
    /// without a lock.
    var pauseBaseline: UInt64 { (runningClock?.pauseBaseline ?? 0) + (adoptingClock?.adoptedMicros ?? 0) }

    /// Returns how much of that time has accrued since `pauseBaseline` had the given value.
    func pausedMicros(since baseline: UInt64) -> UInt64 {
        guard let runningClock else { return 0 }
        return runningClock.pausedMicros(since: 0) + (adoptingClock?.adoptedMicros ?? 0) - baseline
    }
}
