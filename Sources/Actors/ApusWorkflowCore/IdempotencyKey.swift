import ApusBase

/// Derives keys and seeds that are identical in every execution of a run (W8, W11).
package enum StableNames {
    /// Returns a step's idempotency key: 32 hexadecimal digits that are the same for all attempts. `run` must
    /// identify the run globally.
    package static func idempotencyKey(run: [UInt8], path: HistoryPath) -> String {
        var writer = ByteWriter(capacity: run.count + 64)
        writer.raw(run)
        path.write(to: &writer)
        let high = XXH64.hash(writer.bytes, seed: 0x6170_7573)
        let low = XXH64.hash(writer.bytes, seed: high)
        return high.hexadecimal(digits: 16) + low.hexadecimal(digits: 16)
    }

    /// Returns a deterministic random seed for `path` in a run. Each value of `count` gives a different seed.
    package static func seed(run: [UInt8], path: HistoryPath, count: UInt64) -> UInt64 {
        var writer = ByteWriter(capacity: run.count + 64)
        writer.raw(run)
        path.write(to: &writer)
        writer.varint(count)
        return XXH64.hash(writer.bytes, seed: 0x7365_6564)
    }

    /// Returns the hash by which a receiver recognizes work that a restored or recovered run repeats.
    package static func workHash(run: [UInt8], path: HistoryPath, argument: [UInt8]) -> UInt64 {
        seed(run: run, path: path, count: XXH64.hash(argument))
    }
}

extension HistoryEntry {
    /// The idempotency key of this step or compensation.
    /// - Parameter run: the result of `RunLineage.stepKeySeed` for this entry.
    package func idempotencyKey(run: [UInt8]) -> String {
        StableNames.idempotencyKey(run: inputDigest.qualifying(run), path: path)
    }
}
