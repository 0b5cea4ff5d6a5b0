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
    /// - Throws: `NodeIsBusy` on timeout.
    func wait() async throws -> HostActivity {
        let end = ContinuousClock.now + timeout
        var last = HostActivity()
        var idleStreak = 0
        repeat {
            let activity = await currentActivity()
            let isStillIdle =
                activity.map {
                    $0.isQuiescent(exceptAttempts: delayedAttemptCount())
                        && $0.progressCount == last.progressCount
                } ?? false
            idleStreak = isStillIdle ? idleStreak + 1 : 0
            last = activity ?? last
            // Poll for longer if messages are undelivered. They may be about to arrive, but a full queue can
            // also block them indefinitely, so the wait must be bounded.
            if idleStreak >= (last.hasMessagesInFlight ? 200 : 3) { return last }
            if idleStreak == 0 { try await Task.sleep(for: .microseconds(100)) } else { await Task.yield() }
        } while ContinuousClock.now < end
        let isAtStep = last.runningAttemptCount != delayedAttemptCount()
        let work = isAtStep ? last.runningStep ?? "a step" : "undelivered messages"
        throw NodeIsBusy(with: last.busyActor ?? work, after: timeout)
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
