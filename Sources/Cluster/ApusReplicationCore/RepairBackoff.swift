/// Spaces out the repairs of a replica that is damaged again and again (D210). The first repair is immediate.
struct RepairBackoff: Sendable {
    private static let initialDelayMicros: UInt64 = 1_000_000
    private static let delayMicrosMax: UInt64 = 300_000_000
    /// A repair that lasts this long resets the delay.
    private static let resetAfterMicros: UInt64 = 1_800_000_000

    private var delayMicros: UInt64 = 0
    private var repairedAt: UInt64 = 0

    func allowsRepair(at now: UInt64) -> Bool { now >= repairedAt + delayMicros }

    mutating func recordRepair(at now: UInt64) {
        if now >= repairedAt + Self.resetAfterMicros { delayMicros = 0 }
        delayMicros = min(max(2 * delayMicros, Self.initialDelayMicros), Self.delayMicrosMax)
        repairedAt = now
    }
}
