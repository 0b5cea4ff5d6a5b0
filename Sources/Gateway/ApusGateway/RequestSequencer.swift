import NIOCore
import NIOHTTP1

/// Buffers pipelined HTTP requests and pauses reading until the current response has been written.
///
/// `HTTPConnectionHandler` pauses and resumes the sequencer explicitly, so it can write a response as one
/// buffer. NIO's `HTTPServerPipelineHandler` would require separate head, body and end messages.
final class RequestSequencer: ChannelDuplexHandler, RemovableChannelHandler {
    typealias InboundIn = HTTPServerRequestPart
    typealias OutboundIn = HTTPServerResponsePart

    private enum Mode { case forwarding, paused, discarding }

    private enum Input {
        case part(NIOAny)
        case parserError(any Error)
        case halfClose
    }

    private var context: ChannelHandlerContext?
    private var mode: Mode = .forwarding
    /// The input that was read before the pause took effect.
    private var backlog: CircularBuffer<Input> = CircularBuffer(initialCapacity: 1)
    private var isReadPending: Bool = false
    private var isResuming: Bool = false

    private var holdsInput: Bool { mode == .paused || !backlog.isEmpty }

    func handlerAdded(context: ChannelHandlerContext) { self.context = context }

    func handlerRemoved(context: ChannelHandlerContext) {
        while let input = backlog.popFirst() { forward(input) }
        readIfPending()
        self.context = nil
    }

    func pause() { mode = .paused }

    /// Forwards buffered input until none remains or the sequencer is paused again.
    func resume() {
        mode = .forwarding
        // An immediate response calls `resume()` from the loop below. Return early to avoid unbounded
        // recursion.
        guard !isResuming else { return }
        isResuming = true
        while mode == .forwarding, let input = backlog.popFirst() { forward(input) }
        isResuming = false
        // Forward a half-close even while paused, so that the last request does not keep waiting after its
        // client has disconnected.
        if case .halfClose? = backlog.first { forward(backlog.removeFirst()) }
        if mode != .paused { readIfPending() }
    }

    /// Reads and drops all further requests.
    func discardInput() {
        mode = .discarding
        backlog.removeAll()
        readIfPending()
    }

    private func forward(_ input: Input) {
        switch input {
        case .part(let data): context?.fireChannelRead(data)
        case .parserError(let error): context?.fireErrorCaught(error)
        case .halfClose: context?.fireUserInboundEventTriggered(ChannelEvent.inputClosed)
        }
    }

    private func readIfPending() { if exchange(&isReadPending, with: false) { context?.read() } }

    func read(context: ChannelHandlerContext) {
        if holdsInput {
            isReadPending = true
        } else {
            context.read()
        }
    }

    func channelRead(context: ChannelHandlerContext, data: NIOAny) {
        guard mode != .discarding else { return }
        if holdsInput {
            backlog.append(.part(data))
        } else {
            context.fireChannelRead(data)
        }
    }

    func errorCaught(context: ChannelHandlerContext, error: any Error) {
        guard holdsInput, error is HTTPParserError else { return context.fireErrorCaught(error) }
        backlog.append(.parserError(error))
    }

    func userInboundEventTriggered(context: ChannelHandlerContext, event: Any) {
        guard !backlog.isEmpty, event as? ChannelEvent == .inputClosed else {
            return context.fireUserInboundEventTriggered(event)
        }
        backlog.append(.halfClose)
    }

    func channelInactive(context: ChannelHandlerContext) {
        backlog.removeAll()
        context.fireChannelInactive()
    }
}
