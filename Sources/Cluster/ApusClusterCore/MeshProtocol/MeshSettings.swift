/// The limits and timeouts of the mesh.
package struct MeshSettings: Hashable, Sendable {
    package var deadlines = DeadlineSettings()
    package var backoff = Backoff.Settings()
    /// The maximum number of connections in any state.
    package var linksMax = 4096
    /// The maximum number of incoming connections with an incomplete handshake. Further connections are
    /// closed.
    package var handshakesMax = 256
    /// The maximum payload size during the handshake.
    package var handshakeFrameBytesMax = 4096
    package var controlQueue = QueueLimits(
        bytesMax: 4 << 20, framesMax: 16_384, lowWatermark: 256 << 10)
    package var dataQueue = QueueLimits(
        bytesMax: 32 << 20, framesMax: 65_536, lowWatermark: 1 << 20)
    package var bulkQueue = QueueLimits(
        bytesMax: 32 << 20, framesMax: 4096, lowWatermark: 1 << 20)

    package init() {}

    func queueLimits(of lane: MeshLane) -> QueueLimits {
        switch lane {
        case .control: controlQueue
        case .data: dataQueue
        case .bulk: bulkQueue
        }
    }
}
