import ApusBase
import ApusExecutor
import ApusRuntime

/// Waits for a test's hosts to become idle, and advances their virtual time.
struct IdleWaiter {
    let clock: ManualClock
    let timeout: Duration
    /// The number of step attempts that the test is delaying.
    let delayedAttemptCount: @Sendable () -> Int
    /// Returns the combined activity of all hosts, or nil if a host stopped during the call.
    let currentActivity: @Sendable () async -> HostActivity?

    /// Waits until every run has ended or is waiting for a timer, a message or an operator.
    /// - Throws: `NodeIsBusy` if the hosts stop making progress, or never finish.
    func wait() async throws -> HostActivity {
        var busyTimeout = BusyTimeout(timeout)
        var last = HostActivity()
        var idleStreak = 0
        while true {
            let pollStart = ContinuousClock.now
            let polled = await currentActivity()
            let activity = polled ?? last
            let sawProgress = activity.progressCount != last.progressCount
            let isQuiescent = polled != nil && activity.isQuiescent(exceptAttempts: delayedAttemptCount())
            last = activity
            if isQuiescent && !sawProgress {
                idleStreak += 1
                // Poll for longer if messages are undelivered. They may be about to arrive, but a full queue
                // can also block them indefinitely, so the wait must be bounded.
                let idlePollsNeeded = activity.hasMessagesInFlight ? 200 : 3
                if idleStreak >= idlePollsNeeded { return activity }
                await Task.yield()
                continue
            }
            idleStreak = 0
            if let limit = busyTimeout.reachedLimit {
                throw NodeIsBusy(with: pendingWork(in: activity), after: limit)
            }
            try await Task.sleep(for: busyTimeout.nextPause)
            busyTimeout.recordPoll(lasting: pollStart.duration(to: .now), sawProgress: sawProgress)
        }
    }

    /// The reason why the hosts have not responded to a call.
    enum Blockage {
        /// The hosts have no work, so only the test can advance them.
        case idle
        /// The hosts have work that takes real time, and that may still finish.
        case busy(NodeIsBusy)
    }

    /// Polls the hosts until they reach a limit of `BusyTimeout`. Returns nil once `isWaiting` is false.
    func findBlockage(while isWaiting: () -> Bool) async throws -> Blockage? {
        var busyTimeout = BusyTimeout(timeout)
        var last = HostActivity()
        while isWaiting() {
            let pollStart = ContinuousClock.now
            let virtualStart = clock.reading().wall
            try await Task.sleep(for: busyTimeout.nextPause)
            guard let activity = await currentActivity() else { continue }
            let hasAdvanced = clock.reading().wall != virtualStart
            let sawProgress = hasAdvanced || activity.progressCount != last.progressCount
            last = activity
            busyTimeout.recordPoll(lasting: pollStart.duration(to: .now), sawProgress: sawProgress)
            guard let limit = busyTimeout.reachedLimit else { continue }
            guard activity.isQuiescent(exceptAttempts: delayedAttemptCount()) else {
                return .busy(NodeIsBusy(with: pendingWork(in: activity), after: limit))
            }
            if activity.hasLeasedJobs { return .busy(NodeIsBusy(with: "a worker's job", after: limit)) }
            if busyTimeout.hasStoppedProgressing { return .idle }
        }
        return nil
    }

    /// Names the actor or the step that keeps the hosts busy.
    private func pendingWork(in activity: HostActivity) -> String {
        if let actor = activity.busyActor { return actor }
        if activity.runningAttemptCount == delayedAttemptCount() { return "undelivered messages" }
        return activity.runningStep ?? "a step"
    }

    /// Advances time from one deadline to the next, and waits for the hosts to become idle at each.
    /// - Parameter duration: The total time to advance.
    /// - Parameter due: Returns the next deadline outside the hosts, in microseconds since 1970.
    /// - Parameter move: Sets the clock.
    func advance(by duration: Duration, due: () -> UInt64?, move: (UInt64) -> Void) async throws {
        let end = (clock.reading().wall + duration).rawValue
        while true {
            let next = [try await wait().nextDeadline, due()].compactMap { $0 }.min()
            let now = clock.reading().wall.rawValue
            guard now < end else { return }
            move(min(end, max(next ?? end, now + 1)))
        }
    }
}

/// The error that a test node throws if it does not become idle in time.
public struct NodeIsBusy: Error, CustomStringConvertible {
    public let description: String

    init(with what: String, after timeout: Duration) {
        description = "the node is still busy after \(timeout) with \(what)"
    }
}
