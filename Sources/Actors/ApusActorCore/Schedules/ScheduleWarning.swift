import ApusBase

/// Scheduled work that `ScheduleTable` has given up or delays, and that no problem reports.
package enum ScheduleWarning: Hashable, Sendable {
    /// `onWake` has replaced a schedule with more missed times than the table can queue.
    case droppedTimes(schedule: String, from: Timestamp)
    /// The action of a schedule that is catching up takes longer than its interval.
    case growingBacklog(schedule: String)
}
