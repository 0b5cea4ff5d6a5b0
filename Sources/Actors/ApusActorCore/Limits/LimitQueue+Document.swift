import ApusBase
import ApusProtocol

extension LimitQueue {
    /// Returns the JSON for `GET /limits/{key}`, listing at most `count` holders and `count` waiting steps.
    package func document(at now: UInt64, naming count: Int) -> Payload {
        let rule = header.rule
        var window = header.window
        window.expire(at: now, under: rule.rate)
        let document = LimitDocument {
            ($0.key, $0.concurrency, $0.rate) = (key, rule.concurrency, rule.rate?.count)
            ($0.periodSeconds, $0.rateUsed) = (
                rule.document.periodSeconds, rule.rate == nil ? nil : window.used
            )
            ($0.declared, $0.used, $0.waiting) = (header.declared.document, usedCount, waitingCount)
            $0.override = header.override.isEmpty ? nil : header.override.document
            $0.pausedUntil = header.pausedUntil > now ? header.pausedUntil.instant : nil
            $0.holders = holders.values.sorted { $0.sequence < $1.sequence }.prefix(count).map(Self.step)
            $0.next = next(count).map(Self.step)
        }
        return Payload(encoding: document)
    }

    private static func step(_ entry: LimitEntry) -> LimitDocument.Step {
        LimitDocument.Step {
            ($0.actor, $0.step) = (entry.address.description, entry.step)
            ($0.since, $0.cost) = (entry.since.instant, entry.cost)
        }
    }
}
