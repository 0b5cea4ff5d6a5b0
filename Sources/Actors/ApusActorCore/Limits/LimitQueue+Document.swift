import ApusBase
import ApusProtocol

extension LimitQueue {
    private static let listedWorkersMax: Int = 1_000
    private static let microsPerSecond: Double = 1e6

    /// Returns the JSON for `GET /limits/{key}`, listing at most `count` holders and `count` waiting steps.
    package func document(at now: UInt64, stepsMax count: Int) -> Payload {
        let rates = enforcedRates.map { enforced in
            let used = header.windows[enforced.index].usage(at: now, under: enforced.rate)
            var document = LimitRule(rate: enforced.rate).document
            document.rateUsed = used &+ reservedCosts.total(at: enforced.index)
            return document
        }
        let oldestHolders = holders.values.sorted { $0.sequence < $1.sequence }.prefix(count)
        // An unreadable backlog must not hide the rest of the limit from an operator. `advance` reports read
        // errors.
        let nextWaiters = (try? waiting.upcoming(count)) ?? []
        let document = LimitDocument {
            $0.key = key
            $0.concurrency = enforcedConcurrency
            $0.rate = rates.first?.rate
            $0.periodSeconds = rates.first?.periodSeconds
            $0.rateUsed = rates.first?.rateUsed
            $0.otherRates = rates.count > 1 ? Array(rates.dropFirst()) : nil
            $0.declared = header.declaredRule.document
            $0.used = holderCount
            $0.waiting = waitingCount
            $0.override = header.override.isEmpty ? nil : header.override.document
            $0.pausedUntil = header.pausedUntil > now ? header.pausedUntil.instant : nil
            $0.holders = oldestHolders.map(Self.describe)
            $0.next = nextWaiters.map(Self.describe)
            $0.task = task(at: now, workersMax: Self.listedWorkersMax)
        }
        return Payload(encoding: document)
    }

    /// Describes the backlog and the connected workers. Returns nil if the limit does not belong to a task.
    package func task(at now: UInt64, workersMax: Int = .max) -> TaskDocument? {
        guard case .offers(let pool) = delivery else { return nil }
        // A holder counts as waiting until a worker starts it.
        let unstarted = holders.values.filter { $0.worker == nil }
        var arrivalTimes = unstarted.map(\.enteredAt)
        if let queuedAt = waiting.oldestArrivalTime { arrivalTimes.append(queuedAt) }
        // Starting from `now` gives a wait of zero if no step waits.
        let oldestArrivalTime = arrivalTimes.reduce(now, min)
        let workers: [TaskDocument.Worker] = pool.workers.compactMap { name, worker in
            // A disconnected worker has no slots, and stays in the pool only until its jobs end.
            guard let slots = worker.slots else { return nil }
            return TaskDocument.Worker {
                $0.name = name
                $0.slots = slots
                $0.running = worker.running.count
                if pool.health.failingWorkers.contains(name) {
                    $0.consecutiveFailures = pool.health.consecutiveFailures(of: name)
                }
            }
        }
        return TaskDocument {
            $0.name = pool.taskName
            $0.waiting = waitingCount + unstarted.count
            $0.running = holderCount - unstarted.count
            $0.oldestWaitSeconds = Double(now - oldestArrivalTime) / Self.microsPerSecond
            $0.slots = workers.map(\.slots).reduce(0, +)
            $0.workers = Array(workers.sorted { $0.name < $1.name }.prefix(workersMax))
        }
    }

    /// Describes a step, omitting the members that have their default value.
    private static func describe(_ entry: LimitEntry) -> LimitDocument.Step {
        let group = entry.group
        let fairnessKey = group.fairnessKey.text
        let awaitsOtherLimit = entry.isHolder && entry.isReserving
        return LimitDocument.Step {
            $0.actor = entry.address.description
            $0.step = entry.step
            $0.since = entry.enteredAt.instant
            $0.cost = entry.cost
            $0.worker = entry.worker
            $0.priority = group.priority == 0 ? nil : Int(group.priority)
            $0.fairnessKey = fairnessKey.isEmpty ? nil : fairnessKey
            $0.awaitsOtherLimit = awaitsOtherLimit ? true : nil
        }
    }
}
