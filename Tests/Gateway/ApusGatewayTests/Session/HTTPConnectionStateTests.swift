import ApusBase
import ApusGateway
import Testing

@Suite("The state of an HTTP connection") struct HTTPConnectionStateTests {
    typealias State = HTTPConnectionState<Int, Int>

    private static func answering() -> State {
        var state = State()
        state.beginRequest(1)
        state.endRequest()
        return state
    }

    @Test("A83: a half-closed client receives a whole response of known length", arguments: 0...2)
    func halfCloseKeepsResponse(moment: Int) {
        var state = Self.answering()
        var actions: [State.Action] = []
        if moment == 0 { actions.append(state.inputClosed(waitsIndefinitely: false)) }
        actions.append(state.beginStream(1, hasKnownLength: true, keepAlive: true))
        if moment == 1 { actions.append(state.inputClosed(waitsIndefinitely: false)) }
        state.endStream()
        if moment == 2 { actions.append(state.inputClosed(waitsIndefinitely: false)) }
        actions.append(state.responseWritten())
        #expect(actions == [.nothing, .nothing, .close])
    }

    @Test("A half-close abandons an indefinite wait and a stream of unknown length")
    func halfCloseAbandonsWaits() {
        var waiting = Self.answering()
        var streaming = Self.answering()
        _ = streaming.beginStream(1, hasKnownLength: false, keepAlive: true)
        let actions = [
            waiting.inputClosed(waitsIndefinitely: true), streaming.inputClosed(waitsIndefinitely: false),
        ]
        #expect(actions == [.abort, .abort])
    }

    @Test("A stopping node ends only the streams of unknown length", arguments: [true, false])
    func stopEndsOpenStreams(hasKnownLength: Bool) {
        var early = Self.answering()
        var late = Self.answering()
        _ = early.stop()
        _ = late.beginStream(1, hasKnownLength: hasKnownLength, keepAlive: true)
        let actions = [early.beginStream(1, hasKnownLength: hasKnownLength, keepAlive: true), late.stop()]
        #expect(actions.allSatisfy { $0 == (hasKnownLength ? .nothing : .endStream) })
    }

    @Test("In any order of events, a request has one response, and only a clean connection is reused")
    func generatedEventsKeepInvariants() {
        var reuseCount = 0
        for seed in UInt64(1)...2_000 {
            var random = SplitMix64(seed: seed)
            var state = State()
            var responses = 0
            var isComplete = false
            var mustClose = false
            var isEarly = false
            for _ in 0..<30 {
                var action = State.Action.nothing
                let flag = random.next() % 4 > 0
                switch (random.next() % 24, state.phase) {
                case (0..<6, .idle): state.beginRequest(1)
                case (0..<6, .receiving):
                    state.endRequest()
                    isComplete = true
                case (6..<10, _):
                    guard state.beginResponse(keepAlive: flag, closing: false) else { break }
                    responses = responses + 1
                    isEarly = !isComplete
                    mustClose = mustClose || !flag
                case (10..<13, .answering):
                    action = state.beginStream(1, hasKnownLength: flag, keepAlive: true)
                    responses += 1
                case (13..<16, _): state.endStream()
                case (16..<22, _): action = state.responseWritten()
                case (22, _):
                    action = state.inputClosed(waitsIndefinitely: false)
                    mustClose = true
                case (23, _):
                    action = state.stop()
                    mustClose = true
                default: break
                }
                #expect(responses <= 1, "seed \(seed)")
                switch action {
                case .readNextRequest:
                    #expect(responses == 1 && isComplete && !mustClose, "seed \(seed)")
                    responses = 0
                    isComplete = false
                    reuseCount = reuseCount + 1
                case .close: #expect(mustClose && !isEarly, "seed \(seed)")
                case .linger: #expect(isEarly, "seed \(seed)")
                case .abort: _ = state.close()
                default: break
                }
            }
        }
        #expect(reuseCount > 100)
    }
}
