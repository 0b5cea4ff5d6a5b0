import ApusBase

extension FuzzTarget {
    /// Checks that a decoded zone file returns plausible UTC offsets, and that the next transition is always
    /// in the future.
    package static let zoneFile = FuzzTarget(
        "ZoneFile",
        corpus: ["", "<-03>3", "CET-1CEST,M3.5.0,M10.5.0/3", "<+1030>-10:30<+11>-11,J60/-1,300/26:30:15"].map
        {
            ZoneFileBytes.make(offsets: [3600, 7200, -1800], transitions: [-5, 1_700_000_000], footer: $0)
        }
    ) { bytes in
        guard let zone = try? ZoneFile.decode(bytes) else { return nil }
        for time in [-4_000_000_000, 0, 1_800_000_000, 1 << 44] {
            if abs(zone.offset(at: time)) > 26 * 3600 { return "the offset at \(time) is impossible" }
            if let next = zone.transition(after: time), next <= time {
                return "a transition lies in the past"
            }
        }
        return nil
    }
}

/// Writes zone files for tests.
package enum ZoneFileBytes {
    /// Returns a version 2 file with an empty version 1 block, as `zic -b slim` writes it.
    /// - Parameter offsets: the offset before the first transition, then the offset after each transition.
    package static func make(offsets: [Int], transitions: [Int] = [], footer: String) -> [UInt8] {
        func number(_ value: Int, _ count: Int) -> [UInt8] {
            (0..<count).reversed().map { UInt8(truncatingIfNeeded: value >> (8 * $0)) }
        }
        func block(_ offsets: [Int], _ transitions: [Int]) -> [UInt8] {
            var bytes = Array("TZif2".utf8) + [UInt8](repeating: 0, count: 27)
            for count in [transitions.count, offsets.count, 1] { bytes += number(count, 4) }
            for time in transitions { bytes += number(time, 8) }
            bytes += transitions.indices.map { UInt8($0 + 1) }
            for offset in offsets { bytes += number(offset, 4) + [0, 0] }
            return bytes + [0]
        }
        return block([0], []) + block(offsets, transitions) + Array("\n\(footer)\n".utf8)
    }
}
