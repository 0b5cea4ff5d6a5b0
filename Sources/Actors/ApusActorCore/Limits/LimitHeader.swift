import ApusBase
import ApusProtocol

/// The stored configuration and rate usage of a limit key. Its holders and waiting steps are stored
/// separately, as `LimitEntry` values.
package struct LimitHeader: Hashable, Sendable {
    /// A record of an operator command that had an idempotency key, used to detect retries of that command.
    struct Receipt: Hashable {
        var keyHash: UInt64
        var bodyHash: UInt64
        var expiresAt: UInt64
    }

    /// The counters of `LimitQueue` that loading cannot recompute while steps are in its `LimitBacklog`.
    struct Counters: Hashable {
        var pagedSteps: Int
        var declarations: DeclarationCounts
        var nextSequence: UInt64
    }

    static let receiptsMax: Int = 32

    /// The concurrency and rate bounds most recently declared by steps.
    private(set) var declaredRule = LimitRule()
    /// The bounds set by an operator, which take precedence over `declaredRule`.
    private(set) var override = LimitRule()
    /// No step starts before this time, in microseconds since 1970. It is 0 if there is no pause.
    var pausedUntil: UInt64 = 0
    /// The recent usage of each rate in `rule.rates`, in the same order.
    var windows: [RateWindow] = []
    var receipts: [Receipt] = []
    /// Nil if no steps are paged.
    var counters: Counters?

    /// The bounds in effect. An overriding rate replaces the declared rate with the same period, or the first
    /// declared rate if no period matches.
    var rule: LimitRule {
        var rule = override.fallingBack(to: declaredRule)
        if let rate = override.rate, let index = declaredRule.indices(matching: [rate])[0] {
            rule.rates = declaredRule.rates
            rule.rates[index] = rate
        }
        return rule
    }

    /// The rates whose usage is tracked. These are the declared rates, or the operator's rate if no step
    /// declared one. `windows` and step costs use the same indices.
    var countedRates: [LimitRule.Rate] { declaredRule.fallingBack(to: override).rates }

    /// How long each window retains a grant. This is the longer of the effective and declared periods,
    /// because the override can be removed at any time.
    private var retentionMicros: [UInt64] {
        zip(rule.rates, countedRates).map { max($0.periodMicros, $1.periodMicros) }
    }

    /// The next time to check whether this limit key can be deleted. This is when both its rate usage and its
    /// pause have expired. Without either, it is the last receipt's expiry time, or nil if there are no
    /// receipts.
    var expiryTime: UInt64? {
        let windowEnds = zip(windows, retentionMicros).map { window, micros in
            window.expiryTime(after: micros)
        }
        let end = windowEnds.reduce(pausedUntil, max)
        if end > 0 { return end }
        return receipts.last?.expiresAt
    }

    /// Replaces the declared and overridden bounds, preserving the usage of each rate. Changing a rate clears
    /// its debt: the extra wait after a grant that cost more than one period's allowance.
    mutating func set(declared: LimitRule, override: LimitRule, at now: UInt64) {
        guard declared != self.declaredRule || override != self.override else { return }
        expire(at: now)
        let old = self
        self.declaredRule = declared
        self.override = override
        let oldCountedRule = old.declaredRule.fallingBack(to: old.override)
        let oldIndices = oldCountedRule.indices(matching: countedRates)
        windows = zip(oldIndices, rule.rates).map { oldIndex, rate in
            guard let oldIndex else { return RateWindow() }
            var window = old.windows[oldIndex]
            if rate != old.rule.rates[oldIndex] { window.cancelDebt(at: now) }
            return window
        }
    }

    /// Drops the rate usage, receipts and pause that have expired.
    mutating func expire(at now: UInt64) {
        for (index, micros) in retentionMicros.enumerated() {
            windows[index].expire(at: now, after: micros)
        }
        receipts.removeAll { $0.expiresAt <= now }
        if pausedUntil <= now { pausedUntil = 0 }
    }

    /// The encoding versions, by the feature that each adds.
    private enum Version {
        static let oneRate: UInt8 = 1
        static let ratesAndReceipts: UInt8 = 2
        static let backlog: UInt8 = 3
    }

    /// The oldest encoding that can represent the header, so that older nodes can read it during an upgrade.
    private var encodingVersion: UInt8 {
        if counters != nil { return Version.backlog }
        if windows.count > 1 || !receipts.isEmpty { return Version.ratesAndReceipts }
        return Version.oneRate
    }

    package func encoded() -> [UInt8] {
        var writer = ByteWriter(capacity: 32)
        let version = encodingVersion
        writer.byte(version)
        declaredRule.write(to: &writer)
        override.write(to: &writer)
        writer.varint(pausedUntil)
        // The encoding has at least one window, even without a rate.
        if windows.isEmpty { RateWindow().write(to: &writer) }
        for window in windows {
            window.write(to: &writer)
        }
        if version >= Version.ratesAndReceipts { writer.varint(receipts.count) }
        for receipt in receipts {
            writer.fixed(receipt.keyHash)
            writer.fixed(receipt.bodyHash)
            writer.varint(receipt.expiresAt)
        }
        counters?.write(to: &writer)
        return writer.bytes
    }

    package static func decode(_ bytes: [UInt8]) throws(WireError) -> LimitHeader {
        var reader = ByteReader(bytes)
        let version = try reader.expect(version: Version.backlog, of: "limit header")
        var header = LimitHeader()
        header.declaredRule = try LimitRule(from: &reader)
        header.override = try LimitRule(from: &reader)
        header.pausedUntil = try reader.varint()
        // The encoding has at least one window, even without a rate.
        if header.rule.rates.isEmpty { _ = try RateWindow(from: &reader) }
        for _ in header.rule.rates {
            header.windows.append(try RateWindow(from: &reader))
        }
        let receiptCount =
            version >= Version.ratesAndReceipts ? try reader.count("limit commands", limit: receiptsMax) : 0
        for _ in 0..<receiptCount {
            header.receipts.append(
                Receipt(
                    keyHash: try reader.fixed(), bodyHash: try reader.fixed(), expiresAt: try reader.varint())
            )
        }
        if version >= Version.backlog { header.counters = try Counters(from: &reader) }
        try reader.finish()
        return header
    }
}

extension LimitHeader.Counters {
    fileprivate init(from reader: inout ByteReader) throws(WireError) {
        func readCounter() throws(WireError) -> UInt64 {
            try reader.varint().validatedCounter("a limit's counter")
        }
        pagedSteps = Int(try readCounter())
        declarations = DeclarationCounts(concurrency: Int(try readCounter()), rate: Int(try readCounter()))
        nextSequence = try readCounter()
    }

    fileprivate func write(to writer: inout ByteWriter) {
        writer.varint(UInt64(clamping: pagedSteps))
        writer.varint(UInt64(clamping: declarations.concurrency))
        writer.varint(UInt64(clamping: declarations.rate))
        writer.varint(nextSequence)
    }
}
