/// Computes the delivery times of the chunks of one byte stream.
struct DeliveryPacer {
    /// The TCP retransmission timeout (RFC 6298, with the Linux minimum).
    static let retransmitTimeout: Duration = .milliseconds(200)
    /// The maximum number of consecutive losses of a chunk. Beyond it, TCP would drop the connection.
    static let lossesMax = 8
    /// The maximum transmission time of a chunk, so that a slow link delivers data gradually.
    static let chunkDurationMax: Duration = .milliseconds(50)

    /// The time at which a rate-limited link finishes transmitting its queued data.
    private var linkIdleAt: Duration = .zero

    /// Returns the maximum chunk size in bytes under the fault's bandwidth limit.
    static func chunkBytesMax(_ fault: LinkFault) -> Int {
        guard let rate = fault.bytesPerSecond else { return .max }
        return max(1, Int(Double(rate) * (chunkDurationMax / .seconds(1))))
    }

    /// Returns the earliest delivery time of a chunk that is sent now. Chunks are delivered in order, so this
    /// one may also have to wait for an earlier chunk.
    mutating func scheduleDelivery(
        bytes: Int, _ fault: LinkFault, now: Duration, random: inout some RandomNumberGenerator
    ) -> Duration {
        var time = now
        if let rate = fault.bytesPerSecond {
            linkIdleAt = max(now, linkIdleAt) + .seconds(Double(bytes) / Double(rate))
            time = linkIdleAt
        }
        time += fault.delay
        if fault.jitter > .zero { time += fault.jitter * Double.random(in: 0...1, using: &random) }
        var losses = 0
        while losses < Self.lossesMax, fault.lossRate > 0,
            Double.random(in: 0..<1, using: &random) < fault.lossRate
        {
            time += Self.retransmitTimeout * (1 << losses)
            losses += 1
        }
        return time
    }
}
