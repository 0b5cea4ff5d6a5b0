import ApusBase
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
