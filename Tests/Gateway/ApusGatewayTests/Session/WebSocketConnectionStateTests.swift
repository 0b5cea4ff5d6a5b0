import ApusGateway
import Testing

@Suite("The state of a WebSocket connection") struct WebSocketConnectionStateTests {
    typealias State = WebSocketConnectionState<Int>

    /// A connection that has a pending read, and holds frames 1 and 2 until an authorization ends.
    private static func authorizing() -> State {
        var state = State()
        state.awaitsAuth = true
        state.isReadPending = true
        for frame in 1...2 { _ = state.hold(frame, bytes: 10) }
        return state
    }

    @Test("Held frames are performed in order, and wait again for each authorization")
    func heldFramesKeepOrder() {
        var state = Self.authorizing()
        var frames: [Int?] = []
        #expect(state.heldBytes == 20)
        for awaitsAuth in [true, false, true, false, false] {
            state.awaitsAuth = awaitsAuth
            frames.append(state.takeHeldFrame()?.frame)
        }
        #expect(frames == [nil, 1, nil, 2, nil])
        let isHeld = state.hold(3, bytes: 10)
        #expect(!isHeld && state.heldBytes == 0)
    }

    @Test("A frame without room pauses reading, and later frames wait behind it")
    func frameWaitsForRoom() {
        var state = State()
        state.isReadPending = true
        let areHeld = [state.hold(1, bytes: 10, hasRoom: false), state.hold(2, bytes: 10)]
        var actions = [state.nextRead(hasRoom: true)]
        let frames = [false, true, true].map { hasRoom in state.takeHeldFrame { _ in hasRoom }?.frame }
        actions.append(state.nextRead(hasRoom: true))
        #expect(areHeld == [true, true] && frames == [nil, 1, 2])
        #expect(actions == [.pause, .read])
    }

    @Test("A read waits for authorization and for room, and starts once")
    func readWaits() {
        var state = Self.authorizing()
        var actions = [state.nextRead(hasRoom: true)]
        state.awaitsAuth = false
        while state.takeHeldFrame() != nil {}
        for hasRoom in [false, true, true] { actions.append(state.nextRead(hasRoom: hasRoom)) }
        #expect(actions == [.nothing, .pause, .read, .nothing])
    }

    @Test("Closing sends one close frame, even during a read, and keeps reading")
    func closingKeepsReading() {
        var state = Self.authorizing()
        state.isReading = true
        #expect(!state.mayWrite)
        let sends = [state.beginClosing(), state.beginClosing()]
        let action = state.nextRead(hasRoom: false)
        #expect(sends == [true, false] && action == .read)
        #expect(state.phase == .closing && state.mayWrite && state.heldBytes == 0)
    }

    @Test("After a half-close, no frame is performed or written", arguments: [false, true])
    func halfCloseEndsConnection(isClosing: Bool) {
        var state = Self.authorizing()
        if isClosing { _ = state.beginClosing() }
        state.disconnect()
        state.awaitsAuth = false
        let held = state.takeHeldFrame()
        let sendsClose = state.beginClosing()
        #expect(held == nil && !sendsClose)
        #expect(state.phase == .closed && !state.mayWrite)
    }
}
