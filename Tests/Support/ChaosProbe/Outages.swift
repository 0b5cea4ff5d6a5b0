/// Statistics on actor unavailability after one kind of fault.
package struct Outages: Hashable, Sendable {
    /// The shortest recovery time that counts as an interruption. Shorter times come from unaffected actors,
    /// and reflect only the probe's pause between calls.
    package static let interruptionMicrosMin: Int64 = 300_000

    /// The duration above which a call counts as slow.
    package static let slowCallMicros: Int64 = 250_000
    /// How long the cluster may take to move away from a slow node.
    package static let settlingMicros: Int64 = 30_000_000

    /// A number of calls, and how many of them were slow.
    package struct SlowShare: Hashable, Sendable, CustomStringConvertible {
        package var slow: Int = 0
        package var total: Int = 0

        package var description: String {
            guard total > 0 else { return "–" }
            let tenths: Int = (slow * 1_000 + total / 2) / total
            return "\(tenths / 10).\(tenths % 10)%"
        }

        mutating func add(_ call: ProbeCall) {
            total += 1
            if call.ended - call.began > Outages.slowCallMicros { slow += 1 }
        }
    }

    package let fault: String
    /// The calls that began during the fault.
    package private(set) var calls: SlowShare = SlowShare()
    /// The calls that began during the fault, at least `settlingMicros` after its start.
    package private(set) var settledCalls: SlowShare = SlowShare()
    /// The part of `settledCalls` that the probe sent to another node than the faulty one.
    package private(set) var settledCallsElsewhere: SlowShare = SlowShare()
    /// The number of times the fault was injected.
    package private(set) var occurrences = 0
    /// The recovery time of each interrupted actor in microseconds, in ascending order. It lasts from the
    /// fault to the end of the first successful call that started after the fault.
    package private(set) var recoveryMicros: [Int64] = []
    /// The duration in microseconds of the longest call that overlapped a fault of this kind. It includes
    /// retries.
    package private(set) var longestCall: Int64 = 0
    /// The number of times that an actor never responded again after the fault.
    package private(set) var unrecoveredCount = 0

    package init(fault: String) { self.fault = fault }

    /// Returns a percentile of the recovery times in microseconds, or nil if no actor was interrupted.
    package func recoveryTime(percentile percent: Int) -> Int64? {
        recoveryMicros.isEmpty ? nil : recoveryMicros[max(1, (recoveryMicros.count * percent + 99) / 100) - 1]
    }

    /// One occurrence of a fault, with its start and heal times.
    struct FaultOccurrence: Hashable {
        var fault: String
        var node: String
        var injectedAt: Int64
        var healedAt: Int64
    }

    /// Pairs the start and `heal` lines of each fault. A fault starts at its `struck` line if it has one, and
    /// otherwise at its `inject` line.
    static func occurrences(_ lines: [FaultLine]) -> [FaultOccurrence] {
        var occurrences: [FaultOccurrence] = []
        var open: [String: Int] = [:]
        for line in lines {
            let name = line.fault + " " + line.node
            switch line.act {
            case "inject":
                open[name] = occurrences.count
                occurrences.append(
                    FaultOccurrence(
                        fault: line.fault, node: line.node, injectedAt: line.at * 1_000, healedAt: .max))
            case "struck": if let index = open[name] { occurrences[index].injectedAt = line.at * 1_000 }
            case "heal":
                if let index = open.removeValue(forKey: name) {
                    occurrences[index].healedAt = line.at * 1_000
                }
            default: break
            }
        }
        return occurrences
    }

    static func all(_ lines: [FaultLine], _ calls: [ProbeCall]) -> [Outages] {
        let answered = Dictionary(grouping: calls.filter { $0.total != nil }) { $0.actor }
            .mapValues { $0.sorted { $0.tried < $1.tried } }
        var all: [String: Outages] = [:]
        for strike in occurrences(lines) {
            all[strike.fault, default: Outages(fault: strike.fault)].add(strike, answered, calls)
        }
        return all.values.map { outages in
            var outages = outages
            outages.recoveryMicros.sort()
            return outages
        }.sorted { $0.fault < $1.fault }
    }

    private mutating func add(_ strike: FaultOccurrence, _ answered: [Int: [ProbeCall]], _ calls: [ProbeCall])
    {
        occurrences += 1
        for (_, calls) in answered {
            guard let index = Self.firstIndex(calls, triedFrom: strike.injectedAt) else {
                unrecoveredCount += 1
                continue
            }
            let wait = calls[index...].prefix(64).map { $0.ended - strike.injectedAt }.min() ?? 0
            if wait >= Self.interruptionMicrosMin { recoveryMicros.append(wait) }
        }
        for call in calls where call.ended >= strike.injectedAt && call.began <= strike.healedAt {
            longestCall = max(longestCall, call.ended - call.began)
            guard call.began >= strike.injectedAt else { continue }
            self.calls.add(call)
            guard call.began >= strike.injectedAt + Self.settlingMicros else { continue }
            settledCalls.add(call)
            if call.firstNode.map({ "node\($0 + 1)" }) != strike.node { settledCallsElsewhere.add(call) }
        }
    }

    /// Returns the index of the first call attempted at or after `time`. `calls` must be sorted by `tried`.
    private static func firstIndex(_ calls: [ProbeCall], triedFrom time: Int64) -> Int? {
        var low = 0
        var high = calls.count
        while low < high {
            let middle = (low + high) / 2
            if calls[middle].tried < time { low = middle + 1 } else { high = middle }
        }
        return low < calls.count ? low : nil
    }
}
