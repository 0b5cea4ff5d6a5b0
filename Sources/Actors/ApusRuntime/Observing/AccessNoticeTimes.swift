import ApusBase

/// The time of each actor's latest access notice, from which a gateway learns whether a user was disconnected
/// while `authorize` was running (A232). All times are microseconds of the monotonic clock.
///
/// A forgotten time only makes a gateway call `authorize` again.
struct AccessNoticeTimes {
    private static let actorsMax: Int = 1_024

    private var times: [ActorAddress: UInt64] = [:]
    /// Any actor may have published a notice until this time, for example on the previous owner.
    private var knownSince: UInt64

    init(knownSince: UInt64) { self.knownSince = knownSince }

    mutating func recordNotice(of actor: ActorAddress, at now: UInt64) {
        times[actor] = now
        guard times.count > Self.actorsMax else { return }
        times = [:]
        knownSince = now
    }

    /// Returns for how long the actor has certainly published no notice.
    func quietMicros(of actor: ActorAddress, at now: UInt64) -> UInt64 {
        let latest: UInt64 = times[actor] ?? knownSince
        return now - min(latest, now)
    }
}
