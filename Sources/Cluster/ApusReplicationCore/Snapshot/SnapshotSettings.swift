/// The limits of one snapshot transfer. Times are in driver ticks.
package struct SnapshotSettings: Hashable, Sendable {
    /// The maximum number of chunks that are read or sent but not yet acknowledged.
    package var windowChunks = 8
    /// The ticks without a response after which the offer is repeated.
    package var offerRetryTicks = 20
    /// The ticks without a message after which either side aborts the transfer.
    package var timeoutTicks = 600

    package init() {}
}
