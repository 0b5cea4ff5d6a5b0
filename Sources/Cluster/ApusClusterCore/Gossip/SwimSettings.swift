/// The timeouts and limits of the failure detector. The defaults assume a low-latency network.
package struct SwimSettings: Hashable, Sendable {
    /// The interval at which the driver sends `Swim.Event.tick`.
    package var tickInterval: Duration = .milliseconds(100)
    /// The interval at which a node probes one other node.
    package var probePeriod: Duration = .seconds(1)
    /// How long to wait for a direct response before probing indirectly.
    package var directTimeout: Duration = .milliseconds(300)
    /// The number of nodes that are asked to probe indirectly.
    package var indirectProbeCount = 3
    /// The minimum suspicion timeout is `suspicionMultiplier * max(1, log10(cluster size))` probe periods.
    package var suspicionMultiplier = 4
    /// The ratio of the maximum suspicion timeout to the minimum. The maximum applies until another node
    /// confirms the suspicion.
    package var suspicionMaxFactor = 6
    /// The interval at which pending updates are sent to `gossipFanOut` nodes.
    package var gossipPeriod: Duration = .milliseconds(200)
    package var gossipFanOut = 3
    /// Each update is sent `retransmitMultiplier * ceil(log10(cluster size + 1))` times.
    package var retransmitMultiplier = 4
    /// The maximum number of queued updates to piggyback on one message.
    package var updatesPerMessage = 16
    /// The interval between full state exchanges. Each doubling of the cluster beyond `pushPullScaleNodes`
    /// adds one more period.
    package var pushPullPeriod: Duration = .seconds(30)
    package var pushPullScaleNodes = 32
    /// The maximum of `Swim.localHealth`. The default allows probe timeouts to grow by a factor of 9.
    package var localHealthMax = 8
    /// The largest cluster in which a node gossips to all others. Larger clusters use a partial view.
    package var fullViewMax = 64
    /// The gap between two events above which the process assumes that it was suspended.
    package var stallThreshold: Duration = .milliseconds(500)
    /// The number of probe periods without a response after which a node considers itself isolated, provided
    /// that at least two probes have failed.
    package var isolationPeriods = 3
    /// The maximum number of concurrent probes. The periodic probe is always allowed.
    package var probesMax = 16
    /// The maximum number of concurrent pings on behalf of other nodes.
    package var relaysMax = 256
    /// The maximum number of nodes that are known only through gossip. They expire after `unlistedAgeMax`.
    package var unlistedMax = 256
    package var unlistedAgeMax: Duration = .seconds(300)

    package init() {}
}
