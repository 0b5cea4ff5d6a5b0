/// The timer that limits how long a suspected node has to refute the suspicion.
///
/// The timeout falls logarithmically from `timeoutMax` to `timeoutMin` as other nodes confirm the suspicion.
/// A single node with a bad connection therefore cannot quickly mark another as unreachable (Lifeguard, 4.2:
/// "LHA-Suspicion").
struct Suspicion: Hashable, Sendable {
    /// The start time, postponed by any time for which this process was suspended.
    var start: Duration
    let timeoutMin: Duration
    let timeoutMax: Duration
    /// The number of confirmations that reduces the timeout to `timeoutMin`.
    let expectedConfirmations: Int
    private(set) var confirmations = 0
    /// The time at which this node sent its final probe, or nil if it has not yet. The suspect cannot be
    /// marked unreachable before that probe.
    var finalProbeSentAt: Duration?

    init(start: Duration, clusterSize: Int, settings: SwimSettings) {
        self.start = start
        let factor = Double(settings.suspicionMultiplier) * max(1, Logarithm.decimal(clusterSize))
        timeoutMin = settings.probePeriod * factor
        // Expect confirmations only if enough nodes exist besides the suspect and the first accuser.
        let wanted = settings.suspicionMultiplier - 2
        expectedConfirmations = clusterSize - 2 < wanted ? 0 : wanted
        timeoutMax = timeoutMin * Double(settings.suspicionMaxFactor)
    }

    var deadline: Duration {
        guard expectedConfirmations > 0, confirmations < expectedConfirmations else {
            return start + timeoutMin
        }
        let share = Logarithm.binary(confirmations + 1) / Logarithm.binary(expectedConfirmations + 1)
        return start + timeoutMax - (timeoutMax - timeoutMin) * share
    }

    mutating func confirm() { confirmations += 1 }
}

/// Logarithms of small integers, with identical results on every platform.
enum Logarithm {
    /// Returns the base-2 logarithm to 20 binary digits. Counts below 1 are treated as 1.
    static func binary(_ count: Int) -> Double {
        let value = Double(max(1, count))
        var (result, rest, digit) = (Double(value.exponent), value.significand, 0.5)
        // Squaring doubles the logarithm, so the next digit is 1 if the square is at least 2.
        for _ in 0..<20 {
            rest *= rest
            if rest >= 2 {
                rest /= 2
                result += digit
            }
            digit /= 2
        }
        return result
    }

    static func decimal(_ count: Int) -> Double { binary(count) * 0.301_029_995_663_981_2 }
}
