import ApusBase
import ApusTesting
import Testing

@Suite("The timeout of a busy test node")
struct BusyTimeoutTests {
    @Test("Finite work never times out, however long the machine delays each poll", arguments: 0..<20)
    func delaysDoNotCount(seed: Int) {
        var random = SplitMix64(seed: UInt64(seed))
        var timeout = BusyTimeout(.seconds(10))
        for _ in 0..<10 {
            for _ in 0..<Int.random(in: 0...1_000, using: &random) {
                let delay = Int.random(in: 0...60_000, using: &random)
                timeout.recordPoll(lasting: .milliseconds(delay), sawProgress: false)
            }
            #expect(timeout.reachedLimit == nil)
            timeout.recordPoll(lasting: .seconds(60), sawProgress: true)
        }
    }

    @Test("Stuck work reaches the timeout, and endless work six timeouts", arguments: [false, true])
    func unfinishedWorkTimesOut(isProgressing: Bool) {
        let limitMillis = isProgressing ? 600 : 100
        var timeout = BusyTimeout(.milliseconds(100))
        for _ in 1..<limitMillis {
            timeout.recordPoll(lasting: .milliseconds(1), sawProgress: isProgressing)
        }
        #expect(timeout.reachedLimit == nil)
        timeout.recordPoll(lasting: .milliseconds(1), sawProgress: isProgressing)
        #expect(timeout.reachedLimit == Duration.milliseconds(limitMillis))
    }
}
