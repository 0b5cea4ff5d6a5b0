import Testing

@testable import ApusHTTP

@Suite("Admission of HTTP requests")
struct AdmissionTests {
    private struct Outcome {
        /// The queueing delay of each sent request, in ticks.
        var queueingDelays: [Int] = []
        var rejectedCount = 0
        var peakPoolSize = 0
    }

    /// Simulates 60 seconds of requests with a timeout of 30 seconds.
    private func simulate(arrivalsPerTick: Int, serviceTicks: Int, limitMax: Int) -> Outcome {
        var admission = Admission(limitMax: limitMax)
        var outcome = Outcome()
        var endings = [Int: [Int]]()
        var pools = [Int: Int]()
        for now in 0..<600 {
            var decisions = admission.tick()
            for pool in endings.removeValue(forKey: now) ?? [] {
                pools[pool, default: 0] -= 1
                decisions += admission.finish(pool: pool, after: Admission.tickInterval * serviceTicks)
            }
            for number in 0..<arrivalsPerTick {
                decisions += admission.enqueue(now * arrivalsPerTick + number, timeout: .seconds(30))
            }
            for decision in decisions {
                guard case .send(let request, let pool) = decision else {
                    outcome.rejectedCount += 1
                    continue
                }
                outcome.queueingDelays.append(now - request / arrivalsPerTick)
                endings[now + serviceTicks, default: []].append(pool)
                pools[pool, default: 0] += 1
                outcome.peakPoolSize = max(outcome.peakPoolSize, pools[pool, default: 0])
            }
        }
        return outcome
    }

    @Test("A slow but healthy service receives every request almost at once")
    func slowServiceIsNotThrottled() {
        let outcome = simulate(arrivalsPerTick: 27, serviceTicks: 50, limitMax: 4_096)
        #expect(outcome.rejectedCount == 0)
        #expect(outcome.queueingDelays.max() == 1)
        #expect(outcome.peakPoolSize == Admission.poolSize)
    }

    @Test("Past the limit, requests fail unsent instead of being sent too late")
    func excessRequestsFailUnsent() {
        let outcome = simulate(arrivalsPerTick: 10, serviceTicks: 50, limitMax: 256)
        #expect(outcome.rejectedCount > 2_000)
        #expect(outcome.queueingDelays.count == 12 * 256)
        #expect(outcome.queueingDelays.max() == 30)
    }

    @Test("A cancelled request gives up its place")
    func cancelledRequestFreesItsPlace() {
        var admission = Admission(limitMax: 1)
        let first = (1...3).flatMap { admission.enqueue($0, timeout: .seconds(30)) }
        admission.cancel(2)
        let second = admission.finish(pool: 0, after: nil)
        #expect(first + second == [.send(request: 1, pool: 0), .send(request: 3, pool: 0)])
    }
}
