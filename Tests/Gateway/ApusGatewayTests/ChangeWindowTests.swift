import ApusBase
import Testing

@testable import ApusGateway

@Suite("Changes on a slow link") struct ChangeWindowTests {
    @Test("A233: the backlog is bounded, and a blocked subscription always awaits a pong", arguments: 1...20)
    func backlogIsBounded(seed: Int) {
        var random = SplitMix64(seed: UInt64(seed))
        var window = ChangeWindow()
        let first = window.recordEvent(bytes: 10_000)
        window.recordPong(first.before)
        var pings: [UInt64] = [first.after].compactMap { $0 }
        var marks: [UInt64] = [window.sentBytes, 0, 0]
        var confirmed: UInt64 = 0
        let eventBytesMax = seed * 2_000
        for _ in 0..<300 {
            let subscription = Int.random(in: marks.indices, using: &random)
            if window.isBlocked(after: marks[subscription]) {
                #expect(!pings.isEmpty)
            } else {
                let bytes = Int.random(in: 1...eventBytesMax, using: &random)
                if let ping = window.recordEvent(bytes: bytes).after { pings.append(ping) }
                marks[subscription] = window.sentBytes
            }
            #expect(Int(window.sentBytes - confirmed) <= 16_384 + marks.count * eventBytesMax)
            if Int.random(in: 0..<10, using: &random) == 0, !pings.isEmpty {
                confirmed = pings.removeFirst()
                window.recordPong(confirmed)
            }
        }
    }

    @Test("A client that never answers a ping is not blocked")
    func silentClientIsNotBlocked() {
        var window = ChangeWindow()
        _ = window.recordEvent(bytes: 1 << 20)
        #expect(!window.isBlocked(after: window.sentBytes))
    }
}
