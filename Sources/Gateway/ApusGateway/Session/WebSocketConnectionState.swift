/// The state machine of one WebSocket connection, which decides when to read, perform frames, write and
/// close. `ClientSession` decides what each frame means.
///
/// It performs no I/O. `WebSocketConnectionHandler` reports each event and performs the result.
package struct WebSocketConnectionState<Frame> {
    package enum Phase: Hashable, Sendable {
        case open
        /// A close frame is queued or sent. Input is discarded.
        case closing
        case closed
    }

    package enum ReadAction: Hashable, Sendable {
        case nothing
        case read
        /// Wait until the session has room, for a limited time.
        case pause
    }

    package private(set) var phase: Phase = .open
    /// Whether authorization is pending. Reading pauses, and later frames are held.
    package var awaitsAuth: Bool = false
    /// Whether the frames of one read are being delivered. Their replies are written together afterward.
    package var isReading: Bool = false
    /// Whether the channel has asked for a read that has not started.
    package var isReadPending: Bool = false
    private var heldFrames: ArraySlice<(frame: Frame, bytes: Int)> = []
    package private(set) var heldBytes: Int = 0

    package init() {}

    package var isOpen: Bool { phase == .open }
    package var mayWrite: Bool { !isReading && phase != .closed }
    package var holdsFrames: Bool { !heldFrames.isEmpty }

    /// Holds a frame behind a pending authorization or earlier frames, or until the session has room for it.
    /// Returns `false` if the frame can be performed now.
    package mutating func hold(_ frame: Frame, bytes: Int, hasRoom: Bool = true) -> Bool {
        guard awaitsAuth || holdsFrames || !hasRoom else { return false }
        heldFrames.append((frame, bytes))
        heldBytes += bytes
        return true
    }

    /// Removes and returns the oldest held frame, if it can be performed now.
    package mutating func takeHeldFrame(
        hasRoom: (Frame) -> Bool = { _ in true }
    ) -> (frame: Frame, bytes: Int)? {
        guard !awaitsAuth, let held = heldFrames.first, hasRoom(held.frame) else { return nil }
        heldFrames.removeFirst()
        heldBytes -= held.bytes
        // A slice keeps its removed elements alive.
        if heldFrames.isEmpty { heldFrames = [] }
        return held
    }

    /// Decides whether the pending read starts now.
    package mutating func nextRead(hasRoom: @autoclosure () -> Bool) -> ReadAction {
        guard isReadPending else { return .nothing }
        // While closing, keep reading and discarding input to detect the peer's close.
        if isOpen, awaitsAuth { return .nothing }
        if isOpen, holdsFrames || !hasRoom() { return .pause }
        isReadPending = false
        return .read
    }

    /// Returns whether a close frame must be sent, which is the case at most once.
    package mutating func beginClosing() -> Bool {
        guard isOpen else { return false }
        phase = .closing
        isReading = false
        discardHeldFrames()
        return true
    }

    /// Ends the connection without further output. A half-close does so in every phase, because a WebSocket
    /// client sends a close frame first if it still reads.
    package mutating func disconnect() {
        phase = .closed
        discardHeldFrames()
    }

    private mutating func discardHeldFrames() {
        heldFrames = []
        heldBytes = 0
    }
}
