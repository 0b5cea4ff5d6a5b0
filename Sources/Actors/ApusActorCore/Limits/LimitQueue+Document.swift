import ApusBase
import ApusProtocol

extension LimitQueue {
    /// Returns the JSON for `GET /limits/{key}`, listing at most `count` holders and `count` waiting steps.
    package func document(at now: UInt64, stepsMax count: Int) -> Payload {
        let rates = bounds.rates.map { index, rate in
            var document = LimitRule(rate: rate).document
            document.rateUsed =
                header.windows[index].usage(at: now, under: rate)
                &+ (reservedCosts.totals.dropFirst(index).first ?? 0)
            return document
        }
        let document = LimitDocument {
            $0.key = key
            $0.concurrency = bounds.concurrency
            $0.rate = rates.first?.rate
            $0.periodSeconds = rates.first?.periodSeconds
            $0.rateUsed = rates.first?.rateUsed
            $0.otherRates = rates.count > 1 ? Array(rates.dropFirst()) : nil
            $0.declared = header.declaredRule.document
            $0.used = holderCount
            $0.waiting = waitingCount
            $0.override = header.override.isEmpty ? nil : header.override.document
            $0.pausedUntil = header.pausedUntil > now ? header.pausedUntil.instant : nil
            $0.holders = holders.values.sorted { $0.sequence < $1.sequence }.prefix(count).map(Self.step)
            $0.next = ((try? nextWaiters(count)) ?? []).map(Self.step)
            $0.task = task(at: now, workersMax: 1_000)
        }
        return Payload(encoding: document)
    }

    /// Describes the backlog and the connected workers. Returns nil if the limit does not belong to a task.
    package func task(at now: UInt64, workersMax: Int = .max) -> TaskDocument? {
        guard let pool else { return nil }
        let unstarted: [UInt64] = holders.values.filter { $0.worker == nil }.map(\.enteredAt)
        let oldest: UInt64 = unstarted.reduce(min(now, oldestWaiterTime ?? now), min)
        let workers: [TaskDocument.Worker] = pool.workers.compactMap { name, worker in
            guard let slots = worker.slots else { return nil }
            return TaskDocument.Worker {
                $0.name = name
                $0.slots = slots
                $0.running = worker.running.count
            }
        }
        return TaskDocument {
            $0.name = String(key.dropFirst(ActorAddress.taskKeyPrefix.count))
            $0.waiting = waitingCount + unstarted.count
            $0.running = holderCount - unstarted.count
            ($0.oldestWaitSeconds, $0.slots) = (
                Double(now - oldest) / 1e6, workers.reduce(0) { $0 + $1.slots }
            )
            $0.workers = Array(workers.sorted { $0.name < $1.name }.prefix(workersMax))
        }
    }

    private static func step(_ entry: LimitEntry) -> LimitDocument.Step {
        LimitDocument.Step {
            $0.actor = entry.address.description
            $0.step = entry.step
            $0.since = entry.enteredAt.instant
            $0.cost = entry.cost
            $0.worker = entry.worker
            $0.priority = entry.group.priority == 0 ? nil : Int(entry.group.priority)
            $0.fairnessKey = entry.group.fairnessKey.text.isEmpty ? nil : entry.group.fairnessKey.text
            $0.awaitsOtherLimit = entry.isHolder && entry.isReserving ? true : nil
        }
    }
}
