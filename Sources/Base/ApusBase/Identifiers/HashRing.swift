/// Maps actor addresses to partitions. All nodes and clients use the same parameters, which are fixed when
/// the cluster is created (R16).
package struct HashRing: Hashable, Sendable {
    /// The number of partitions: a power of two from 1 to 65,536.
    package let partitionCount: Int
    /// The cluster's hash seed.
    package let seed: (UInt64, UInt64)

    /// Creates a ring. Returns nil unless `partitionCount` is a power of two from 1 to 65,536.
    package init?(partitionCount: Int, seed: (UInt64, UInt64)) {
        guard 1...65_536 ~= partitionCount, partitionCount & (partitionCount - 1) == 0 else { return nil }
        self.partitionCount = partitionCount
        self.seed = seed
    }

    /// Returns the actor's partition: the top bits of the SipHash-2-4 of the length-prefixed kind and key
    /// parts.
    package func partition(of address: ActorAddress) -> PartitionID {
        var state = SipHash24.State(key: seed)
        state.append(lengthPrefixed: address.kind.name)
        for part in address.key.parts { state.append(lengthPrefixed: part) }
        let hash = state.finish()
        let bits = partitionCount.trailingZeroBitCount
        return PartitionID(rawValue: bits == 0 ? 0 : UInt32(hash >> UInt64(64 - bits)))
    }

    package static func == (a: Self, b: Self) -> Bool {
        a.partitionCount == b.partitionCount && a.seed == b.seed
    }
    package func hash(into hasher: inout Hasher) {
        hasher.combine(partitionCount)
        hasher.combine(seed.0)
        hasher.combine(seed.1)
    }
}

/// SipHash-2-4 (Aumasson and Bernstein, "SipHash: a fast short-input PRF", 2012).
package enum SipHash24 {
    package static func hash(_ bytes: [UInt8], key: (UInt64, UInt64)) -> UInt64 {
        var state = State(key: key)
        for byte in bytes { state.append(byte) }
        return state.finish()
    }

    struct State {
        var v0, v1, v2, v3: UInt64
        /// The bytes that do not fill a word yet, in little-endian order.
        var tail: UInt64 = 0
        var count: UInt64 = 0

        init(key: (UInt64, UInt64)) {
            v0 = key.0 ^ 0x736f_6d65_7073_6575
            v1 = key.1 ^ 0x646f_7261_6e64_6f6d
            v2 = key.0 ^ 0x6c79_6765_6e65_7261
            v3 = key.1 ^ 0x7465_6462_7974_6573
        }

        mutating func round() {
            v0 &+= v1
            v1 = (v1 << 13 | v1 >> 51) ^ v0
            v0 = v0 << 32 | v0 >> 32
            v2 &+= v3
            v3 = (v3 << 16 | v3 >> 48) ^ v2
            v0 &+= v3
            v3 = (v3 << 21 | v3 >> 43) ^ v0
            v2 &+= v1
            v1 = (v1 << 17 | v1 >> 47) ^ v2
            v2 = v2 << 32 | v2 >> 32
        }

        mutating func absorb(_ word: UInt64) {
            v3 ^= word
            round()
            round()
            v0 ^= word
        }

        mutating func append(_ byte: UInt8) {
            tail |= UInt64(byte) &<< (count % 8 * 8)
            count += 1
            guard count % 8 == 0 else { return }
            absorb(tail)
            tail = 0
        }

        mutating func append(lengthPrefixed text: String) {
            var text = text
            text.withUTF8 { bytes in
                append(UInt8(truncatingIfNeeded: bytes.count))
                append(UInt8(truncatingIfNeeded: bytes.count >> 8))
                for byte in bytes { append(byte) }
            }
        }

        mutating func finish() -> UInt64 {
            absorb(tail | count << 56)
            v2 ^= 0xff
            for _ in 0..<4 { round() }
            return v0 ^ v1 ^ v2 ^ v3
        }
    }
}
