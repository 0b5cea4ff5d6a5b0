import ApusBase

/// Buffers the latest replication frames that arrive before the process has registered and created its
/// replicas.
///
/// A partition's owner sends a probe as soon as it connects to this node. If the probe were dropped, the
/// owner could not commit until it resent it after `resendAfterMicros`. Buffering is safe, because it is
/// equivalent to a network delay.
package struct EarlyFrames: Sendable {
    package static let countMax = 64
    package static let frameBytesMax = 256 << 10

    /// The buffered frames, or nil after `take` has been called.
    private var frames: [(bytes: [UInt8], sender: NodeIncarnation)]? = []

    package init() {}

    package mutating func append(_ bytes: [UInt8], from sender: NodeIncarnation) {
        guard bytes.count <= Self.frameBytesMax else { return }
        if frames?.count == Self.countMax { frames?.removeFirst() }
        frames?.append((bytes, sender))
    }

    /// Returns the buffered frames in order, and stops buffering.
    package mutating func take() -> [(bytes: [UInt8], sender: NodeIncarnation)] { frames.take() ?? [] }
}
