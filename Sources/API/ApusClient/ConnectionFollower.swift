import Apus
import ApusActorCore
import ApusBase
import ApusProtocol
import ApusTransport
import Logging
import Synchronization

/// Maintains the streaming request that carries an actor connection's messages, and passes the messages to a
/// `ConnectionInbox`.
///
/// `RoutingCore` resumes the stream after short outages. This type retries after longer outages, and opens a
/// new connection if the old one has timed out.
final class ConnectionFollower: Sendable {
    private static let lastNumber = Atomic<UInt64>(0)

    let inbox: ConnectionInbox
    private let client: ApusConnection
    private let address: ActorAddress
    private let input: ConnectionInput
    private let observer: StreamFlow.Observer?
    /// The connection's `ConnectionKey.number`, or nil after the connection has closed.
    private let number: Mutex<UInt64?>
    private let hasLoggedSkippedValue: Atomic<Bool> = Atomic(false)

    init(
        _ client: ApusConnection, _ address: ActorAddress, _ input: ConnectionInput,
        observer: StreamFlow.Observer?
    ) {
        self.observer = observer
        self.client = client
        self.address = address
        self.input = input
        inbox = ConnectionInbox(
            bufferedMax: client.configuration.bufferedEventsMax, followsPresence: input.followsPresence)
        number = Mutex(Self.takeNumber())
    }

    private static func takeNumber() -> UInt64 { lastNumber.add(1, ordering: .relaxed).newValue }

    /// Decodes a signal or a presence, or returns nil. Other clients can cause the failure, so only the first
    /// is logged.
    func decodeOrSkip<Value: Decodable>(_ type: Value.Type, from payload: Payload) -> Value? {
        if let value = try? ReceivedJSON.decode(type, from: payload.bytes) { return value }
        let wasLogged = hasLoggedSkippedValue.exchange(true, ordering: .relaxed)
        if !wasLogged {
            client.logger.warning("skipping values from \(address) that do not decode as \(type)")
        }
        return nil
    }

    func run() async {
        var position = String?.none
        var failures = 0
        var wasOpen = false
        while !Task.isCancelled, let current = number.withLock({ $0 }) {
            var input = input
            input.number = current
            let action = ConnectionRequest.Command.connect.action
            do {
                let values = client.stream(
                    address, action, input.document, after: position, observer: observer)
                for try await value in values {
                    inbox.receive(value.payload, isNewConnection: wasOpen && position == nil)
                    position = value.position
                    failures = 0
                    wasOpen = true
                }
            } catch let error as ActorError where wasOpen && Self.hasTimedOut(error) {
                position = nil
                number.withLock { $0 = Self.takeNumber() }
            } catch {
                let isClosedHere = Task.isCancelled || error as? ClientError == .closed
                guard !isClosedHere, wasOpen, client.isTemporary(error) else {
                    if (error as? ActorError)?.is(.connectionClosed) == true { number.withLock { $0 = nil } }
                    return inbox.finish(throwing: isClosedHere ? nil : error)
                }
            }
            observer?(.interrupted(nil))
            let pause = Duration.milliseconds(min(10_000, 25 << min(failures, 10)))
            failures += 1
            try? await Task.sleep(for: pause * Double.random(in: 0.5...1))
        }
        inbox.finish(throwing: nil)
    }

    private static func hasTimedOut(_ error: ActorError) -> Bool {
        error.is(.connectionClosed) && error.metadata["reason"] == DisconnectReason.timedOut.name
    }

    func signal(_ name: String, _ payload: Payload) async throws {
        guard let current = number.withLock({ $0 }) else { throw DisconnectReason.left.error }
        var input = ConnectionInput(number: current)
        input.name = name
        input.payload = payload
        _ = try await withUnwrappedErrors {
            try await client.call(address, ConnectionRequest.Command.signal.action, input.document)
        }
    }

    /// Tells the actor that the client has left. The request is sent even if the caller's task is cancelled.
    func leave() async {
        guard let current = number.withLock({ $0.take() }) else { return }
        let call = RequestFrame.Operation.call(
            action: ConnectionRequest.Command.disconnect.action,
            input: ConnectionInput(number: current).document)
        await withCheckedContinuation { continuation in
            client.submit(address, call, timeout: client.configuration.timeout) { _ in continuation.resume() }
        }
    }
}

extension ApusConnection {
    /// Whether a subscription, a stream or a connection can succeed later after this error.
    func isTemporary(_ error: any Error) -> Bool {
        guard let error = error as? ActorError else { return true }
        if error.is(.unauthenticated) { return configuration.accessTokenProvider != nil }
        return error.httpStatus >= 500 || error.httpStatus == 429 || error.group == "node"
            || error.is(.outcomeUnknown) || error.is(.sessionExpired) || error.isUndecided
    }
}
