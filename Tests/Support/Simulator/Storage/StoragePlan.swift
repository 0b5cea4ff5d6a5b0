import ApusBase

/// The kind of a counter plan that adds storage faults, and deletes the replicas that have moved.
package enum StoragePlan: Hashable, Sendable {
    /// No acknowledged record may be lost.
    case lossless
    /// Log checks time out, and the operator forces promotions. Records may be lost, but their copies must be
    /// set aside (I210).
    case lossy
}

extension SimulationSettings {
    /// The names of the faults that only storage plans inject.
    package static var storageFaultNames: [String] { FaultKind.storageKinds.map(\.rawValue) }

    /// Adds storage faults to the plan's other faults. One seed in four is lossy.
    package mutating func addStorageFaults() {
        var random = SplitMix64(seed: seed ^ 0x4449_534B)
        func rate(_ micros: UInt64) -> UInt64 { micros * UInt64.random(in: 0...3, using: &random) }
        storage = seed % 4 == 3 ? .lossy : .lossless
        faults.damagedStore = rate(800_000)
        faults.readError = rate(800_000)
        faults.damagedRow = rate(3_000_000)
        faults.damagedJournal = rate(8_000_000)
        faults.lowSpace = rate(2_000_000)
        faults.setBack = rate(500_000)
        faults.forcedPromotion = storage == .lossy ? 300_000 : 0
    }
}
