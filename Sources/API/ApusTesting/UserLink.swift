import ApusBase
import ApusProtocol
import Synchronization

/// Passes the requests of one test user to a node.
///
/// It interrupts and resumes connections synchronously in `setOnline`. Closing a real socket would make the
/// test wait for the client's retries.
final class UserLink: ActorService {
    private struct Call {
        let request: ActorRequest
        let reply: @Sendable (Result<ActorReply, ActorError>) -> Void
        /// The request's current submission to the node, or nil while it waits for the user to come online.
        var attempt: Attempt?
    }

    private struct Attempt {
        let number: UInt64
        var token: RequestToken?
        var channel: ReplyChannel?
    }

    private struct State {
        var isOnline = true
        var lastNumber: UInt64 = 0
        var calls: [UInt64: Call] = [:]
    }

    private let node: any ActorService & ActorSearching
    /// Returns an error if the user's requests to a kind must not reach the node.
    private let rejection: @Sendable (ActorKind) -> ActorError?
    private let state = Mutex(State())

    init(
        to node: any ActorService & ActorSearching, rejection: @escaping @Sendable (ActorKind) -> ActorError?
    ) {
        self.node = node
        self.rejection = rejection
    }

    func setOnline(_ isOnline: Bool) {
        let (waiting, interrupted) = state.withLock { state in
            state.isOnline = isOnline
            let ids = isOnline ? [] : state.calls.filter(\.value.request.operation.isConnect).keys.sorted()
            return (state.calls.keys.sorted(), ids.compactMap { state.calls[$0]?.attempt.take() })
        }
        interrupted.forEach(cancel)
        waiting.forEach(send)
    }

    private func send(_ id: UInt64) {
        let next = state.withLock { state -> (ActorRequest, UInt64)? in
            guard let call = state.calls[id], call.attempt == nil else { return nil }
            guard state.isOnline || call.request.operation.isSubscription else { return nil }
            state.lastNumber += 1
            state.calls[id]?.attempt = Attempt(number: state.lastNumber)
            return (call.request, state.lastNumber)
        }
        guard case (var request, let number)? = next else { return }
        var attempt = Attempt(number: number)
        if request.operation.isConnect, let stream = request.stream {
            request.prepareRetry(after: stream.progress)
            attempt.channel = Self.relay(to: stream)
            request.stream = attempt.channel
        }
        attempt.token = node.submit(request) { [self] result in
            let call = state.withLock {
                $0.calls[id]?.attempt?.number == number ? $0.calls.removeValue(forKey: id) : nil
            }
            call?.reply(result)
        }
        let isCurrent = state.withLock { [attempt] state in
            guard state.calls[id]?.attempt?.number == number else { return false }
            state.calls[id]?.attempt = attempt
            return true
        }
        if !isCurrent { cancel(attempt) }
    }

    /// Returns a channel that forwards to `stream`. Closing the channel leaves the client's stream open.
    private static func relay(to stream: any ReplyStream) -> ReplyChannel {
        let channel = ReplyChannel(StreamStart(credit: 0, position: stream.attach { _ in }.position)) {
            stream.yield($0)
        }
        let start = stream.attach { [weak channel] signal in
            if case .credit(let credit) = signal {
                channel?.grant(credit)
            } else {
                channel?.close()
            }
        }
        channel.grant(start.credit)
        return channel
    }

    private func cancel(_ attempt: Attempt) {
        attempt.channel?.close()
        attempt.token.map(node.abandon)
    }

    // MARK: ActorService

    var kinds: [String] { node.kinds }
    var virtualTime: UInt64? { node.virtualTime }

    func submit(
        _ request: ActorRequest, reply: @escaping @Sendable (Result<ActorReply, ActorError>) -> Void
    ) -> RequestToken {
        if let error = rejection(request.target.kind) {
            reply(.failure(error))
            return RequestToken(rawValue: 0)
        }
        let id = state.withLock { state in
            state.lastNumber += 1
            state.calls[state.lastNumber] = Call(request: request, reply: reply)
            return state.lastNumber
        }
        send(id)
        return RequestToken(rawValue: id)
    }

    func abandon(_ token: RequestToken) {
        state.withLock { $0.calls.removeValue(forKey: token.rawValue) }?.attempt.map(cancel)
    }

    func events(of kind: ActorKind) throws(ActorError) -> [String] { try node.events(of: kind) }
    func status() async -> Payload { await node.status() }

    func list(kind: String?, after: ActorAddress?, limit: Int) async throws(ActorError) -> Payload {
        try await node.list(kind: kind, after: after, limit: limit)
    }
}

extension UserLink: ActorSearching {
    var attributeSchemas: [String: AttributeSchema] { node.attributeSchemas }

    func search(_ search: ActorSearch) async throws(ActorError) -> SearchResult {
        try await node.search(search)
    }
}
